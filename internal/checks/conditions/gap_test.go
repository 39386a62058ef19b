package conditions

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// advancingMap is a durable consensus.Advancer.
type advancingMap struct {
	*durableMap
	afterRestore func()
}

func (advancingMap) AdvanceSnapshot(snapshot []byte, _ uint64) ([]byte, error) { return snapshot, nil }

func (m advancingMap) Restore(r io.Reader) error {
	defer m.afterRestore()
	return m.durableMap.Restore(r)
}

func TestSoleSurvivorReturnsOnItsCopyAfterAnInterruptedGap(t *testing.T) {
	for _, a := range []adapter{durableRaftAdapter, durablePaxosAdapter} {
		crashes := false
		a.start = onDatabase(func(p *process, machine coterie.StateMachine) (replica, error) {
			m := advancingMap{machine.(*durableMap), func() {
				if crashes {
					p.disk.change(func() { p.disk.fault = errKilled })
				}
			}}
			if strings.Contains(a.name, "raft") {
				return openRaft(p, m)
			}
			return openPaxos(p, m)
		})
		require.Empty(t, play(t, &a, scenario{run: func(g *group) {
			ids := g.begin()
			survivor := ids[0]
			copied := g.process(survivor).disk.copy()
			g.kill(ids...)
			crashes = true
			_ = g.startAndRecover(survivor) // the crash may come first
			g.kill(survivor)
			crashes = false
			g.start(survivor)
			time.Sleep(maxWait)
			if err := g.stopped(survivor); err == nil || !strings.Contains(err.Error(), "copy from before the recovery") {
				fail("the node names no remedy: %v", err)
			}
			g.kill(survivor)
			g.directories[survivor] = copied
			if err := g.startAndRecover(survivor); err != nil {
				fail("the copy does not recover: %v", err)
			}
			g.progress(maxWait, "recovered", survivor)
		}}, far), a.name)
	}
}

func (g *group) startAndRecover(n id) error {
	type recoverer interface {
		UnsafeRecover(context.Context, ...id) error
	}
	g.start(n)
	time.Sleep(maxWait)
	defer time.Sleep(maxWait)
	return g.call(time.Minute, func(ctx context.Context) error { return g.process(n).node.api.(recoverer).UnsafeRecover(ctx, n) })
}
