package conditions

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// firewall forwards connections. After a restart it drops all bytes of the older ones, without closing them.
type firewall struct{ restarts atomic.Int64 }

// guard returns an address that leads to another one.
func (f *firewall) guard(t *testing.T, target string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	context.AfterFunc(t.Context(), func() { l.Close() })
	go func() {
		for outer, err := l.Accept(); err == nil; outer, err = l.Accept() {
			inner, err := net.Dial("tcp", target)
			if err != nil {
				outer.Close()
				continue
			}
			context.AfterFunc(t.Context(), func() { outer.Close(); inner.Close() })
			go io.Copy(trackedWriter{inner, f, f.restarts.Load()}, outer)
			go io.Copy(trackedWriter{outer, f, f.restarts.Load()}, inner)
		}
	}()
	return l.Addr().String()
}

type trackedWriter struct {
	to       io.Writer
	firewall *firewall
	opened   int64
}

func (w trackedWriter) Write(b []byte) (int, error) {
	if w.firewall.restarts.Load() != w.opened {
		return len(b), nil
	}
	return w.to.Write(b)
}

// The nodes open their own transports, so this test runs on real sockets. The dialler's timeout of 4 s and an election take about
// 6 s. Without that timeout, no connection would end before 15 s.
func TestWritesResumeAfterConnectionsFallSilent(t *testing.T) {
	testsize.Long(t)
	type starter func(t *testing.T, n id, listen string, peers map[id]string) consensus.Replica
	for name, start := range map[string]starter{
		"raft": func(t *testing.T, n id, listen string, peers map[id]string) consensus.Replica {
			return must(raft.Start(raft.Config{ID: n, Voters: peers, Listen: listen, Dir: t.TempDir(), StateMachine: must(kv.New(kv.Config{}))}))
		},
		"paxos": func(t *testing.T, n id, listen string, peers map[id]string) consensus.Replica {
			return must(paxos.Start(paxos.Config{ID: n, Voters: peers, Listen: listen, Dir: t.TempDir(), StateMachine: must(kv.New(kv.Config{}))}))
		},
		"embed": func(t *testing.T, n id, listen string, peers map[id]string) consensus.Replica {
			e := must(embed.Start(embed.Config{ID: n, Peers: peers, Listen: listen, Dir: t.TempDir(), Found: true}))
			t.Cleanup(func() { e.Shutdown(context.Background()) })
			return e.Replica().(consensus.Replica)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var wall firewall
			listen, peers := map[id]string{}, map[id]string{}
			for _, n := range []id{"a", "b", "c"} {
				listen[n] = testkit.Address(t)
				peers[n] = wall.guard(t, listen[n])
			}
			var replicas []consensus.Replica
			for n := range peers {
				replicas = append(replicas, start(t, n, listen[n], peers))
				defer replicas[len(replicas)-1].Close()
			}
			commit := func(limit time.Duration) {
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				for _, r := range replicas {
					require.NoError(t, second(consensus.NewSession(ctx, r)))
				}
			}
			commit(time.Minute)
			wall.restarts.Add(1)
			began := time.Now()
			commit(14 * time.Second)
			t.Log("writes resume after", time.Since(began))
		})
	}
}
