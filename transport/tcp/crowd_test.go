package tcp

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// lateConn waits before each write, as a long link does, or after it, as a busy machine does.
type lateConn struct {
	net.Conn
	before, after time.Duration
}

func (c lateConn) Write(b []byte) (int, error) {
	time.Sleep(c.before)
	defer time.Sleep(c.after)
	return c.Conn.Write(b)
}

type busyListener struct{ net.Listener }

func (l busyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return lateConn{Conn: conn, after: time.Second}, err
}

func TestWelcomedPeerIsNotAHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pipes
		hub := p.start(t, Config{ID: "hub", Listener: busyListener{p.listen("hub:1")}, Peers: peers("a"), MaxHandshakes: 1})
		defer hub.Close()
		a := p.start(t, Config{ID: "a", Peers: peers("hub")})
		defer a.Close()
		require.NoError(t, a.Send("hub", nil))
		synctest.Wait() // a has its welcome, and the hub's write has not returned
		silent, err := p.dial(t.Context(), "hub:1")
		require.NoError(t, err)
		defer silent.Close()
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, hub.Metrics().Received)
	})
}

// The peers connect in the same instant. Silent connections have taken all places before.
func TestCrowdLosesNoFirstPayload(t *testing.T) {
	for _, secure := range []bool{false, true} {
		crowd := 1000
		if secure && testsize.Reduced() {
			crowd = 200
		}
		synctest.Test(t, func(t *testing.T) {
			var p pipes
			ca := mustCA(t)
			start := func(cfg Config) *Transport {
				if secure {
					cfg.TLS = mustIdentity(t, ca, cfg.ID)
				}
				cfg.Listener = p.listen(string(cfg.ID) + ":1")
				cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := p.dial(ctx, address)
					return lateConn{Conn: conn, before: 300 * time.Millisecond}, err
				}
				return mustStart(t, cfg)
			}
			hub := start(Config{ID: "hub", AcceptUnknown: true})
			for range 2 * hub.cfg.MaxHandshakes {
				_, err := p.dial(t.Context(), "hub:1")
				require.NoError(t, err)
			}
			for i := range crowd {
				require.NoError(t, start(Config{ID: coterie.NodeID(fmt.Sprint("n", i)), Peers: peers("hub")}).Send("hub", nil))
			}
			time.Sleep(2 * time.Second)
			require.EqualValues(t, crowd, hub.Metrics().Received, "TLS: %t", secure)
			require.EqualValues(t, hub.cfg.MaxHandshakes+crowd, hub.Metrics().OverLimit, "each peer closes one silent connection")
		})
	}
}
