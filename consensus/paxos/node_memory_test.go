package paxos_test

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
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// stateless passes each command to a function, without a copy. Its snapshots are empty.
type stateless func(command []byte)

func (s stateless) Apply(e coterie.Entry) []byte {
	s(e.Command)
	return nil
}

func (stateless) Query([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }
func (stateless) Restore(io.Reader) error      { return nil }
func (stateless) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

// diskOutsideTheHeap takes its time, and keeps no record in memory.
type diskOutsideTheHeap struct{ host.MemoryJournal }

func (*diskOutsideTheHeap) Keep(int) error { return nil }
func (*diskOutsideTheHeap) Append(...[]byte) error {
	time.Sleep(time.Millisecond)
	return nil
}

// startInBubble starts a cluster, and returns its leader after the first commit.
func startInBubble(t *testing.T, voters map[coterie.NodeID]string, configure func(*paxos.Config)) *paxos.Node {
	t.Helper()
	network := transport.NewNetwork(transport.NetworkConfig{Direct: true})
	nodes := map[coterie.NodeID]*paxos.Node{}
	for id := range voters {
		cfg := paxos.Config{
			ID: id, Voters: voters, StateMachine: stateless(func([]byte) {}), Transport: network.Join(id),
			Journal: new(diskOutsideTheHeap), Snapshots: new(host.MemorySnapshots),
		}
		configure(&cfg)
		node, err := paxos.Start(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { _ = node.Close() })
		nodes[id] = node
	}
	leader, err := nodes["a"].WaitLeader(t.Context())
	require.NoError(t, err)
	_, err = nodes[leader].Propose(t.Context(), nil)
	require.NoError(t, err)
	return nodes[leader]
}

func proposeInLoops(t *testing.T, leader *paxos.Node, callers, calls int, command func(caller, n int) []byte) {
	t.Helper()
	var wg sync.WaitGroup
	for caller := range callers {
		wg.Go(func() {
			for n := range calls {
				_, err := leader.Propose(t.Context(), command(caller, n))
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
}

// With a small Alpha, commands wait for their slots while later batches arrive.
func TestLaterBatchesOverwriteNoCommand(t *testing.T) {
	for _, alpha := range []int{0, 3} {
		synctest.Test(t, func(t *testing.T) {
			kept := map[coterie.NodeID]*[][]byte{"a": new([][]byte), "b": new([][]byte), "c": new([][]byte)}
			leader := startInBubble(t, map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, func(cfg *paxos.Config) {
				commands := kept[cfg.ID]
				cfg.Alpha = alpha
				cfg.Transport = fakes.Delay(cfg.Transport, 3*time.Millisecond)
				cfg.StateMachine = stateless(func(command []byte) { *commands = append(*commands, command) })
			})
			const callers, calls = 16, 20
			text := func(caller, n int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%d/%d ", caller, n), 1+7*n) }
			proposeInLoops(t, leader, callers, calls, func(caller, n int) []byte {
				time.Sleep(time.Duration(caller) * time.Millisecond) // several batches are in flight
				return text(caller, n)
			})
			time.Sleep(time.Second) // a heartbeat tells the followers of the last chosen slot
			synctest.Wait()
			want := map[string]int{"": 1}
			for i := range callers * calls {
				want[string(text(i%callers, i/callers))]++
			}
			for id, commands := range kept {
				got := map[string]int{}
				for _, command := range *commands {
					got[string(command)]++
				}
				require.Equal(t, want, got, "node %s, Alpha %d", id, alpha)
			}
		})
	}
}

// memoryOfLoad returns the bytes that a cluster of one node allocates for a load, and the growth of its live heap.
func memoryOfLoad(t *testing.T, snapshotBytes int64, callers, calls, size int) (allocated, kept float64) {
	t.Helper()
	if testsize.Race() {
		t.Skip("the race detector allocates")
	}
	synctest.Test(t, func(t *testing.T) {
		leader := startInBubble(t, map[coterie.NodeID]string{"a": ""}, func(cfg *paxos.Config) {
			cfg.Driver.SnapshotBytes = snapshotBytes
			cfg.TrailingBytes = int(snapshotBytes / 4)
		})
		command := make([]byte, size)
		load := func(calls int) (stats runtime.MemStats) {
			proposeInLoops(t, leader, callers, calls, func(_, _ int) []byte { return command })
			synctest.Wait()
			runtime.GC()
			runtime.ReadMemStats(&stats)
			return stats
		}
		before := load(4) // the buffers grow
		after := load(calls)
		allocated = float64(after.TotalAlloc - before.TotalAlloc)
		kept = float64(after.HeapAlloc) - float64(before.HeapAlloc)
	})
	return allocated, kept
}

func TestTheBytesOfACommandAreAllocatedOnce(t *testing.T) {
	const callers, calls, size = 256, 20, 1 << 10
	allocated, _ := memoryOfLoad(t, 0, callers, calls, size)
	require.Less(t, allocated/(callers*calls*size), 1.7)
}

// The figures are those of the package comment.
func TestSlotTakesLittleMoreThanItsCommand(t *testing.T) {
	const commands = 4500 // the arrays of the log have just doubled
	for _, size := range []int{16, 1 << 10, 5000} {
		for _, callers := range []int{1, 3, 60} {
			_, kept := memoryOfLoad(t, 0, callers, commands/callers, size)
			require.Less(t, kept/commands, 1.25*float64(size)+256, "%d callers, %d bytes", callers, size)
		}
	}
}

func TestSnapshotsBoundTheLogInMemory(t *testing.T) {
	const snapshotBytes, size = 1 << 20, 1 << 10
	const slots = (snapshotBytes + snapshotBytes/4) / size // with the trailing slots
	_, kept := memoryOfLoad(t, snapshotBytes, 16, 20*slots/16, size)
	require.Less(t, kept, slots*(1.25*size+256))
}
