package primarybackup

import (
	"fmt"

	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// A payload or a record is: format byte | kind | fields. An append is both: a primary sends the same bytes that it and
// its backups save. In a group with an identity, the identity follows the kind.
const (
	format      = 1
	formatNamed = 2
	// formatEpochs is formatNamed for a message with the entry that starts epochs. It is also the format of a directory's record
	// with the gate's whole memory.
	formatEpochs = 3
)

type kind byte

const (
	kindAppend       kind = iota + 1 // primary to all: the entries after an index, or none: a heartbeat
	kindAck                          // the response
	kindRejected                     // to a node that speaks for an epoch that is over
	kindSeal                         // candidate to the group: obey no epoch before this one
	kindSealed                       // the response: promised, and how far the log goes
	kindInstall                      // primary to a node that needs it: a chunk of a snapshot
	kindInstalled                    // the response: send on from this offset
	kindView                         // a node that learned of a view to its primary
	kindSaved                        // a primary to itself: the log is durable so far
	kindState                        // record: the promises of a node
	kindBase                         // record: the log begins after a snapshot
	kindDirectory                    // record: the known facts about the directories of this node and of the others
	kindForgot                       // backup to a primary that lacks what it has committed in this epoch
	kindAsk                          // restarted primary to a backup: asks for the entries behind this entry
	kindReturn                       // the response, an append for the primary
	kindDiskRestored                 // primary to an outdated node with a gate: its disk counts again
	lastKind
)

// status is the result of an append.
type status byte

const (
	taken     status = iota // the log is equal through the index
	gapped                  // the log ends at the index, before what was sent
	conflicts               // the log is another beyond the index
	compacted               // the log begins after the index only
	diverged                // another log has been committed: only a snapshot helps
	lastStatus
)

// Meta names a snapshot of the state machine, and where in the log it stands.
type Meta struct {
	Name     string // the file's name in the node's Snapshots; empty if there is none
	Index    uint64 // it holds the state after this entry
	Term     Term   // the term of that entry
	Time     int64  // the log's clock then
	Size     int64  // bytes
	Checksum uint64 // xxhash64 of the content
}

// message is every payload and record. The fields that a kind does not list are zero.
type message struct {
	kind     kind
	group    uint64 // identity of the group; 0 until it is known to be committed
	term     Term
	index    uint64  // append: before the entries; ack, saved, sealed, base: of the last one; install: counted so far
	at       Term    // append: of the entry at index; sealed: of the last entry
	commit   uint64  // append
	round    uint64  // append, ack: for reads
	view     View    // append (none if the receiver knows it), rejected, view, state, base
	entries  []Entry // append, base
	status   status  // ack
	rejected uint64  // ack: the index of the append that was not taken
	sealed   uint64  // rejected, seal, sealed, state, base
	start    uint64  // state, base
	pending  View    // state, base: the view on which the master may have decided
	meta     Meta    // install, base
	offset   uint64  // install, installed
	data     []byte  // install
	disk     uint64  // whole: the identity of the directory that is proved
}

// size returns the number of bytes that usually hold the encoded message.
func (m *message) size() int {
	size := 128 + len(m.data)
	for i := range m.entries {
		size += len(m.entries[i].Command) + 16
	}
	return size
}

func (m *message) append(b []byte) []byte {
	b = m.appendHeader(b)
	switch m.kind {
	case kindAppend, kindReturn:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.index)
		b = appendTerm(b, m.at)
		b = wire.AppendUvarint(b, m.commit)
		b = wire.AppendUvarint(b, m.round)
		b = appendView(b, &m.view)
		b = appendEntries(b, m.term, m.entries)
	case kindAck:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.round)
		b = append(b, byte(m.status))
		b = wire.AppendUvarint(b, m.rejected)
	case kindRejected:
		b = wire.AppendUvarint(b, m.sealed)
		b = appendView(b, &m.view)
	case kindSeal:
		b = wire.AppendUvarint(b, m.sealed)
	case kindSealed:
		b = wire.AppendUvarint(b, m.sealed)
		b = wire.AppendUvarint(b, m.index)
		b = appendTerm(b, m.at)
	case kindInstall:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.index)
		b = appendMeta(b, &m.meta)
		b = wire.AppendUvarint(b, m.offset)
		b = wire.AppendBytes(b, m.data)
	case kindInstalled:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.offset)
	case kindView:
		b = appendView(b, &m.view)
	case kindSaved:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.index)
	case kindState, kindBase:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.start)
		b = wire.AppendUvarint(b, m.sealed)
		b = appendView(appendView(b, &m.view), &m.pending)
		if m.kind == kindBase {
			b = wire.AppendUvarint(appendMeta(b, &m.meta), m.index)
			b = appendEntries(b, m.term, m.entries)
		}
	case kindForgot:
		b = appendTerm(b, m.term)
	case kindAsk:
		b = appendTerm(b, m.term)
		b = appendTerm(wire.AppendUvarint(b, m.index), m.at)
		b = wire.AppendUvarint(wire.AppendUvarint(b, m.commit), m.start)
	case kindDiskRestored:
		b = wire.AppendUint64(wire.AppendUvarint(appendTerm(b, m.term), m.index), m.disk)
	case kindDirectory, lastKind:
	}
	return b
}

// appendHeader begins a message with the oldest format that can hold it.
func (m *message) appendHeader(b []byte) []byte {
	for i := range m.entries {
		if m.entries[i].startsEpochs() {
			return wire.AppendUint64(append(b, formatEpochs, byte(m.kind)), m.group)
		}
	}
	if m.group != 0 {
		return wire.AppendUint64(append(b, formatNamed, byte(m.kind)), m.group)
	}
	return append(b, format, byte(m.kind))
}

// decode reads a payload or a record wholly, or fails. The result shares the bytes of the payload.
func decode(payload []byte) (message, error) { return decodeInto(payload, nil) }

// decodeInto is decode into a slice that is used again.
func decodeInto(payload []byte, entries []Entry) (message, error) {
	r := wire.NewReader(payload)
	f, err := r.Format(formatEpochs, "primarybackup message")
	if err != nil {
		return message{}, err
	}
	m := message{kind: kind(r.Byte())}
	if m.kind == 0 || m.kind >= lastKind || m.kind == kindDirectory {
		r.Fail("kind %d", m.kind)
	}
	if f >= formatNamed {
		if m.group = r.Uint64(); m.group == 0 && f == formatNamed {
			r.Fail("no identity")
		}
	}
	m.entries = entries[:0]
	m.decodeFields(&r)
	if len(m.entries) == 0 {
		m.entries = nil
	}
	if err := r.Done(); err != nil {
		return message{}, err
	}
	return m, nil
}

func (m *message) decodeFields(r *wire.Reader) {
	switch m.kind {
	case kindAppend, kindReturn:
		m.term, m.index, m.at = readTerm(r), r.Uvarint(), readTerm(r)
		m.commit, m.round = r.Uvarint(), r.Uvarint()
		m.view = readView(r)
		m.entries = readEntries(r, m.term, m.entries)
		if m.index > maxIndex || m.at.Compare(m.term) > 0 || len(m.entries) > 0 && m.at.Compare(m.entries[0].Term) > 0 {
			r.Fail("entries after %d of term %v", m.index, m.at)
		}
	case kindAck:
		m.term, m.index, m.round = readTerm(r), r.Uvarint(), r.Uvarint()
		if m.status = status(r.Byte()); m.status >= lastStatus {
			r.Fail("status %d", m.status)
		}
		m.rejected = r.Uvarint()
	case kindRejected:
		m.sealed, m.view = r.Uvarint(), readView(r)
	case kindSeal:
		m.sealed = r.Uvarint()
	case kindSealed:
		m.sealed, m.index, m.at = r.Uvarint(), r.Uvarint(), readTerm(r)
	case kindInstall:
		m.term, m.index, m.meta, m.offset, m.data = readTerm(r), r.Uvarint(), readMeta(r), r.Uvarint(), r.Bytes()
		if m.meta.Name == "" || m.offset > uint64(m.meta.Size) || uint64(len(m.data)) > uint64(m.meta.Size)-m.offset {
			r.Fail("%d bytes at %d of %d", len(m.data), m.offset, m.meta.Size)
		}
	case kindInstalled:
		m.term, m.index, m.offset = readTerm(r), r.Uvarint(), r.Uvarint()
	case kindView:
		m.view = readView(r)
	case kindSaved:
		m.term, m.index = readTerm(r), r.Uvarint()
	case kindState, kindBase:
		m.term, m.start, m.sealed, m.view, m.pending = readTerm(r), r.Uvarint(), r.Uvarint(), readView(r), readView(r)
		if m.kind == kindBase {
			m.meta, m.index = readMeta(r), r.Uvarint()
			m.entries = readEntries(r, m.term, m.entries)
			if n := uint64(len(m.entries)); n > 0 && n != m.index-m.meta.Index || m.index < m.meta.Index || m.index > maxIndex {
				r.Fail("%d entries from %d to %d", n, m.meta.Index, m.index)
			}
		}
	case kindForgot:
		m.term = readTerm(r)
	case kindAsk:
		m.term, m.index, m.at, m.commit, m.start = readTerm(r), r.Uvarint(), readTerm(r), r.Uvarint(), r.Uvarint()
	case kindDiskRestored:
		m.term, m.index, m.disk = readTerm(r), r.Uvarint(), r.Uint64()
	case kindDirectory, lastKind:
	}
}

// maxIndex leaves room for additions to an index that came from elsewhere.
const maxIndex = 1 << 62

func appendTerm(b []byte, t Term) []byte {
	return wire.AppendUvarint(wire.AppendUvarint(b, t.Epoch), t.Start)
}

func readTerm(r *wire.Reader) Term { return Term{Epoch: r.Uvarint(), Start: r.Uvarint()} }

func appendMeta(b []byte, m *Meta) []byte {
	b = wire.AppendString(b, m.Name)
	b = wire.AppendUvarint(b, m.Index)
	b = appendTerm(b, m.Term)
	b = wire.AppendVarint(b, m.Time)
	b = wire.AppendUvarint(b, uint64(m.Size))
	return wire.AppendUint64(b, m.Checksum)
}

func readMeta(r *wire.Reader) Meta {
	m := Meta{Name: r.String(), Index: r.Uvarint(), Term: readTerm(r), Time: r.Varint()}
	size := r.Uvarint()
	m.Checksum = r.Uint64()
	if m.Index > maxIndex || size > maxIndex {
		r.Fail("snapshot of %d bytes at %d", size, m.Index)
		return Meta{}
	}
	m.Size = int64(size)
	return m
}

// The flags of an entry.
const (
	flagInternal = 1
	flagOlder    = 2 // its term follows; otherwise it is the append's
)

func appendEntries(b []byte, t Term, entries []Entry) []byte {
	b = wire.AppendUvarint(b, uint64(len(entries)))
	clock := int64(0)
	for i := range entries {
		e := &entries[i]
		flags := byte(0)
		if e.Internal {
			flags |= flagInternal
		}
		if e.Term != t {
			flags |= flagOlder
		}
		b = append(b, flags)
		if e.Term != t {
			b = appendTerm(b, e.Term)
		}
		b = wire.AppendVarint(b, e.Time-clock)
		clock = e.Time
		b = wire.AppendBytes(b, e.Command)
	}
	return b
}

func readEntries(r *wire.Reader, t Term, entries []Entry) []Entry {
	const least = 3 // flags, time, length
	n := r.Count(least)
	if n > cap(entries) {
		entries = make([]Entry, 0, n)
	}
	clock := int64(0)
	for range n {
		flags := r.Byte()
		e := Entry{Term: t, Internal: flags&flagInternal != 0}
		if flags > flagInternal|flagOlder {
			r.Fail("flags %d", flags)
		}
		if flags&flagOlder != 0 {
			e.Term = readTerm(r)
			if t.Compare(e.Term) <= 0 {
				r.Fail("entry of term %v in an append of %v", e.Term, t)
			}
		}
		clock += r.Varint()
		e.Time, e.Command = clock, r.Bytes()
		if n := len(entries); n > 0 && entries[n-1].Term.Compare(e.Term) > 0 {
			r.Fail("entry of term %v after one of %v", e.Term, entries[n-1].Term)
		}
		entries = append(entries, e)
	}
	if r.Err() != nil {
		return nil
	}
	return entries
}

// Describe returns a short description of a payload or a record, for traces.
func (c *Core) Describe(payload []byte) string {
	payload, _ = greeting.Unwrap(payload)
	switch {
	case greeting.Is(payload):
		return greeting.Describe(payload)
	case isDirectory(payload):
		return "Folder"
	}
	m, err := decode(payload)
	if err != nil {
		return fmt.Sprintf("not primarybackup's: %v", err)
	}
	return m.String()
}

// String is a line for people.
func (m *message) String() string {
	switch m.kind {
	case kindAppend:
		s := fmt.Sprintf("Append term=%v after=%d/%v entries=%d commit=%d round=%d", m.term, m.index, m.at, len(m.entries), m.commit, m.round)
		if m.view.Epoch > 0 {
			s += " (" + m.view.String() + ")"
		}
		return s
	case kindAck:
		names := [...]string{"taken", "gap", "conflict", "compacted", "diverged"}
		return fmt.Sprintf("Ack term=%v %s index=%d round=%d", m.term, names[m.status], m.index, m.round)
	case kindRejected:
		return fmt.Sprintf("Refused sealed=%d (%v)", m.sealed, m.view)
	case kindSeal:
		return fmt.Sprintf("Seal epoch=%d", m.sealed)
	case kindSealed:
		return fmt.Sprintf("Sealed epoch=%d last=%d/%v", m.sealed, m.index, m.at)
	case kindInstall:
		return fmt.Sprintf("Install term=%v snapshot=%d/%v offset=%d bytes=%d of %d", m.term, m.meta.Index, m.meta.Term, m.offset, len(m.data), m.meta.Size)
	case kindInstalled:
		return fmt.Sprintf("Installed term=%v snapshot=%d offset=%d", m.term, m.index, m.offset)
	case kindView:
		return "View " + m.view.String()
	case kindSaved:
		return fmt.Sprintf("Saved term=%v index=%d", m.term, m.index)
	case kindState:
		return fmt.Sprintf("State term=%v start=%d sealed=%d (%v)", m.term, m.start, m.sealed, m.view)
	case kindBase:
		return fmt.Sprintf("Base term=%v start=%d sealed=%d snapshot=%d/%v (%v)", m.term, m.start, m.sealed, m.meta.Index, m.meta.Term, m.view)
	case kindForgot:
		return fmt.Sprintf("Forgot term=%v", m.term)
	case kindAsk:
		return fmt.Sprintf("Ask after=%d/%v", m.index, m.at)
	case kindReturn:
		return fmt.Sprintf("Return after=%d/%v entries=%d", m.index, m.at, len(m.entries))
	case kindDiskRestored:
		return fmt.Sprintf("Whole term=%v index=%d disk=%v", m.term, m.index, greeting.ID(m.disk))
	case kindDirectory, lastKind:
	}
	return fmt.Sprintf("kind %d", m.kind)
}
