package percolator

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestOracleRisesAcrossLeadersAndRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
		journals := map[coterie.NodeID]*host.MemoryJournal{"a": {}, "b": {}, "c": {}}
		var last uint64
		draw := func(o *Oracle) {
			for range 3 {
				now, err := o.Next(ctx)
				require.NoError(t, err)
				require.Greater(t, now, last)
				last = now
			}
		}
		incarnation := func() {
			net, oracles := transport.NewNetwork(transport.NetworkConfig{}), map[coterie.NodeID]*Oracle{}
			for id, journal := range journals {
				port := net.Join(id)
				defer port.Close()
				node, err := raft.Start(raft.Config{
					ID: id, Voters: voters, Transport: port, Journal: journal, Snapshots: &host.MemorySnapshots{}, StateMachine: &OracleState{},
				})
				require.NoError(t, err)
				defer node.Close()
				oracles[id] = NewOracle(node)
			}
			time.Sleep(20 * time.Second)
			leader := oracles["a"].replica.Status().Leader
			old := oracles[leader]
			draw(old)
			draw(NewOracle(old.replica))
			draw(old)
			delete(oracles, leader)
			for id := range oracles {
				net.Cut(leader, id)
			}
			short, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, err := old.Next(short)
			require.Error(t, err, "a deposed leader gives out no time of its range")
			time.Sleep(20 * time.Second)
			for _, o := range oracles {
				draw(oracles[o.replica.Status().Leader])
			}
		}
		incarnation()
		incarnation()
	})
}

// slowReplica delays each response, so that callers arrive during a confirmation.
type slowReplica struct {
	coterie.Replica
	mu    sync.Mutex
	state OracleState
}

func (r *slowReplica) call(command []byte) ([]byte, error) {
	defer time.Sleep(rand.N(time.Second))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state.Apply(coterie.Entry{Command: command})
	return r.state.encode(), nil
}
func (r *slowReplica) Propose(_ context.Context, c []byte) ([]byte, error) { return r.call(c) }
func (r *slowReplica) Read(context.Context, []byte) ([]byte, error)        { return r.call(nil) }

func TestConcurrentOraclesKeepRealTimeOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replica := &slowReplica{}
		oracles := []*Oracle{NewOracle(replica), NewOracle(replica)}
		var answered atomic.Uint64
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				for range 100 {
					time.Sleep(rand.N(time.Second))
					before := answered.Load()
					now, _ := oracles[i%2].Next(ctx)
					assert.Greater(t, now, before)
					answered.Store(now)
				}
			})
		}
		wg.Wait()
		var saved bytes.Buffer
		var restored OracleState
		save, _ := replica.state.Snapshot()
		require.NoError(t, errors.Join(save(&saved), restored.Restore(&saved)))
		require.Equal(t, replica.state, restored)
	})
}
