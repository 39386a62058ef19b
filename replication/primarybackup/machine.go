package primarybackup

import (
	"bufio"
	"fmt"
	"io"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// machine applies the log to the application's state machine. It belongs to the applying goroutine.
type machine struct {
	*replica.Machine
	compare  func(entry []byte) (ours bool) // replica.Applier.Compare; nil without an Applier
	term     Term                           // the term of the last applied entry
	termEnds []logPoint                     // the last entries of earlier terms, oldest first
}

// point returns the last applied entry.
func (m *machine) point() logPoint { return logPoint{m.term, m.Index} }

// apply applies committed entries, and reports the result of each proposal of this node.
func (m *machine) apply(c Committed, tell func(id uint64, o outcome)) error {
	return m.Advance(c.Index, len(c.Entries), func(i int) (int, error) {
		e := &c.Entries[i]
		m.enter(e.Term)
		switch {
		case !e.Internal:
			if result := m.Apply(e.Time, e.Command); e.ID != 0 {
				tell(e.ID, outcome{result: result, at: logPoint{e.Term, c.Index + uint64(i)}})
			}
		case m.compare != nil && m.compare(e.Command):
		case m.Epoch != 0 || e.startsEpochs(): // each term begins with an internal entry, and so has an epoch of its own
			m.NextEpoch(xxhash.Sum64(e.Command), e.Term.Epoch, e.Term.Start, uint64(e.Time))
		}
		return len(e.Command), nil
	})
}

// A snapshot's file is: format byte | from snapshotEpochs on, the epoch (8 bytes) | in snapshotTerms, the length of the
// ends of terms (4 bytes) and these ends | state of the application.
const (
	snapshotFormat = 1
	snapshotEpochs = 2
	snapshotTerms  = 3
)

// snapshot freezes the state, and returns the function that writes it in the oldest format that can hold it. The ends of
// terms stand behind the epoch, so a file from before the start of epochs has none.
func (m *machine) snapshot() (write func(io.Writer) error, err error) {
	switch {
	case m.Epoch == 0:
		return m.Capture([]byte{snapshotFormat})
	case len(m.termEnds) == 0:
		return m.Capture(wire.AppendUint64([]byte{snapshotEpochs}, m.Epoch))
	}
	return m.Capture(appendTermEnds(wire.AppendUint64([]byte{snapshotTerms}, m.Epoch), m.termEnds))
}

// restore replaces the state by a snapshot through an index. The caller sets the term.
func (m *machine) restore(index uint64, r io.Reader) error {
	buffered := bufio.NewReaderSize(r, 64<<10)
	var epoch [8]byte
	var ends []logPoint
	format, err := buffered.ReadByte()
	if err != nil {
		return err
	}
	head := wire.NewReader([]byte{format})
	switch _, err = head.Format(snapshotTerms, "primarybackup snapshot"); {
	case err != nil:
	case format == 0:
		err = fmt.Errorf("%w: format 0", ErrCorruptSnapshot)
	case format >= snapshotEpochs:
		_, err = io.ReadFull(buffered, epoch[:])
	}
	if err == nil && format == snapshotTerms {
		ends, err = readTermEnds(buffered)
	}
	if err != nil {
		return err
	}
	header := wire.NewReader(epoch[:])
	m.Epoch, m.termEnds = header.Uint64(), ends
	return m.Restore(index, buffered)
}
