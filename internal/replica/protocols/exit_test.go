package protocols

import (
	"context"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// exitAt makes a tally end its goroutine in a method.
func exitAt(method string) *tally {
	return &tally{called: func(name string) {
		if name == method {
			runtime.Goexit()
		}
	}}
}

// call runs the hook of a method.
func (m *tally) call(method string) {
	if m.called != nil {
		m.called(method)
	}
}

func TestGoexitOfTheStateMachineStopsTheNode(t *testing.T) {
	for _, method := range []string{"Apply", "Query", "Snapshot", "write", "CheckCommand"} {
		onEach(t, "raft paxos chain primarybackup epaxos", "a", func(g *group) {
			if g.Protocol == "chain" && method == "Query" {
				return // that read runs on the goroutine of its caller, and ends only the caller
			}
			g.snapshotBytes = 1000
			a := g.start("a", exitAt(method))
			returned := make(chan struct{})
			go func() {
				defer close(returned)
				for range 30 {
					_, _ = patiently(a.Propose, strings.Repeat("x", 200))
				}
				_, _ = a.Read(context.Background(), nil)
			}()
			time.Sleep(10 * time.Second)
			require.True(g, closed(a.Done()), method)
			require.True(g, closed(returned), method)
			require.ErrorContains(g, a.Close(), "runtime.Goexit")
			_, err := a.Read(g.Context(), nil)
			require.ErrorIs(g, err, coterie.ErrClosed)
		})
	}
}

// exitsInRestore ends its goroutine in Restore.
type exitsInRestore struct{ *tally }

func (exitsInRestore) Restore(io.Reader) error {
	runtime.Goexit()
	return nil
}

func TestGoexitInRestoreFailsTheStart(t *testing.T) {
	onEach(t, "raft paxos chain primarybackup", "a", func(g *group) {
		g.snapshotBytes = 1000
		g.write(g.start("a", new(tally)), 30)
		time.Sleep(time.Second)
		g.crash("a")
		err := g.tryStart("a", exitsInRestore{new(tally)})
		if err == nil { // a node of chain restores after its start
			<-g.members["a"].Done()
			err = g.members["a"].Close()
		}
		require.ErrorContains(g, err, "runtime.Goexit")
		require.Equal(g, "30", g.read(g.start("a", new(tally))))
	})
}
