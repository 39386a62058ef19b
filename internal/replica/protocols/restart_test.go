package protocols

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// farLink delays each message by half of a round trip of 300 ms.
type farLink struct{ coterie.Transport }

func (l farLink) Send(to coterie.NodeID, payload []byte) error {
	time.AfterFunc(150*time.Millisecond, func() { _ = l.Transport.Send(to, payload) }) // best effort
	return nil
}

func TestWholeGroupRestartsOnSlowLinks(t *testing.T) {
	onValidated(t, withLog, "abcd", func(v validated) {
		require.NoError(v, v.put("x"))
		for _, m := range v.members {
			m.link = farLink{m.link}
		}
		v.restart(1)
		require.NoError(v, v.put("y"))
		v.requireKeys("x", "y")
	})
}
