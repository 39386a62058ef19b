package consensus

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrCorruptSnapshot is returned by Start, and stops a running replica, when the file of a snapshot does not match the
// journal. Remove the node's data and let it join again as a new one, or repair the disk.
var ErrCorruptSnapshot = errors.New("consensus: corrupt snapshot")

// ErrLogMissing is returned by Start when there are snapshots but the journal is empty: the disk of the log is not mounted, or
// only a part was restored. Bring back the log. To begin with an empty node, remove the snapshots too.
var ErrLogMissing = errors.New("consensus: the log is missing")

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// folder is where a driver keeps its snapshots.
func folder(store coterie.Snapshots) snap.Folder {
	return snap.Folder{Files: store, Package: "consensus", Corrupt: ErrCorruptSnapshot}
}

// readHeader finds the header of a snapshot. After the header, rest reads the application's state.
// It refuses a damaged beginning. A misplaced header would restore wrong sessions and a wrong state.
func readHeader(r io.Reader) (header *io.LimitedReader, rest io.Reader, err error) {
	buffered := bufio.NewReaderSize(r, 64<<10)
	format, err := buffered.ReadByte()
	if err != nil {
		return nil, nil, fmt.Errorf("consensus: snapshot header: %w", err)
	}
	head := wire.NewReader([]byte{format})
	// A newer format may hold state that this version would drop or misread. The replica would then differ from its peers.
	if _, err := head.Format(snapshotFormat, "consensus snapshot"); err != nil {
		return nil, nil, err
	}
	if format == 0 {
		return nil, nil, errors.New("consensus: snapshot header: format 0")
	}
	length, err := binary.ReadUvarint(buffered)
	if err != nil {
		return nil, nil, fmt.Errorf("consensus: snapshot header: %w", err)
	}
	return &io.LimitedReader{R: buffered, N: int64(min(length, math.MaxInt64))}, buffered, nil
}
