package consensus

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
)

// mutedConn drops all that it receives after the next change of a counter.
type mutedConn struct {
	net.Conn
	mutes  *atomic.Int64
	atDial int64
}

func (c mutedConn) Read(b []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(b); err != nil || c.mutes.Load() == c.atDial {
			return n, err
		}
	}
}

// dialThinLink connects to one replica at 1 MiB/s, by "rpc" or "http". The function mute silences the open connections.
func dialThinLink(t *testing.T, protocol string, replica Replica) (_ *Client, mute func()) {
	return dialPort(t, newThinPort(), protocol, replica)
}

func newThinPort() *thinPort {
	return &thinPort{Pipes: testkit.NewPipes(), turn: make(chan struct{}, 1)}
}

func dialPort(t *testing.T, port *thinPort, protocol string, replica Replica) (_ *Client, mute func()) {
	mutes := new(atomic.Int64)
	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		conn, err := port.Dial(ctx)
		return mutedConn{conn, mutes, mutes.Load()}, err
	}
	t.Cleanup(func() { time.Sleep(time.Minute) }) // the link's last packets
	cfg := ClientConfig{Addrs: map[coterie.NodeID]string{"a": "a:1"}}
	if protocol == "http" {
		server := &http.Server{Handler: Handler(replica)}
		go server.Serve(port)
		t.Cleanup(func() { server.Close() })
		cfg.Addrs["a"] = "http://a"
		cfg.HTTP = &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		}}
	} else {
		server, err := rpc.NewServer(rpc.ServerConfig{})
		require.NoError(t, err)
		Serve(server, replica)
		go server.Serve(port)
		t.Cleanup(func() { server.Close() })
	}
	c, err := Dial(context.WithValue(t.Context(), callopt.DialKey{}, dial), cfg)
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return c, func() { mutes.Add(1) }
}

func TestAttemptLastsWhileItsResponseArrives(t *testing.T) {
	const bytes, midway = 4_000_000, 3 * time.Second
	for _, protocol := range []string{"rpc", "http"} {
		for _, fault := range []string{"none", "silence", "the caller's deadline", "http.Client.Timeout"} {
			if fault == "http.Client.Timeout" && protocol == "rpc" {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				c, mute := dialThinLink(t, protocol, longResults{bytes: bytes})
				timeout, end := time.Minute, midway
				switch fault {
				case "silence":
					time.AfterFunc(midway, mute)
					end += c.cfg.TryTimeout
				case "the caller's deadline":
					timeout = midway
				case "http.Client.Timeout":
					c.http.Timeout = midway
				}
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				began := time.Now()
				result, err := c.call(ctx, ask{verb: verbRead})
				if fault == "none" {
					require.NoError(t, err, protocol)
					require.Len(t, result, bytes)
					return
				}
				require.ErrorIs(t, err, context.DeadlineExceeded, "%s: %s", protocol, fault)
				require.WithinDuration(t, began.Add(end), time.Now(), 50*time.Millisecond, "%s: %s", protocol, fault)
			})
		}
	}
}

// deaf is a replica whose writes ignore their contexts.
type deaf struct{ longResults }

func (deaf) ProposeAs(context.Context, Tag, []byte) ([]byte, error) {
	time.Sleep(time.Minute)
	return nil, nil
}

func TestResponsesToLaterCallsKeepNoAttemptAlive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := dialThinLink(t, "rpc", deaf{longResults{bytes: packetBytes - 1}}) // two packets, on the connection of the writes
		go func() {
			for t.Context().Err() == nil {
				_, _ = c.Read(t.Context(), nil)
			}
		}()
		began := time.Now()
		_, err := c.ProposeAs(t.Context(), Tag{Session: 1, Seq: 1, Low: 1}, nil)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.LessOrEqual(t, time.Since(began), 2*c.cfg.TryTimeout)
	})
}

func TestSilentConnectionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, mute := dialThinLink(t, "rpc", scripted{})
		time.Sleep(100 * time.Millisecond) // between two pings
		mute()
		began := time.Now()
		require.NoError(t, proposeOnce(t.Context(), c, 10))
		require.WithinDuration(t, began.Add(c.cfg.TryTimeout), time.Now(), 100*time.Millisecond)
		mute()
		time.Sleep(3*c.cfg.TryTimeout + 100*time.Millisecond)
		require.EqualValues(t, 1, c.rpc["a"].Metrics().Broken, "without a call")
	})
}

func TestShortCallPassesAnUnforeseenLongResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := dialThinLink(t, "rpc", longResults{bytes: 3 << 20})
		go c.Read(t.Context(), nil)
		time.Sleep(500 * time.Millisecond)
		began := time.Now()
		require.NoError(t, proposeOnce(t.Context(), c, 10))
		require.Less(t, time.Since(began), 200*time.Millisecond)
	})
}

func TestReadFinishesOnALinkThatPausesAgainAndAgain(t *testing.T) {
	for _, protocol := range []string{"rpc", "http"} {
		synctest.Test(t, func(t *testing.T) {
			port := newThinPort()
			c, _ := dialPort(t, port, protocol, longResults{bytes: 2 << 20})
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			go func() {
				for ctx.Err() == nil {
					time.Sleep(time.Second)
					port.turn <- struct{}{}
					time.Sleep(8 * time.Second)
					<-port.turn
				}
			}()
			_, err := c.Read(ctx, nil)
			require.NoError(t, err, protocol)
		})
	}
}
