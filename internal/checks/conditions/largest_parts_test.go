package conditions

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/membership/phi"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/session"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
	"github.com/coterie-go/coterie/transport/udp"
)

// parts has the main Configs that no adapter uses. Each function returns the error of its constructor, or checks the usual use.
var parts = map[string]func(*testing.T, *lifter) error{
	"tcp": liftTCP, "udp": liftUDP, "transport": liftNetwork, "wal": liftWAL, "phi": liftPhi,
	"consensus": liftRemoteClient, "session": liftSession,
}

func TestLargestValueInAPart(t *testing.T) {
	for name, use := range parts {
		t.Run(name, func(t *testing.T) {
			fields := new(lifter)
			require.NoError(t, use(t, fields))
			for _, field := range fields.seen {
				t.Run(field, func(t *testing.T) {
					err := use(t, &lifter{field: field})
					require.Equal(t, isListed(rejectedMaxima, field), err != nil, "the constructor returns: %v", err)
				})
			}
		})
	}
}

// exchange sends a message until it arrives.
func exchange(t *testing.T, from, to coterie.Transport) {
	arrived, signal := context.WithCancel(t.Context())
	defer signal()
	to.Receive(func(id, []byte) { signal() })
	require.Eventually(t, func() bool { return from.Send(to.LocalID(), []byte("hello")) == nil && arrived.Err() != nil }, time.Minute, time.Millisecond)
}

func liftTCP(t *testing.T, l *lifter) error {
	a, err := tcp.Start(lifted(l, tcp.Config{ID: "a", Listen: "127.0.0.1:0"}))
	if err != nil {
		return err
	}
	defer a.Close()
	b := must(tcp.Start(lifted(l, tcp.Config{ID: "b", Listen: "127.0.0.1:0"})))
	defer b.Close()
	require.NoError(t, errors.Join(a.SetPeer("b", b.Addr().String()), b.SetPeer("a", a.Addr().String())))
	exchange(t, a, b)
	exchange(t, b, a)
	return nil
}

func liftUDP(t *testing.T, l *lifter) error {
	a, err := udp.Start(lifted(l, udp.Config{ID: "a", Listen: "127.0.0.1:0"}))
	if err != nil {
		return err
	}
	defer a.Close()
	b := must(udp.Start(lifted(l, udp.Config{ID: "b", Listen: "127.0.0.1:0", Peers: map[id]string{"a": a.Addr().String()}})))
	defer b.Close()
	exchange(t, b, a)
	return nil
}

func liftNetwork(t *testing.T, l *lifter) error {
	network := transport.NewNetwork(lifted(l, transport.NetworkConfig{}))
	a, b := transport.NewMux(network.Join("a")), transport.NewMux(network.Join("b"))
	defer a.Close()
	defer b.Close()
	exchange(t, a.Channel(1), b.Channel(1))
	return nil
}

func liftWAL(t *testing.T, l *lifter) error {
	cfg := lifted(l, wal.Config{Dir: t.TempDir()})
	for written := range 2 {
		log, err := wal.Open(cfg)
		if err != nil {
			return err
		}
		found := 0
		require.NoError(t, log.Replay(func([]byte) error { found++; return nil }))
		require.Equal(t, written, found)
		require.NoError(t, errors.Join(log.Append([]byte("record")), log.Keep(1), log.Close()))
	}
	return nil
}

func liftPhi(t *testing.T, l *lifter) error {
	accrual, accrualErr := phi.New(lifted(l, phi.Config{}))
	chen, chenErr := phi.NewChen(lifted(l, phi.ChenConfig{Interval: time.Second}))
	if err := errors.Join(accrualErr, chenErr); err != nil {
		return err
	}
	for second := range int64(10) {
		for _, estimator := range []phi.Estimator{accrual, chen} {
			estimator.Heartbeat(time.Unix(second, 0))
			require.False(t, estimator.Deadline().Before(time.Unix(second+1, 0)), "a punctual peer is suspected")
		}
	}
	return nil
}

func liftRemoteClient(t *testing.T, l *lifter) (err error) {
	require.Empty(t, play(t, &raftAdapter, scenario{run: func(g *group) {
		g.begin()
		cfg := consensus.ClientConfig{Addrs: map[id]string{"a": "http://a", "b": "http://b"}, HTTP: &http.Client{Transport: httpLinks{g}}}
		var cluster *consensus.Client
		if cluster, err = consensus.Dial(g.trial.ctx, lifted(l, cfg)); err != nil {
			return
		}
		defer cluster.Close()
		c := must(kv.NewClient(kv.ClientConfig{Replica: cluster}))
		if err := g.call(maxWait, func(ctx context.Context) error { return second(c.Put(ctx, "remote", make([]byte, 100<<10))) }); err != nil {
			fail("%v", err)
		}
	}}, 0))
	return err
}

func liftSession(t *testing.T, l *lifter) (err error) {
	require.Empty(t, play(t, &leaderlessAdapter, scenario{run: func(g *group) {
		var s *session.Session
		if s, err = session.Open(lifted(l, session.Config{Store: apiOf[leaderless.Node](g.process(g.begin()[0]))}), nil); err != nil {
			return
		}
		written := s.Write(g.trial.ctx, "name", []byte("Ada"))
		if name, err := s.Read(g.trial.ctx, "name"); string(name) != "Ada" {
			fail("the session reads %q: %v", name, errors.Join(written, err))
		}
	}}, 0))
	return err
}
