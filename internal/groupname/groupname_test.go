package groupname

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestReceiverDecidesWhichNamesPass(t *testing.T) {
	for _, c := range []struct {
		group         string
		acceptUnnamed bool
		bySender      map[string]error
	}{
		{"prod", false, map[string]error{"prod": nil, "": ErrUnnamed, "test": errOtherGroup}},
		{"prod", true, map[string]error{"prod": nil, "": nil, "test": errOtherGroup}},
		{"", false, map[string]error{"prod": nil, "": nil}},
		{"", true, map[string]error{"prod": nil, "": nil}},
	} {
		for from, want := range c.bySender {
			for _, text := range []string{"", "a long message"} {
				sent := PrefixOf(from).Add(coterie.Ready{Send: []coterie.Envelope{{Payload: []byte(text)}}}).Send[0].Payload
				message, err := NewFilter(c.group, c.acceptUnnamed).Cut(sent)
				require.Equal(t, text, string(message))
				require.Equal(t, want, err, "from %q to %q, UnsafeAcceptUnnamed %v", from, c.group, c.acceptUnnamed)
			}
		}
	}
}
