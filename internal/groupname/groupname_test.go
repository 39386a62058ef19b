package groupname

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func TestOnlyTwoDifferentNamesRejectEachOther(t *testing.T) {
	groups := []string{"", "prod", "test"}
	for _, from := range groups {
		sent := PrefixOf(from).Add(coterie.Ready{Send: []coterie.Envelope{{Payload: []byte("a long message")}}}).Send[0].Payload
		for _, to := range groups {
			message, err := PrefixOf(to).Cut(sent)
			require.Equal(t, "a long message", string(message))
			require.Equal(t, from != "" && to != "" && from != to, err != nil, "from %q to %q", from, to)
		}
	}
}
