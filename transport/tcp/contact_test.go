package tcp

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

func TestContactReachesTheNodeAtAnAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		a, b := p.start(t, Config{ID: "a", AcceptUnknown: true}), p.start(t, Config{ID: "b", AcceptUnknown: true})
		defer a.Close()
		defer b.Close()
		got := make(chan string, 2)
		b.Receive(func(from coterie.NodeID, payload []byte) { got <- string(from) + string(payload) })
		for range 2 {
			require.NoError(t, a.SendParts(transport.At("b:1"), []byte("1"), []byte("2")))
			require.NoError(t, a.Send(transport.At("b:1"), nil))
			require.Equal(t, []string{"a12", "a"}, []string{<-got, <-got})
		}
		require.Zero(t, b.Metrics().Replaced+b.Metrics().Strangers)
		require.NoError(t, a.Send(transport.At("gone:1"), nil))
		time.Sleep(2 * contactLifetime)
		require.Empty(t, a.Peer("b"))
		require.EqualValues(t, 1, a.Metrics().DialErrors)
		require.EqualValues(t, 1, a.Metrics().Dropped)
	})
}

func TestContactAdmitsNoStranger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		a, b := p.start(t, Config{ID: "a"}), p.start(t, Config{ID: "b", AcceptUnknown: true})
		defer a.Close()
		defer b.Close()
		require.NoError(t, a.Send(transport.At("b:1"), nil))
		synctest.Wait()
		require.Empty(t, a.Peer("b"))
		require.Zero(t, b.Metrics().Received)
	})
}

func TestContactChecksTheCertificate(t *testing.T) {
	for _, fault := range []string{"none", "other CA", "other name"} {
		synctest.Test(t, func(t *testing.T) {
			ca, err := transport.NewThrowawayCA()
			require.NoError(t, err)
			issue := func(id coterie.NodeID) *transport.Identity {
				identity, err := ca.Identity(id)
				require.NoError(t, err)
				return identity
			}
			var p pipes
			a := p.start(t, Config{ID: "a", TLS: issue("a"), AcceptUnknown: true})
			b := p.start(t, Config{ID: "b", TLS: issue("b"), AcceptUnknown: true})
			defer a.Close()
			defer b.Close()
			synctest.Wait()
			switch fault {
			case "other CA":
				ca, err = transport.NewThrowawayCA()
				require.NoError(t, err)
				b.cfg.TLS.Certificate = issue("b").Certificate
			case "other name":
				b.cfg.TLS.Certificate = issue("c").Certificate
			}
			require.NoError(t, a.Send(transport.At("b:1"), nil))
			time.Sleep(contactLifetime / 2)
			require.Equal(t, fault == "none", a.Peer("b") != "", fault)
			require.Equal(t, fault == "none", b.Metrics().Received == 1, fault)
		})
	}
}

func TestContactReadsTheTextOfTheRejection(t *testing.T) {
	const text = "not the node looked for: this is b, not c, not @b:1"
	require.EqualError(t, elsewhere("b, not c", "@b:1"), text)
	id, ok := statedID(text, "@b:1")
	require.True(t, ok)
	require.EqualValues(t, "b, not c", id)
	_, ok = statedID("too many connections", "@b:1")
	require.False(t, ok)
}
