package chain

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// startAlone starts a chain of one node, a.
func startAlone(t *testing.T, cfg Config) *Node {
	t.Helper()
	cfg.ID, cfg.View = "a", View{Epoch: 1, Chain: []coterie.NodeID{"a"}}
	cfg.Transport = transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	t.Cleanup(func() { _ = cfg.Transport.Close() })
	if cfg.StateMachine == nil {
		cfg.StateMachine = registers{}
	}
	if cfg.Snapshots == nil {
		cfg.Snapshots = new(host.MemorySnapshots)
	}
	n, err := Start(cfg)
	require.NoError(t, err)
	return n
}

// slowDirectory takes long to remove a snapshot.
type slowDirectory struct{ coterie.Snapshots }

func (s slowDirectory) Remove(name string) error {
	time.Sleep(10 * time.Second)
	return s.Snapshots.Remove(name)
}

// A node is back in the chain, with a lease, before its state machine is restored: a read waits for that, also if no
// entry behind the snapshot changes what it asks for.
func TestNoReadBeforeTheSnapshotIsRestored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := new(host.MemorySnapshots)
		cfg := Config{
			Journal: new(host.MemoryJournal), Snapshots: files, CommandKey: keyOf, QueryKey: keyOf, SnapshotBytes: 1000, MaxLogBytes: 1 << 20,
		}
		n := startAlone(t, cfg)
		for i := range 20 {
			command := "y=" + fmt.Sprint(i)
			if i == 0 {
				command = "x=1"
			}
			_, err := n.Propose(t.Context(), []byte(command))
			require.NoError(t, err)
		}
		time.Sleep(time.Second)
		names := SnapshotsIn(t, files)
		require.Len(t, names, 1)
		require.NoError(t, n.Close())
		orphan, err := files.Create("orphan") // is removed before the other one is restored
		require.NoError(t, err)
		require.NoError(t, orphan.Close())

		cfg.StateMachine, cfg.Snapshots = registers{}, slowDirectory{files}
		n = startAlone(t, cfg)
		time.Sleep(time.Second)
		value, err := n.Read(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.Equal(t, "1", string(value))
		require.NoError(t, n.Close())
	})
}

// stuckJournal hangs in an Append while somebody else has the token of its disk.
type stuckJournal struct {
	host.MemoryJournal
	disk chan struct{}
}

func (j *stuckJournal) Append(records ...[]byte) error {
	<-j.disk
	defer func() { j.disk <- struct{}{} }()
	return j.MemoryJournal.Append(records...)
}

// Who waits is told when a node is closed whose disk hangs in a sync, which may never return.
func TestCloseWithAStuckDiskLeavesNobodyWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal := &stuckJournal{disk: make(chan struct{}, 1)}
		journal.disk <- struct{}{}
		n := startAlone(t, Config{Journal: journal})
		_, err := n.Propose(t.Context(), []byte("x=1"))
		require.NoError(t, err)
		synctest.Wait() // or an earlier record could hang, and the next proposal would never reach the core
		<-journal.disk
		errs := make(chan error, 1)
		go func() {
			_, err := n.Propose(t.Context(), []byte("x=2"))
			errs <- err
		}()
		synctest.Wait()
		require.ErrorIs(t, n.Close(), host.ErrJournalStuck)
		select {
		case err := <-errs:
			require.ErrorIs(t, err, coterie.ErrClosed)
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		case <-time.After(time.Minute):
			t.Error("the proposal still waits")
		}
		journal.disk <- struct{}{}
	})
}

// flakyDirectory cannot create the first snapshot.
type flakyDirectory struct {
	coterie.Snapshots
	tried atomic.Bool
}

func (s *flakyDirectory) Create(name string) (io.WriteCloser, error) {
	if !s.tried.Swap(true) {
		return nil, errors.New("disk full")
	}
	return s.Snapshots.Create(name)
}

// A snapshot that could not be written is tried again, though the log has no room for updates until one is.
func TestSnapshotIsTriedAgainWhenTheLogIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := &flakyDirectory{Snapshots: new(host.MemorySnapshots)}
		n := startAlone(t, Config{Journal: new(host.MemoryJournal), Snapshots: files, SnapshotBytes: 1000, MaxLogBytes: 1400})
		full := 0
		for done := 0; done < 30 && full < 100; {
			_, err := n.Propose(t.Context(), make([]byte, 200))
			if errors.Is(err, coterie.ErrOverloaded) {
				full++
				time.Sleep(time.Second)
				continue
			}
			require.NoError(t, err)
			done++
		}
		require.Positive(t, full)
		require.Less(t, full, 100, "the log stays full")
		require.NoError(t, n.Close())
	})
}
