package protocols

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// lastCommand is a state machine without optional methods.
type lastCommand struct{ command []byte }

func (m *lastCommand) Apply(e coterie.Entry) []byte { m.command = bytes.Clone(e.Command); return nil }
func (m *lastCommand) Query([]byte) ([]byte, error) { return m.command, nil }

func (m *lastCommand) Restore(r io.Reader) (err error) {
	m.command, err = io.ReadAll(r)
	return err
}

func (m *lastCommand) Snapshot() (func(io.Writer) error, error) {
	command := m.command
	return func(w io.Writer) error { _, err := w.Write(command); return err }, nil
}

type filesNode interface {
	coterie.Replica
	WaitLeader(ctx context.Context) (coterie.NodeID, error)
	Snapshot(ctx context.Context) error
	VerifyFiles(ctx context.Context) error
}

// singleNodes runs a test for each protocol. The function start starts the only voter on the directory.
func singleNodes(t *testing.T, test func(t *testing.T, dir string, start func() (filesNode, error))) {
	alone := map[coterie.NodeID]string{"a": ""}
	for name, start := range map[string]func(dir string) (filesNode, error){
		"raft": func(dir string) (filesNode, error) {
			return raft.Start(raft.Config{ID: "a", Voters: alone, Dir: dir, StateMachine: new(lastCommand)})
		},
		"paxos": func(dir string) (filesNode, error) {
			return paxos.Start(paxos.Config{ID: "a", Voters: alone, Dir: dir, StateMachine: new(lastCommand)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				test(t, dir, func() (filesNode, error) { return start(dir) })
			})
		})
	}
}

func startAndWrite(t *testing.T, start func() (filesNode, error), commands ...[]byte) filesNode {
	t.Helper()
	n, err := start()
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	_, err = n.WaitLeader(t.Context())
	require.NoError(t, err)
	for _, command := range commands {
		_, err = n.Propose(t.Context(), command)
		require.NoError(t, err)
	}
	return n
}

func firstFile(t *testing.T, dir, pattern string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	require.NoError(t, err)
	require.NotEmpty(t, names)
	return names[0]
}

// flipIn changes one bit of a text in a file. A second call undoes that, if it gets the returned text.
// It writes only that byte, because a running node may append to the file meanwhile.
func flipIn(t *testing.T, path string, text []byte) (flipped []byte) {
	t.Helper()
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	at := bytes.Index(content, text)
	require.GreaterOrEqual(t, at, 0)
	content[at] ^= 1
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(t, err)
	_, err = f.WriteAt(content[at:at+1], int64(at))
	require.NoError(t, errors.Join(err, f.Close()))
	return content[at : at+len(text)]
}

func TestSingleNodeDoesNotStartWithoutItsLog(t *testing.T) {
	singleNodes(t, func(t *testing.T, dir string, start func() (filesNode, error)) {
		require.NoError(t, startAndWrite(t, start, []byte("acknowledged")).Close())
		log, away := filepath.Join(dir, "log"), filepath.Join(t.TempDir(), "log")
		require.NoError(t, os.Rename(log, away))
		for range 2 {
			_, err := start()
			require.ErrorIs(t, err, consensus.ErrLogMissing)
			require.ErrorContains(t, err, "mount or put back the log")
		}
		require.NoError(t, os.RemoveAll(log))
		require.NoError(t, os.Rename(away, log))
		n := startAndWrite(t, start)
		state, err := n.Read(t.Context(), nil)
		require.NoError(t, err)
		require.Equal(t, "acknowledged", string(state))

		require.NoError(t, n.Close())
		require.NoError(t, errors.Join(os.RemoveAll(log), os.RemoveAll(filepath.Join(dir, "snapshots"))))
		startAndWrite(t, start, []byte("begins again"))
	})
}

func TestSingleNodeDoesNotStartWithoutItsOldestSegment(t *testing.T) {
	singleNodes(t, func(t *testing.T, dir string, start func() (filesNode, error)) {
		long := make([]byte, 600<<10)
		require.NoError(t, startAndWrite(t, start, long, long).Close())
		oldest := firstFile(t, dir, "log/*.wal")
		require.NoError(t, os.Remove(oldest))
		_, err := start()
		require.ErrorAs(t, err, new(*wal.CorruptionError))
		require.ErrorContains(t, err, oldest)
	})
}

func TestMemberWithoutItsLogGetsItsStateFromItsPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, top := transport.NewNetwork(transport.NetworkConfig{}), t.TempDir()
		voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
		start := func(id coterie.NodeID) (n *raft.Node, stop func()) {
			link := network.Join(id)
			n, err := raft.Start(raft.Config{ID: id, Voters: voters, Dir: filepath.Join(top, string(id)), Transport: link, StateMachine: kinded{new(lastCommand)}})
			require.NoError(t, err)
			stop = func() { _, _ = n.Close(), link.Close() }
			t.Cleanup(stop)
			return n, stop
		}
		nodes := map[coterie.NodeID]*raft.Node{}
		var stop func()
		for _, id := range []coterie.NodeID{"a", "b", "c"} {
			nodes[id], stop = start(id)
		}
		leader, err := nodes["c"].WaitLeader(t.Context())
		require.NoError(t, err)
		_, index, err := nodes[leader].ProposeIndexed(t.Context(), []byte("acknowledged"))
		require.NoError(t, err)
		require.NoError(t, nodes["c"].WaitApplied(t.Context(), index))
		stop()
		firstFile(t, top, "c/snapshots/kind-*")
		require.NoError(t, os.RemoveAll(filepath.Join(top, "c", "log")))
		c, _ := start("c")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, c.WaitApplied(ctx, index))
	})
}

type kinded struct{ *lastCommand }

func (kinded) MachineKind() string { return "last command" }

func TestVerifyFilesFindsDamageToTheLogAndTheSnapshot(t *testing.T) {
	singleNodes(t, func(t *testing.T, dir string, start func() (filesNode, error)) {
		ctx, text := t.Context(), []byte("the only command")
		n := startAndWrite(t, start, text)
		require.NoError(t, n.Snapshot(ctx))
		for restarted := range 2 {
			require.NoError(t, n.VerifyFiles(ctx), restarted)

			segment := firstFile(t, dir, "log/*.wal")
			flipped := flipIn(t, segment, text)
			require.ErrorAs(t, n.VerifyFiles(ctx), new(*wal.CorruptionError))
			flipIn(t, segment, flipped)

			snapshot := firstFile(t, dir, "snapshots/0*")
			flipped = flipIn(t, snapshot, text)
			require.ErrorIs(t, n.VerifyFiles(ctx), consensus.ErrCorruptSnapshot)
			flipIn(t, snapshot, flipped)

			require.NoError(t, os.Rename(snapshot, snapshot+".away"))
			require.ErrorIs(t, n.VerifyFiles(ctx), fs.ErrNotExist)
			require.NoError(t, os.Rename(snapshot+".away", snapshot))

			require.NoError(t, n.Close())
			require.ErrorIs(t, n.VerifyFiles(ctx), coterie.ErrClosed)
			n = startAndWrite(t, start)
		}
	})
}

// hookedSnapshots calls a function before it opens a snapshot.
type hookedSnapshots struct {
	coterie.Snapshots
	beforeOpen func(name string)
}

func (s *hookedSnapshots) Open(name string) (io.ReadCloser, error) {
	if s.beforeOpen != nil {
		s.beforeOpen(name)
	}
	return s.Snapshots.Open(name)
}

func TestVerifyFilesPassesAReplacedSnapshotButNoUncheckedJournal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := &hookedSnapshots{Snapshots: new(host.MemorySnapshots)}
		n := startAndWrite(t, func() (filesNode, error) {
			return raft.Start(raft.Config{
				ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: new(lastCommand), Journal: new(host.MemoryJournal), Snapshots: files,
			})
		}, []byte("first"))
		require.NoError(t, n.Snapshot(t.Context()))
		files.beforeOpen = func(name string) {
			if name[0] == '0' {
				_, err := n.Propose(t.Context(), fmt.Append(nil, "replaces ", name))
				require.NoError(t, errors.Join(err, n.Snapshot(t.Context())))
				synctest.Wait()
				names, _ := files.Names()
				require.NotContains(t, names, name)
			}
		}
		require.ErrorIs(t, n.VerifyFiles(t.Context()), errors.ErrUnsupported)
	})
}
