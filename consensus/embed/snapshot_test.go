package embed

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport/host"
)

// backUpCounter returns a backup with one order and a counter of 5.
func backUpCounter(t *testing.T) (*backup.Set, backup.ID) {
	t.Helper()
	set, c := backup.New(&host.MemorySnapshots{}), newCluster(t)
	c.change = func(cfg *Config) { cfg.StateMachine = new(counter) }
	node := c.start("a", "a").ready("a").nodes["a"]
	defer c.stop("a")
	require.NoError(t, node.Queues().Declare(soon(t), orders))
	place(t, &node.stores, "7")
	must(node.StateMachine().Propose(soon(t), []byte("five!")))
	return set, must(set.Take(soon(t), map[string]backup.Source{"shop": node}))
}

// The steps of "Restore" in the package comment.
func TestRestoreOfAProgramThatWritesAtItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, taken := backUpCounter(t)
		c := newCluster(t)
		c.dirs["b"] = t.TempDir()
		alone := must(Start(Config{ID: "b", Dir: c.dirs["b"], StateMachine: new(counter)}))
		require.NoError(t, set.Restore(soon(t), taken, backup.Into{"shop": alone}))
		require.NoError(t, alone.Shutdown(soon(t)))

		c.change = func(cfg *Config) { cfg.StateMachine = new(counter) }
		written := make(chan error, 3)
		for _, name := range names("acb") {
			node := c.start(string(name), "abc").nodes[name]
			go func() {
				_, err := node.StateMachine().Propose(soon(t), []byte("x"))
				written <- err
			}()
			synctest.Wait()
		}
		for range cap(written) {
			require.NoError(t, <-written)
		}
		a := c.ready("abc").nodes["a"]
		requireOrders(t, &a.stores, 1)
		require.Equal(t, "8", string(must(a.StateMachine().Read(soon(t), nil))))
		require.NoError(t, a.Compare(soon(t)))
	})
}

func TestRestoreWithoutTheStateMachineIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, taken := backUpCounter(t)
		node := newCluster(t).start("a", "a").ready("a").nodes["a"]
		err := set.Restore(soon(t), taken, backup.Into{"shop": node})
		require.ErrorIs(t, err, backup.ErrForeign)
		require.ErrorContains(t, err, "Config.StateMachine")
		require.NoError(t, node.Ready(soon(t)))
	})
}

// settling is a counter that proposes a command of its own at the start of a cluster.
type settling struct{ counter }

func (s *settling) Settle() []byte {
	if s.sum > 0 {
		return nil
	}
	return []byte("x")
}

type restorable struct{ settling }

func (r *restorable) Empty() bool              { return r.sum <= 1 }
func (*restorable) Restored(time.Time, uint64) {}

func TestStateMachineThatSettlesMustBeRestorable(t *testing.T) {
	require.ErrorContains(t, Config{Dir: "data", StateMachine: new(settling)}.validate(), "Restorable")
	require.NoError(t, Config{Dir: "data", StateMachine: new(restorable)}.validate())
}

// The backup is older than Config.StateMachine. A replica that has restored it must equal a replica that gets its next snapshot.
func TestOlderBackupLeavesTheStateMachineInTheSnapshots(t *testing.T) {
	older, _ := newDirect(nil)
	own, other := new(restorable), new(restorable)
	d, _ := newDirect(own)
	require.True(t, d.Empty())
	require.NoError(t, d.Restore(bytes.NewReader(snapshotOf(older.machine))))
	require.NoError(t, must(newMachine(Config{StateMachine: other})).Restore(bytes.NewReader(snapshotOf(d.machine))))
	require.Equal(t, own, other)
}
