package epaxos

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// numbering is a UniqueApplier that reports the Unique of each command, or 0.
type numbering struct {
	*registers
	report func(command string, unique uint64)
}

func (n numbering) Apply(command []byte) []byte { return n.ApplyUnique(command, 0) }

func (n numbering) ApplyUnique(command []byte, unique uint64) []byte {
	n.report(string(command), unique)
	return n.registers.Apply(command)
}

// uniqueLog holds the Unique of each command. All replicas and all replays must report the same.
type uniqueLog struct {
	t  *testing.T
	mu sync.Mutex
	of map[string]uint64
}

func (l *uniqueLog) report(command string, unique uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old, ok := l.of[command]; ok && old != unique {
		l.t.Errorf("%q has the Unique %d, and had %d", command, unique, old)
	}
	l.of[command] = unique
}

func (l *uniqueLog) start(cfg Config) *Node {
	cfg.StateMachine = numbering{newRegisters(), l.report}
	n := startAll(l.t, cfg)[0]
	synctest.Wait()
	return n
}

// write proposes a new command, and returns its Unique.
func (l *uniqueLog) write(n *Node) uint64 {
	command := fmt.Sprint("x", len(l.of))
	_, err := n.Propose(l.t.Context(), []byte(command))
	require.NoError(l.t, err)
	synctest.Wait()
	return l.of[command]
}

func TestCommandsHaveAUniqueOnceAllMembersAnnounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs, l := memoryConfigs(t, 3), &uniqueLog{t: t, of: map[string]uint64{}}
		a, b := l.start(configs[0]), l.start(configs[1])
		require.Zero(t, l.write(a), "a member is silent")
		old := startAll(t, configs[2])[0]
		require.Zero(t, l.write(old))
		require.Zero(t, l.write(b), "a member lacks the method")
		require.NoError(t, configs[2].Journal.Replay(func(record []byte) error {
			require.NotEqualValues(t, formatUnique, record[0])
			return nil
		}))
		require.NoError(t, old.Close())
		for _, n := range []*Node{l.start(configs[2]), a, b, a} {
			require.NotZero(t, l.write(n))
		}
		require.Len(t, slices.Compact(slices.Sorted(maps.Values(l.of))), 1+4)
	})
}

func TestUniquesGoOnAfterARestartWithoutOneMember(t *testing.T) {
	for _, writes := range []int{1, 40} { // from the journal alone, and behind snapshots
		synctest.Test(t, func(t *testing.T) {
			configs, l := memoryConfigs(t, 3), &uniqueLog{t: t, of: map[string]uint64{}}
			for i := range configs {
				configs[i].Seed = 1
			}
			nodes := []*Node{l.start(configs[0]), l.start(configs[1]), l.start(configs[2])}
			for range writes {
				require.NotZero(t, l.write(nodes[0]))
			}
			for _, n := range nodes {
				require.NoError(t, n.Close())
			}
			for _, n := range []*Node{l.start(configs[0]), l.start(configs[1])} {
				require.NotZero(t, l.write(n))
			}
			require.Len(t, slices.Compact(slices.Sorted(maps.Values(l.of))), writes+2)
		})
	}
}

// limited is a Settler whose limit is the register 'L'.
type limited struct {
	*registers
	limit string
}

func (l limited) Settle() []byte {
	if l.Values['L'] == l.limit {
		return nil
	}
	return []byte(l.limit)
}

func TestLimitsOfTheFirstMemberCountOnceAllMembersAnnounce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs := memoryConfigs(t, 3)
		old := startAll(t, configs[2])[0]
		first := startAll(t, configs[:2]...)
		synctest.Wait() // all members have met
		for _, n := range first {
			require.NoError(t, n.Close())
		}
		for i := range configs {
			configs[i].StateMachine = limited{newRegisters(), fmt.Sprint("L", i)}
		}
		nodes := startAll(t, configs[:2]...)
		requireLimit := func(want string) {
			synctest.Wait()
			limit, err := nodes[1].Read(t.Context(), []byte("L"))
			require.NoError(t, err)
			require.Equal(t, want, string(limit))
		}
		requireLimit("")
		require.NoError(t, old.Close())
		startAll(t, configs[2])
		requireLimit("L0")

		require.NoError(t, nodes[0].Close())
		configs[0].StateMachine = limited{newRegisters(), "L3"}
		startAll(t, configs[0])
		requireLimit("L3")
		writes, err := nodes[1].Propose(t.Context(), []byte("L3"))
		require.NoError(t, err)
		require.Equal(t, "3", string(writes), "each limit is proposed once")
	})
}

func TestOtherLimitsAreRejectedUntilAllMembersHaveMet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configs := memoryConfigs(t, 3)[:2] // the third member never starts
		write := func(limits ...string) error {
			for i, limit := range limits {
				configs[i].StateMachine = limited{newRegisters(), limit}
			}
			nodes := startAll(t, configs...)
			defer nodes[0].Close()
			defer nodes[1].Close()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := nodes[0].Propose(ctx, []byte("x"))
			return err
		}
		require.Error(t, write("L1", "L2"))
		require.NoError(t, write("L1", "L1"))
		require.Error(t, write("L1", "L2"), "the log still has no limits")
	})
}

func TestCopyOfADirectoryGivesOtherUniques(t *testing.T) {
	first := func(now time.Time) uint64 {
		c, err := NewCore(Config{ID: "a", Peers: peersOf(1), StateMachine: numbering{}, Seed: 1})
		require.NoError(t, err)
		c.Propose(now, 1, []byte("x"))
		c.Ready()
		return c.own.flights[0].batch.unique
	}
	require.NotEqual(t, first(time.Unix(1, 0)), first(time.Unix(2, 0)))
}
