package rpc

import (
	"bytes"
	"container/list"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/groupcommit"
	"github.com/coterie-go/coterie/internal/groupname"
	"github.com/coterie-go/coterie/internal/wire"
)

// log is the journal of a table. The table's mutex guards it.
type log struct {
	*groupcommit.Writer[[]byte]
	journal coterie.Journal
	owner   []byte // the record of the owner; nil if the journal has none
	growth  compaction.Growth
	failed  func(error) // gets the journal's first error, which is final; may be nil
}

// minSnapshot is how many bytes of records there are before a snapshot, at least.
const minSnapshot = 256 << 10

// writeLocked makes a batch of records durable, and a snapshot behind them when one is due.
func (t *table) writeLocked(records [][]byte) error {
	l := t.log
	for _, record := range records {
		l.growth.Add(len(record))
	}
	var state [][]byte
	if l.growth.Due(compaction.Spacing{Bytes: minSnapshot}) {
		state = append(state, t.encodeLocked())
		l.growth.Compacted(len(state[0]))
		if l.owner != nil {
			state = append(state, l.owner)
		}
	}
	return l.Append(append(records, state...), len(state))
}

// failLocked reports the failure of the journal. No call waits for the record of a response, so no caller may get the error.
func (t *table) failLocked(err error) error {
	if t.log.failed != nil {
		t.log.failed(err)
	}
	return err
}

// A record of a table has a format byte, a type byte and fields.
const (
	recordFormat = 1

	recordOpened   = 1 // a session
	recordBegun    = 2 // a call, before its handler runs
	recordEnded    = 3 // a call, with its response
	recordSnapshot = 4 // the whole table; replaces the earlier records
	recordOwner    = 5 // ServerConfig.Group and ID
)

type record struct {
	what    byte
	tag     tag
	caller  callerSum
	failure *Error
	payload []byte
}

func (r record) encode() []byte {
	b := []byte{recordFormat, r.what}
	b = wire.AppendUvarint(b, r.tag.session)
	if r.what == recordOpened {
		return b
	}
	b = wire.AppendUvarint(wire.AppendUvarint(b, r.tag.seq), r.tag.low)
	if r.what == recordBegun {
		return b
	}
	return appendOutcome(b, r.caller, r.failure, r.payload)
}

func appendOutcome(b []byte, caller callerSum, failure *Error, payload []byte) []byte {
	p := response{err: failure, caller: caller}
	return wire.AppendBytes(wire.AppendBytes(b, p.appendHead(nil)), payload)
}

func readOutcome(r *wire.Reader) (callerSum, *Error, []byte) {
	var p response
	if head := r.Bytes(); r.Err() == nil {
		if err := p.decode(head); err != nil {
			r.Fail("%v", err)
		}
	}
	return p.caller, p.err, r.Bytes()
}

// decodeRecord reads any record but a snapshot.
func decodeRecord(b []byte) (rec record, err error) {
	r := wire.NewReader(b)
	if _, err := r.Format(recordFormat, "rpc session record"); err != nil {
		return record{}, err
	}
	rec.what = r.Byte()
	if rec.what < recordOpened || rec.what > recordSnapshot {
		r.Fail("unknown record %d", rec.what)
	}
	if rec.what == recordSnapshot {
		rec.payload = r.Rest()
		return rec, wrapRecord(r.Err())
	}
	rec.tag.session = r.Uvarint()
	if rec.what != recordOpened {
		rec.tag.seq, rec.tag.low = r.Uvarint(), r.Uvarint()
	}
	if rec.what == recordEnded {
		rec.caller, rec.failure, rec.payload = readOutcome(&r)
	}
	if t := rec.tag; r.Err() == nil && (t.session == 0 || rec.what != recordOpened && (t.low == 0 || t.seq < t.low || t.seq-t.low >= window && rec.what == recordBegun)) {
		r.Fail("call %d of session %d with %d the oldest", t.seq, t.session, t.low)
	}
	return rec, wrapRecord(r.Done())
}

func wrapRecord(err error) error {
	if err != nil {
		return fmt.Errorf("rpc: session record: %w", err)
	}
	return nil
}

// setOwner rejects the journal of another server, and names the owner in a journal that has none. A server without a group does neither.
func (t *table) setOwner(group string, id coterie.NodeID, acceptUnnamed bool) error {
	if t.log == nil || group == "" {
		return nil
	}
	owner := fmt.Appendf([]byte{recordFormat, recordOwner}, "%q of the group %q", id, group)
	switch {
	case t.log.owner == nil && len(t.sessions) > 0 && !acceptUnnamed:
		return fmt.Errorf("rpc: ServerConfig.Journal: %w", groupname.ErrUnnamedJournal)
	case t.log.owner == nil:
		t.log.owner = owner
		return t.log.journal.Append(owner)
	case !bytes.Equal(t.log.owner, owner):
		return fmt.Errorf("rpc: ServerConfig.Journal belongs to %.600s, not to %s: give each server its own", t.log.owner[2:], owner[2:])
	}
	return nil
}

// replay restores a record, before the first call.
func (t *table) replay(b []byte) error {
	if bytes.HasPrefix(b, []byte{recordFormat, recordOwner}) {
		t.log.owner = b
		return nil
	}
	rec, err := decodeRecord(b)
	if err != nil {
		return err
	}
	if rec.what == recordSnapshot {
		return t.decode(rec.payload)
	}
	t.log.growth.Add(len(b))
	s := t.findLocked(rec.tag.session)
	if rec.what == recordOpened {
		if s == nil {
			t.addLocked(rec.tag.session, true)
		}
		return nil
	}
	if s == nil {
		return nil // forgotten since
	}
	seq := rec.tag.seq
	switch o := s.calls[seq]; {
	case rec.what == recordBegun:
		t.forgetLocked(s, rec.tag.low)
		if o == nil && seq >= s.low {
			o = &outcome{failure: lost}
			s.calls[seq] = o
			t.bytes += o.size()
			t.shrinkLocked()
		}
	case o != nil:
		o.caller = rec.caller
		t.setLocked(rec.tag, o, rec.failure, rec.payload)
	}
	return nil
}

// encodeLocked encodes the journalled sessions. It encodes a running call as a call with an unknown outcome.
func (t *table) encodeLocked() []byte {
	b := []byte{recordFormat, recordSnapshot}
	n := uint64(0)
	for el := t.order.Front(); el != nil; el = el.Next() {
		if el.Value.(*session).durable {
			n++
		}
	}
	b = wire.AppendUvarint(b, n)
	for el := t.order.Front(); el != nil; el = el.Next() {
		s := el.Value.(*session)
		if !s.durable {
			continue
		}
		b = wire.AppendUvarint(wire.AppendUvarint(b, s.id), s.low)
		b = wire.AppendUvarint(b, uint64(len(s.calls)))
		for seq, left := s.low, len(s.calls); left > 0; seq++ {
			o := s.calls[seq]
			if o == nil {
				continue
			}
			left--
			failure, payload := o.failure, o.payload
			if o.running {
				failure, payload = lost, nil
			}
			b = appendOutcome(wire.AppendUvarint(b, seq-s.low), o.caller, failure, payload)
		}
	}
	return b
}

// decode replaces the table by the contents of a snapshot.
func (t *table) decode(b []byte) error {
	type entry struct {
		s     *session
		bytes int
	}
	r := wire.NewReader(b)
	var all []entry
	for range r.Count(3) {
		e := entry{s: &session{id: r.Uvarint(), low: r.Uvarint(), durable: true, calls: make(map[uint64]*outcome)}}
		for range r.Count(3) {
			at := r.Uvarint()
			caller, failure, payload := readOutcome(&r)
			if at >= window || e.s.calls[e.s.low+at] != nil {
				r.Fail("call %d after the oldest", at)
			}
			o := &outcome{caller: caller, failure: failure, payload: payload}
			e.s.calls[e.s.low+at] = o
			e.bytes += o.size()
		}
		if r.Err() == nil && (e.s.id == 0 || e.s.low == 0) {
			r.Fail("session %d from call %d", e.s.id, e.s.low)
		}
		all = append(all, e)
	}
	if err := r.Done(); err != nil {
		return wrapRecord(err)
	}
	t.sessions = make(map[uint64]*list.Element, len(all))
	t.order.Init()
	t.bytes = 0
	for _, e := range all {
		if t.sessions[e.s.id] == nil {
			t.sessions[e.s.id] = t.order.PushBack(e.s)
			t.bytes += e.bytes
		}
	}
	t.shrinkLocked()
	t.log.growth.Compacted(len(b))
	return nil
}
