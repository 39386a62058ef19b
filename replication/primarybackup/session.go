package primarybackup

import (
	"fmt"
	"io"
	"slices"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/position"
)

// logPoint is the position of a session: one entry and all entries before it.
type logPoint struct {
	term  Term
	index uint64
}

const (
	positionFormat = 1
	maxTermEnds    = 1 << 16
)

func (p logPoint) encode(group uint64) []byte {
	b := wire.AppendUint64(append(make([]byte, 0, 32), positionFormat), group)
	return wire.AppendUvarint(wire.AppendUvarint(wire.AppendUvarint(b, p.term.Epoch), p.term.Start), p.index)
}

// decodePoint reads a position. A group is 0 while it has no identity yet.
func decodePoint(b []byte, group uint64) (logPoint, error) {
	if len(b) == 0 {
		return logPoint{}, nil
	}
	r := wire.NewReader(b)
	_, _ = r.Format(positionFormat, "primarybackup position") // r keeps the error
	of, p := r.Uint64(), logPoint{Term{r.Uvarint(), r.Uvarint()}, r.Uvarint()}
	switch err := r.Done(); {
	case err != nil:
		return p, fmt.Errorf("%w: %w", position.ErrToken, err)
	case of != 0 && group != 0 && of != group:
		return p, fmt.Errorf("%w: it belongs to group %016x, and this is group %016x", position.ErrLost, of, group)
	}
	return p, nil
}

// enter notes the term of the next entry.
func (m *machine) enter(term Term) {
	if term != m.term && m.Index > 0 {
		m.termEnds = append(m.termEnds[max(0, len(m.termEnds)-maxTermEnds+1):], m.point())
	}
	m.term = term
}

func appendTermEnds(b []byte, ends []logPoint) []byte {
	var list []byte
	for _, end := range ends {
		list = wire.AppendUvarint(appendTerm(list, end.term), end.index)
	}
	return append(wire.AppendUint32(b, uint32(len(list))), list...)
}

func readTermEnds(from io.Reader) (ends []logPoint, err error) {
	var length [4]byte
	if _, err := io.ReadFull(from, length[:]); err != nil {
		return nil, err
	}
	r := wire.NewReader(length[:])
	size := int64(r.Uint32())
	list, err := io.ReadAll(io.LimitReader(from, size))
	if err != nil {
		return nil, err
	}
	for r = wire.NewReader(list); r.Len() > 0 && r.Err() == nil; {
		ends = append(ends, logPoint{readTerm(&r), r.Uvarint()})
	}
	if r.Err() != nil || int64(len(list)) < size {
		return nil, fmt.Errorf("%w: the list of terms is cut", ErrCorruptSnapshot)
	}
	return ends, nil
}

// includes returns nil if the applied state includes a point. Terms never fall along a log, so a point of an earlier
// term cannot come any more.
func (m *machine) includes(p logPoint) error {
	switch order := p.term.Compare(m.term); {
	case p.index == 0, order == 0 && p.index <= m.Index:
		return nil
	case order >= 0:
		return position.ErrBehind
	}
	i, known := slices.BinarySearchFunc(m.termEnds, p.term, func(end logPoint, t Term) int { return end.term.Compare(t) })
	if known && m.termEnds[i].index >= p.index {
		return nil
	}
	return p.lost()
}

func (p logPoint) lost() error {
	return fmt.Errorf("%w: entry %d of term %v is not in the known log", position.ErrLost, p.index, p.term)
}
