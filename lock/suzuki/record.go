package suzuki

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
)

// The kinds of records begin at 16, above the kinds of messages.
const (
	recordStart   byte = iota + 16 // an incarnation
	recordName                     // all that is saved of one name
	recordSummary                  // an incarnation and all names; replaces the earlier records
)

var errNotRecord = fmt.Errorf("no record: %w", wire.ErrMalformed)

// record is any record.
type record struct {
	incarnation uint64
	names       []*name
}

func appendStart(b []byte, incarnation uint64) []byte {
	return wire.AppendUvarint(append(b, head(recordStart)...), incarnation)
}

func appendName(b []byte, n *name) []byte {
	b = wire.AppendString(b, n.name)
	b = appendStamp(wire.AppendUvarint(b, n.promised), n.seen)
	b = append(b, byte(n.place))
	if n.place == elsewhere {
		return b
	}
	return appendToken(wire.AppendUvarint(b, uint64(n.to)), n.token)
}

// summary is all that must not be forgotten, in one record.
func (c *Core) summary() []byte {
	count := 0
	for _, n := range c.list {
		if n.saved {
			count++
		}
	}
	b := wire.AppendUvarint(head(recordSummary), c.incarnation)
	b = wire.AppendUvarint(b, uint64(count))
	for _, n := range c.list {
		if n.saved {
			b = appendName(b, n)
		}
	}
	return b
}

func readName(r *wire.Reader, peers int) *name {
	n := &name{name: r.String(), promised: readEpoch(r), seen: readStamp(r), place: place(r.Byte())}
	switch n.place {
	case elsewhere:
	case here, sent:
		n.to = r.Int(peers - 1)
		n.token = readToken(r, peers)
	default:
		r.Fail("place %d", n.place)
	}
	return n
}

func decodeRecord(b []byte, peers int) (record, error) {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "suzuki record"); err != nil {
		return record{}, err
	}
	var rec record
	switch kind := r.Byte(); kind {
	case recordStart:
		rec.incarnation = r.Uvarint()
	case recordName:
		rec.names = append(rec.names, readName(&r, peers))
	case recordSummary:
		rec.incarnation = r.Uvarint()
		for range r.Count(5) {
			rec.names = append(rec.names, readName(&r, peers))
		}
	default:
		return record{}, fmt.Errorf("suzuki: %w: kind %d", errNotRecord, kind)
	}
	if err := r.Done(); err != nil {
		return record{}, fmt.Errorf("suzuki: record: %w", err)
	}
	return rec, nil
}

// Replay restores a record. It returns an error if the record is malformed, has other peers or a newer format
// (*coterie.FormatError). It restores all saved names, even if there are more than Config.MaxNames.
func (c *Core) Replay(b []byte) error {
	rec, err := decodeRecord(b, len(c.peers))
	if err != nil {
		return err
	}
	c.incarnation = max(c.incarnation, rec.incarnation)
	c.records++
	for _, saved := range rec.names {
		n := c.names[saved.name]
		if n == nil {
			n = c.begin(saved.name)
		}
		n.promised, n.seen, n.place, n.to, n.token = saved.promised, saved.seen, saved.place, saved.to, saved.token
		n.saved = true
	}
	return nil
}

// String returns the text of Describe for a record.
func (r record) String() string {
	if len(r.names) != 1 {
		return fmt.Sprintf("incarnation=%d names=%d", r.incarnation, len(r.names))
	}
	n := r.names[0]
	at := [...]string{"elsewhere", "here", "sent"}[n.place]
	return fmt.Sprintf("State %q epoch=%d seen=%v token=%s", n.name, n.promised, n.seen, at)
}
