package tcp

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A payload waits two hours for a departed peer, which then returns.
func TestDepartedPeerGetsItsPayloads(t *testing.T) {
	for name, signal := range map[string]func(a, b *Transport){
		"send":       func(a, _ *Transport) { _ = a.Send("b", nil) },
		"connection": func(_, b *Transport) { _ = b.Send("a", nil) },
		"address":    func(a, _ *Transport) { _ = a.LocatePeer("b", []string{"other:1"}, true) },
		"mark":       func(a, _ *Transport) { a.SetDeparted("b", time.Time{}) },
		"none":       func(_, _ *Transport) { time.Sleep(longestRest) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var p pipes
				a := p.start(t, Config{ID: "a", Peers: peers("b")})
				defer a.Close()
				require.NoError(t, a.Send("b", []byte("old")))
				a.SetDeparted("b", time.Now())
				time.Sleep(time.Minute)
				require.Greater(t, a.Metrics().Dials, uint64(60))
				time.Sleep(2 * time.Hour)
				require.Less(t, a.Metrics().Dials, uint64(200))
				if (*a.peers.Load())["b"].running.Load() {
					time.Sleep(2 * time.Second) // the pause after a dial
				}
				require.False(t, (*a.peers.Load())["b"].running.Load())
				b := p.start(t, Config{ID: "b", Peers: peers("a")})
				defer b.Close()
				signal(a, b)
				synctest.Wait()
				require.EqualValues(t, len("old"), b.Metrics().ReceivedBytes)
			})
		})
	}
}

// Another protocol keeps sending to a peer that the membership protocol has given up.
func TestDepartedPeerInUseIsDialledAsUsual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		a := p.start(t, Config{ID: "a", Peers: peers("b")})
		defer a.Close()
		a.SetDeparted("b", time.Now())
		time.Sleep(time.Hour)
		for range 600 {
			require.NoError(t, a.Send("b", nil))
			time.Sleep(100 * time.Millisecond)
		}
		require.InDelta(t, 90, a.Metrics().Dials, 30)
	})
}
