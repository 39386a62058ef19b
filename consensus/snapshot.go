package consensus

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
)

// ErrCorruptSnapshot is returned by Start, and stops a running replica, when the file of a snapshot does not match the
// journal. Remove the node's data and let it join again as a new one, or repair the disk.
var ErrCorruptSnapshot = errors.New("consensus: corrupt snapshot")

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// snapshotName returns a name that no other snapshot has: not of another node, not of another incarnation, and not of the same
// index. Thus no snapshot is replaced or removed in the place of another. The serial counts the snapshots of an incarnation.
func snapshotName(node coterie.NodeID, index, incarnation, serial uint64) string {
	return fmt.Sprintf("%020d-%016x", index, xxhash.Sum64(fmt.Appendf(nil, "%s %d %d", node, incarnation, serial)))
}

// folder is where a driver keeps its snapshots.
func folder(store coterie.Snapshots) snap.Folder {
	return snap.Folder{Files: store, Package: "consensus", Corrupt: ErrCorruptSnapshot}
}

// save writes a snapshot; it is durable on return. It gives up when stop is set.
func save(store coterie.Snapshots, name string, c *Capture, stop *atomic.Bool) (Snapshot, error) {
	var stopped func() bool
	if stop != nil {
		stopped = stop.Load
	}
	s, err := folder(store).Save(name, func(w io.Writer) error {
		_, err := c.WriteTo(w)
		return err
	}, stopped)
	return Snapshot(s), err
}

// load restores the machine from a snapshot.
func load(store coterie.Snapshots, m *Machine, in Installed) error {
	err := folder(store).Load(snap.File(in.Snapshot), func(r io.Reader) error { return m.Restore(in.Index, r) })
	if err == nil {
		m.Written(in.Snapshot.Size)
	}
	return err
}

// readHeader takes the header off a snapshot; rest reads the application's state.
func readHeader(r io.Reader) (header []byte, rest io.Reader, err error) {
	buffered := bufio.NewReaderSize(r, 64<<10)
	format, err := buffered.ReadByte()
	if err != nil {
		return nil, nil, fmt.Errorf("consensus: snapshot header: %w", err)
	}
	if format > snapshotFormat {
		return nil, nil, &coterie.FormatError{What: "consensus snapshot", Got: format, Max: snapshotFormat}
	}
	if format == 0 {
		return nil, nil, errors.New("consensus: snapshot header: format 0")
	}
	length, err := binary.ReadUvarint(buffered)
	if err != nil {
		return nil, nil, fmt.Errorf("consensus: snapshot header: %w", err)
	}
	// A false length takes no more memory than the input has bytes.
	header, err = io.ReadAll(io.LimitReader(buffered, int64(min(length, math.MaxInt64))))
	if err == nil && uint64(len(header)) < length {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, nil, fmt.Errorf("consensus: snapshot header: %w", err)
	}
	return header, buffered, nil
}
