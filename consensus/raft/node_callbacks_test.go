package raft

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/transport/host"
)

// curious is a state machine that calls a function for each command and query.
type curious struct {
	nothing
	look func()
}

func (c curious) Apply(coterie.Entry) []byte {
	c.look()
	return nil
}

func (c curious) Query([]byte) ([]byte, error) {
	c.look()
	return nil, nil
}

func TestCallbacksMayReadTheStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running atomic.Pointer[Node]
		var machine, events, traces atomic.Int64
		look := func(calls *atomic.Int64) {
			if n := running.Load(); n != nil {
				_, _ = n.Status(), n.DriverMetrics()
				calls.Add(1)
			}
		}
		n, err := Start(Config{
			ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
			StateMachine: curious{look: func() { look(&machine) }},
			Trace:        func(TraceEvent) { look(&traces) },
			Driver:       consensus.Config{Event: func(time.Time, any) { look(&events) }},
		})
		require.NoError(t, err)
		running.Store(n)
		p := consensus.NewProposer(n)
		_, err = p.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		_, err = p.Read(t.Context(), nil)
		require.NoError(t, err)
		require.NoError(t, n.Close())
		require.EqualValues(t, 2, machine.Load())
		require.Positive(t, events.Load())
		require.Positive(t, traces.Load())
	})
}
