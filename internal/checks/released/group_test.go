package released

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
)

var three = []coterie.NodeID{"a", "b", "c"}

// place is where one node of a group runs.
type place struct {
	id        coterie.NodeID
	dir       string
	transport coterie.Transport
}

// group starts three nodes, each with a directory below dir, on a network of their own. The end of the test closes them.
// Under [withoutC] it starts only a and b.
func group[N io.Closer](t *testing.T, dir string, start func(t *testing.T, p place) (N, error)) (map[coterie.NodeID]N, *transport.Network) {
	t.Helper()
	network := transport.NewNetwork(transport.NetworkConfig{})
	nodes := map[coterie.NodeID]N{}
	started := three
	if _, err := os.Stat(filepath.Join(dir, absentMark)); err == nil {
		started = three[:2]
	}
	for _, id := range started {
		p := place{id: id, dir: filepath.Join(dir, string(id)), transport: network.Join(id)}
		node, err := start(t, p)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, node.Close()) })
		nodes[id] = node
	}
	if len(started) < len(three) {
		time.Sleep(2 * time.Minute) // longer than any protocol waits for an absent member
	}
	return nodes, network
}

// absentMark is a file that keeps node c of a group from starting.
const absentMark = "c is absent"

// withoutC runs a function of a keeper while node c is listed, and does not start.
func withoutC(f func(*testing.T, string)) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		writeFile(t, dir, absentMark, nil)
		f(t, dir)
		require.NoError(t, os.Remove(filepath.Join(dir, absentMark)))
	}
}

// openLog opens the log in dir until the end of the test.
func openLog(t *testing.T, dir string, owner coterie.NodeID) *wal.Log {
	t.Helper()
	log, err := wal.Open(wal.Config{Dir: filepath.Join(dir, "log"), Owner: owner, SegmentSize: 64 << 10})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	return log
}

func openSnapshots(t *testing.T, dir string) coterie.Snapshots {
	t.Helper()
	snapshots, err := wal.OpenSnapshots(filepath.Join(dir, "snapshots"))
	require.NoError(t, err)
	return snapshots
}

func writeFile(t *testing.T, dir, name string, content []byte) {
	t.Helper()
	require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o644))
}

func readFile(t *testing.T, dir, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(dir, name))
	require.NoError(t, err)
	return content
}
