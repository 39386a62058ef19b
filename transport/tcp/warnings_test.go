package tcp

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/transport"
)

func TestFullQueueIsLoggedRarely(t *testing.T) {
	for name, to := range map[string]coterie.NodeID{"absent": "gone", "slow": "b", "first contact": transport.At("b:1")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var p pipes
				var log journal
				a := p.start(t, Config{ID: "a", Peers: peers("b", "gone"), MaxPayload: 100, QueueBytes: 1000, Log: log.logger()})
				defer a.Close()
				b := p.start(t, Config{ID: "b", Peers: peers("a")})
				defer b.Close()
				b.Receive(func(coterie.NodeID, []byte) { time.Sleep(10 * time.Millisecond) })
				warnings := func(rounds int) int {
					for range rounds {
						for range 1000 {
							require.NoError(t, a.Send(to, make([]byte, 100)))
						}
						time.Sleep(notice.Every / 8)
					}
					return strings.Count(log.String(), "payloads dropped, because the queue")
				}
				require.Equal(t, 1, warnings(7))
				require.Equal(t, 2, warnings(7))
			})
		})
	}
}

func TestTooManyContactsAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log journal
		hang := func(ctx context.Context, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		a := mustStart(t, Config{ID: "a", Listener: new(pipes).listen("a:1"), Dial: hang, Log: log.logger()})
		for i := range 2 * maxContacts {
			require.NoError(t, a.Send(transport.At(fmt.Sprint("n", i, ":1")), nil))
		}
		synctest.Wait()
		require.Equal(t, 1, strings.Count(log.String(), "too many first contacts"))
	})
}

// The sender has no Mux, or sends on a channel that the receiver does not serve.
func TestUndeliveredPayloadsAreLoggedRarely(t *testing.T) {
	for want, c := range map[string]struct {
		receiver func(b *Transport)
		payload  string
		atOnce   int
	}{
		"Receive has set no handler": {receiver: func(*Transport) {}},
		"unreadable payload":         {func(b *Transport) { transport.NewMux(b) }, "no header", 1},
		"channel is not open":        {func(b *Transport) { transport.NewMux(b) }, "\x01\x07", 0},
		"channel has no handler":     {func(b *Transport) { transport.NewMux(b).Channel(7) }, "\x01\x07", 0},
		"Mux dropped an unreadable":  {func(b *Transport) { transport.NewMux(transport.NewMux(b).Channel(7)) }, "\x01\x07no header", 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			var p pipes
			var log journal
			a, b := p.start(t, Config{ID: "a", Peers: peers("b")}), p.start(t, Config{ID: "b", Peers: peers("a"), Log: log.logger()})
			defer a.Close()
			defer b.Close()
			c.receiver(b)
			warnings := func(seconds int) int {
				for range seconds {
					require.NoError(t, a.Send("b", []byte(c.payload)))
					time.Sleep(time.Second)
				}
				return strings.Count(log.String(), want)
			}
			require.Equal(t, c.atOnce, warnings(10), want)
			require.Equal(t, 1, warnings(300), want)
		})
	}
}

func TestOnlyALongAbsenceIsWarnedOf(t *testing.T) {
	for want, to := range map[string]coterie.NodeID{"peer cannot be reached": "b", "first contact failed": transport.At("b:1")} {
		synctest.Test(t, func(t *testing.T) {
			var p pipes
			var log journal
			a, err := Start(Config{ID: "a", Listener: p.listen("a:1"), Dial: p.dial, Peers: peers("b"), Log: log.logger()})
			require.NoError(t, err)
			defer a.Close()
			sendFor := func(d time.Duration) {
				for range d / time.Second {
					require.NoError(t, a.Send(to, nil))
					time.Sleep(time.Second)
				}
			}
			for range 3 { // a late start, and two restarts
				sendFor(40 * time.Second)
				b, err := Start(Config{ID: "b", Listener: p.listen("b:1"), Dial: p.dial, Peers: peers("a"), Log: log.logger()})
				require.NoError(t, err)
				b.Receive(func(coterie.NodeID, []byte) {})
				sendFor(2 * time.Minute)
				require.NoError(t, b.Close())
				time.Sleep(time.Hour)
			}
			require.NotContains(t, log.String(), "WARN")
			sendFor(2 * time.Minute)
			require.Regexp(t, "WARN.*"+want, log.String())
		})
	}
}

func TestResetByAStoppingPeerIsNotWarnedOf(t *testing.T) {
	var log journal
	b, err := Start(Config{ID: "b", Listen: "127.0.0.1:0", AcceptUnknown: true, Log: log.logger()})
	require.NoError(t, err)
	defer b.Close()
	events := make(chan transport.PeerEvent, 1)
	b.WatchPeers(func(_ coterie.NodeID, event transport.PeerEvent) { events <- event })
	resets := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return conn, conn.(*net.TCPConn).SetLinger(0)
	}
	a, err := Start(Config{ID: "a", Listen: "127.0.0.1:0", Dial: resets, Peers: map[coterie.NodeID]string{"b": b.Addr().String()}})
	require.NoError(t, err)
	heard := make(chan struct{})
	b.Receive(func(coterie.NodeID, []byte) { close(heard) })
	require.NoError(t, a.Send("b", nil))
	<-heard
	require.NoError(t, a.Close())
	require.Equal(t, transport.PeerClosed, <-events)
	require.NotContains(t, log.String(), "WARN")
}
