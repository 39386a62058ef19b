package raft_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// hoarder keeps each command without a copy, as a state machine may. A query returns itself.
type hoarder struct{ commands [][]byte }

func (h *hoarder) Query(query []byte) ([]byte, error)       { return bytes.Clone(query), nil }
func (h *hoarder) Snapshot() (func(io.Writer) error, error) { return nil, errors.ErrUnsupported }
func (h *hoarder) Restore(io.Reader) error                  { return errors.ErrUnsupported }

func (h *hoarder) Apply(e coterie.Entry) []byte {
	h.commands = append(h.commands, e.Command)
	return nil
}

// startHoarders starts three nodes inside a bubble, and returns the leader after its first commit.
func startHoarders(t *testing.T, syncTime, delay time.Duration) (leader *raft.Node, machines []*hoarder) {
	t.Helper()
	network := transport.NewNetwork(transport.NetworkConfig{Direct: true})
	voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
	running := map[coterie.NodeID]*raft.Node{}
	for id := range voters {
		link := network.Join(id)
		if delay > 0 {
			link = fakes.Delay(link, delay)
		}
		machine := new(hoarder)
		node, err := raft.Start(raft.Config{
			ID: id, Voters: voters, StateMachine: machine, Transport: link,
			Journal: &fakes.SlowJournal{Sync: syncTime}, Snapshots: new(host.MemorySnapshots),
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = node.Close() })
		running[id] = node
		machines = append(machines, machine)
	}
	id, err := running["a"].WaitLeader(t.Context())
	require.NoError(t, err)
	_, err = running[id].Propose(t.Context(), []byte("first"))
	require.NoError(t, err)
	return running[id], machines
}

// inLoops makes so many calls from each caller, one after another.
func inLoops(t *testing.T, callers, calls int, call func(caller, n int) error) {
	t.Helper()
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for n := range calls {
				assert.NoError(t, call(caller, n))
			}
		})
	}
	wg.Wait()
}

func proposeInLoops(t *testing.T, leader *raft.Node, callers, calls int, command []byte) {
	t.Helper()
	inLoops(t, callers, calls, func(_, _ int) error {
		_, err := leader.Propose(t.Context(), command)
		return err
	})
}

func TestLaterBatchesOverwriteNoCommandAndNoQuery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, machines := startHoarders(t, time.Millisecond, 3*time.Millisecond)
		const callers, calls = 16, 20
		text := func(caller, n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%d/%d ", caller, n), 1+7*n) }
		want := map[string]bool{"first": true}
		for i := range callers * calls {
			want[string(text(i%callers, i/callers))] = true
		}
		inLoops(t, callers, calls, func(caller, n int) error {
			time.Sleep(time.Duration(caller) * time.Millisecond) // several batches are in flight
			response, err := leader.Read(t.Context(), text(caller, n))
			assert.Equal(t, text(caller, n), response)
			if err == nil {
				_, err = leader.Propose(t.Context(), text(caller, n))
			}
			return err
		})
		time.Sleep(time.Second) // a heartbeat tells the followers of the last commit
		synctest.Wait()
		for _, machine := range machines {
			got := map[string]bool{}
			for _, command := range machine.commands {
				got[string(command)] = true
			}
			require.Equal(t, want, got)
		}
	})
}

func TestTheBytesOfACommandAreAllocatedOnce(t *testing.T) {
	if testsize.Race() {
		t.Skip("the race detector allocates")
	}
	synctest.Test(t, func(t *testing.T) {
		leader, _ := startHoarders(t, time.Millisecond, 0)
		const callers, calls, size = 32, 20, 16 << 10
		command := make([]byte, size)
		proposeInLoops(t, leader, callers, 5, command) // the buffers grow
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		proposeInLoops(t, leader, callers, calls, command)
		runtime.ReadMemStats(&after)
		require.Less(t, float64(after.TotalAlloc-before.TotalAlloc)/(callers*calls*size), 1.7)
	})
}

func TestCallersInALoopShareEachSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _ := startHoarders(t, time.Millisecond, 100*time.Microsecond)
		const callers, calls = 64, 50
		before := leader.DriverMetrics().Host.Syncs
		inLoops(t, callers, calls, func(caller, n int) error {
			if n == 0 { // the callers begin in different batches
				time.Sleep(time.Duration(caller) * 50 * time.Microsecond)
			}
			_, err := leader.Propose(t.Context(), []byte("x"))
			return err
		})
		// A caller that comes just after a batch has left needs a further sync.
		require.LessOrEqual(t, leader.DriverMetrics().Host.Syncs-before, uint64(calls+calls/2))
	})
}

func TestDistantPeersGetBatchesInAPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const syncTime, delay = time.Millisecond, 50 * time.Millisecond
		leader, _ := startHoarders(t, syncTime, delay)
		const callers = 200
		var mu sync.Mutex
		var sum time.Duration
		inLoops(t, callers, 1, func(caller, _ int) error {
			time.Sleep(time.Duration(caller) * 3 * syncTime)
			begun := time.Now()
			_, err := leader.Propose(t.Context(), []byte("x"))
			mu.Lock()
			defer mu.Unlock()
			sum += time.Since(begun)
			return err
		})
		require.Less(t, sum/callers, 2*delay+syncTime+syncTime/2, "a round trip and one sync, and hardly a wait in vain")
	})
}

func TestAReadEndsTheWaitOfItsBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const syncTime, delay = 10 * time.Millisecond, 20 * time.Millisecond
		leader, _ := startHoarders(t, syncTime, delay)
		time.Sleep(time.Second)
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() { proposeInLoops(t, leader, 1, 1, []byte("x")) })
		time.Sleep(syncTime + time.Millisecond) // the write is in flight, and all syncs end before the read needs a node
		begun := time.Now()
		_, err := leader.Read(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, 2*delay, time.Since(begun))
	})
}
