package chain

import (
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// The first byte of every message and record.
const (
	format      = 1
	formatNamed = 2 // the identity of the chain follows the kind: see identity
	// formatEpochs is formatNamed for an Update with the entry that starts epochs. It is also the format of a Directory record
	// with the gate's whole memory.
	formatEpochs = 3
)

// kind is the second byte of every message and record. An update is both.
type kind byte

const (
	kindUpdate    kind = iota + 1 // down the chain: entries of one term behind a known one; also the record of them
	kindRequest                   // any node to the head: commands to append
	kindStable                    // to the tail: so much is on this disk
	kindCommit                    // the tail to all: so much is on every disk, the paper's acknowledgement
	kindBeat                      // everybody to everybody, now and then: news that the others may have missed, and leases
	kindView                      // to a node whose view is older
	kindQuery                     // a node to the tail: how much is committed?
	kindVersion                   // the response
	kindOffer                     // the tail to a learner that lacks too much: take this snapshot
	kindFetch                     // the learner: from here on
	kindChunk                     // the tail
	kindSaved                     // a node to itself: so much is on its disk
	kindState                     // record: the state before the entries
	kindDirectory                 // record: the known facts about the directories of this node and of the others
	kindAsk                       // the head to its successor: asks for the entries behind this entry
	kindReturn                    // the response, an Update for the head
)

func (k kind) String() string {
	names := [...]string{
		kindUpdate: "Update", kindRequest: "Request", kindStable: "Stable", kindCommit: "Commit", kindBeat: "Beat",
		kindView: "View", kindQuery: "Query", kindVersion: "Version", kindOffer: "Offer", kindFetch: "Fetch",
		kindChunk: "Chunk", kindSaved: "Saved", kindState: "State",
		kindDirectory: "Folder", kindAsk: "Ask", kindReturn: "Return",
	}
	if k == 0 || int(k) >= len(names) {
		return fmt.Sprintf("kind(%d)", byte(k))
	}
	return names[k]
}

// Snapshot names a snapshot of the state machine in the node's coterie.Snapshots.
type Snapshot struct {
	Name     string
	Size     int64  // bytes
	Checksum uint64 // xxhash64 of the content
}

// message is any message or record. The meaning of a field depends on the kind: the encoder shows which fields a kind
// has.
type message struct {
	kind  kind
	group uint64 // identity of the chain; 0 until it is known to be committed
	term  term   // its epoch alone in Query, Request
	seq   uint64 // the entry before (update), or how far (others); of a beat: matched
	at    term   // the term of the entry at seq
	wrote term   // update: of its entries
	time  int64  // update: of its entries; state: of the last before them
	want  bool   // update: respond by a beat; beat: an update did not fit or, from the head, commands of the receiver wait

	round     uint64 // beat, query, version
	echo      uint64 // beat: the newest round heard of the receiver
	stable    uint64 // beat
	committed uint64 // beat; ask, state: of the last entry

	boot     uint64 // request, saved, state, and stable of a chain with an identity
	floor    uint64 // request
	joined   uint64 // state: epoch since which the node is in the chain
	waits    bool   // state: leases of an earlier view may not have ended
	entries  []Entry
	node     coterie.NodeID // state
	view     View
	snapshot Snapshot
	offset   int64
	data     []byte
}

func (m *message) append(b []byte) []byte {
	b = m.appendHeader(b)
	switch m.kind {
	case kindUpdate, kindReturn:
		b = m.appendUpdate(b)
	case kindRequest:
		b = wire.AppendUvarint(b, m.term.epoch)
		b = wire.AppendUvarint(b, m.boot)
		b = wire.AppendUvarint(b, m.floor)
		b = wire.AppendUvarint(b, uint64(len(m.entries)))
		for i := range m.entries {
			b = wire.AppendUvarint(b, m.entries[i].ID)
			b = wire.AppendBytes(b, m.entries[i].Command)
		}
	case kindDirectory: // has a record of its own
	case kindStable, kindCommit:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.seq)
		if m.group != 0 && m.kind == kindStable {
			b = wire.AppendUvarint(b, m.boot)
		}
	case kindBeat:
		b = appendTerm(b, m.term)
		for _, v := range [...]uint64{m.round, m.echo, m.seq, m.stable, m.committed} {
			b = wire.AppendUvarint(b, v)
		}
		b = wire.AppendBool(b, m.want)
	case kindView:
		b = m.view.append(b)
	case kindQuery:
		b = wire.AppendUvarint(b, m.term.epoch)
		b = wire.AppendUvarint(b, m.round)
	case kindVersion:
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.round)
		b = wire.AppendUvarint(b, m.seq)
	case kindAsk:
		b = wire.AppendUvarint(b, m.term.epoch)
		b = appendTerm(wire.AppendUvarint(b, m.seq), m.at)
		b = appendTerm(wire.AppendUvarint(b, m.committed), m.wrote)
	case kindOffer:
		b = wire.AppendUvarint(b, m.term.epoch)
		b = wire.AppendUvarint(b, m.seq)
		b = appendTerm(b, m.at)
		b = wire.AppendVarint(b, m.time)
		b = appendSnapshot(b, m.snapshot)
	case kindFetch:
		b = wire.AppendString(b, m.snapshot.Name)
		b = wire.AppendUvarint(b, uint64(m.offset))
		if m.group != 0 {
			b = wire.AppendUvarint(b, uint64(m.snapshot.Size))
		}
	case kindChunk:
		b = wire.AppendString(b, m.snapshot.Name)
		b = wire.AppendUvarint(b, uint64(m.offset))
		b = wire.AppendBytes(b, m.data)
		b = wire.AppendUint64(b, xxhash.Sum64(m.data))
	case kindSaved:
		b = wire.AppendUvarint(b, m.boot)
		b = appendTerm(b, m.term)
		b = wire.AppendUvarint(b, m.seq)
		b = appendTerm(b, m.at)
	case kindState:
		b = m.appendState(b)
	}
	return b
}

// appendHeader begins a message with the oldest format that can hold it.
func (m *message) appendHeader(b []byte) []byte {
	switch {
	case m.kind != kindRequest && startsEpochs(m.entries):
		return wire.AppendUint64(append(b, formatEpochs, byte(m.kind)), m.group)
	case m.group != 0:
		return wire.AppendUint64(append(b, formatNamed, byte(m.kind)), m.group)
	}
	return append(b, format, byte(m.kind))
}

func (m *message) appendState(b []byte) []byte {
	b = wire.AppendString(b, m.node)
	b = wire.AppendUvarint(b, m.boot)
	b = m.view.append(b)
	b = wire.AppendUvarint(b, m.joined)
	b = wire.AppendBool(b, m.waits)
	b = wire.AppendUvarint(b, m.seq)
	b = appendTerm(b, m.at)
	b = wire.AppendVarint(b, m.time)
	b = appendSnapshot(b, m.snapshot)
	if m.group != 0 {
		b = wire.AppendUvarint(b, m.committed)
	}
	return b
}

func (m *message) appendUpdate(b []byte) []byte {
	b = appendTerm(b, m.term)
	b = wire.AppendUvarint(b, m.seq)
	b = appendTerm(b, m.at)
	b = appendTerm(b, m.wrote)
	b = wire.AppendVarint(b, m.time)
	b = wire.AppendBool(b, m.want)
	b = wire.AppendUvarint(b, uint64(len(m.entries)))
	for i := range m.entries {
		b = appendEntry(b, &m.entries[i])
	}
	return b
}

// size is about how long the encoding gets.
func (m *message) size() int {
	n := 72 + len(m.data)
	for i := range m.entries {
		n += len(m.entries[i].Command) + len(m.entries[i].Origin) + 24
	}
	return n
}

// decode takes a message or a record wholly. Names of nodes are taken from known where they are there, so that a steady
// stream of entries allocates none.
func decode(payload []byte, known map[string]coterie.NodeID) (m message, err error) {
	r := wire.NewReader(payload)
	f, err := r.Format(formatEpochs, "chain message")
	if err != nil {
		return m, err
	}
	m.kind = kind(r.Byte())
	if f >= formatNamed {
		if m.group = r.Uint64(); m.group == 0 && f == formatNamed {
			r.Fail("no identity")
		}
	}
	switch m.kind {
	case kindUpdate, kindReturn:
		readUpdate(&r, &m, known)
	case kindRequest:
		m.term.epoch, m.boot, m.floor = r.Uvarint(), readBoot(&r), r.Uvarint()
		m.entries = make([]Entry, r.Count(2))
		for i := range m.entries {
			m.entries[i].ID, m.entries[i].Command = r.Uvarint(), r.Bytes()
		}
	case kindStable, kindCommit:
		m.term, m.seq = readTerm(&r), readSeq(&r)
		if m.group != 0 && m.kind == kindStable {
			m.boot = readBoot(&r)
		}
	case kindBeat:
		m.term = readTerm(&r)
		m.round, m.echo, m.seq, m.stable, m.committed = r.Uvarint(), r.Uvarint(), readSeq(&r), readSeq(&r), readSeq(&r)
		m.want = r.Bool()
	case kindView:
		m.view = readView(&r, false)
	case kindQuery:
		m.term.epoch, m.round = r.Uvarint(), r.Uvarint()
	case kindVersion:
		m.term, m.round, m.seq = readTerm(&r), r.Uvarint(), readSeq(&r)
	case kindAsk:
		m.term.epoch, m.seq, m.at, m.committed, m.wrote = r.Uvarint(), readSeq(&r), readTerm(&r), readSeq(&r), readTerm(&r)
	case kindOffer:
		m.term.epoch, m.seq, m.at, m.time, m.snapshot = r.Uvarint(), readSeq(&r), readTerm(&r), r.Varint(), readSnapshot(&r)
		if m.at.epoch > m.term.epoch {
			r.Fail("an entry of a later epoch")
		}
	case kindFetch:
		m.snapshot.Name, m.offset = r.String(), readOffset(&r)
		if m.group != 0 {
			m.snapshot.Size = readOffset(&r) // the size of the chunk
		}
	case kindChunk:
		m.snapshot.Name, m.offset, m.data = r.String(), readOffset(&r), r.Bytes()
		if sum := r.Uint64(); r.Err() == nil && sum != xxhash.Sum64(m.data) {
			r.Fail("checksum of a chunk")
		}
	case kindSaved:
		m.boot, m.term, m.seq, m.at = readBoot(&r), readTerm(&r), readSeq(&r), readTerm(&r)
	case kindState:
		m.node, m.boot, m.view = coterie.NodeID(r.String()), readBoot(&r), readView(&r, true)
		m.joined, m.waits, m.seq, m.at, m.time = r.Uvarint(), r.Bool(), readSeq(&r), readTerm(&r), r.Varint()
		m.snapshot = readSnapshot(&r)
		if m.group != 0 {
			m.committed = readSeq(&r)
		}
	default:
		r.Fail("kind %d", byte(m.kind))
	}
	return m, r.Done()
}

func readUpdate(r *wire.Reader, m *message, known map[string]coterie.NodeID) {
	m.term, m.seq, m.at, m.wrote = readTerm(r), readSeq(r), readTerm(r), readTerm(r)
	m.time, m.want = r.Varint(), r.Bool()
	n := r.Count(5)
	if m.term.before(m.wrote) || m.wrote.before(m.at) {
		r.Fail("terms out of order")
		return
	}
	m.entries = make([]Entry, n)
	for i := range m.entries {
		readEntry(r, &m.entries[i], known)
		m.entries[i].term, m.entries[i].Time = m.wrote, m.time
	}
}

func appendEntry(b []byte, e *Entry) []byte {
	b = wire.AppendString(b, e.Origin)
	b = wire.AppendUvarint(b, e.Boot)
	b = wire.AppendUvarint(b, e.ID)
	b = wire.AppendUvarint(b, e.Floor)
	return wire.AppendBytes(b, e.Command)
}

func readEntry(r *wire.Reader, e *Entry, known map[string]coterie.NodeID) {
	name := r.Bytes()
	if id, ok := known[string(name)]; ok {
		e.Origin = id
	} else {
		e.Origin = coterie.NodeID(name)
	}
	e.Boot, e.ID, e.Floor, e.Command = r.Uvarint(), r.Uvarint(), r.Uvarint(), r.Bytes()
}

func appendTerm(b []byte, t term) []byte {
	return wire.AppendUvarint(wire.AppendUvarint(b, t.epoch), t.boot)
}

func readTerm(r *wire.Reader) term { return term{r.Uvarint(), readBoot(r)} }

// Numbers have room to be counted on from.
const (
	maxSeq  = 1 << 62
	maxBoot = 1 << 31 // rounds have it in their upper half
)

func readSeq(r *wire.Reader) uint64 {
	v := r.Uvarint()
	if v > maxSeq {
		r.Fail("sequence number %d", v)
		return 0
	}
	return v
}

func readBoot(r *wire.Reader) uint64 { return uint64(r.Int64(maxBoot)) }

func appendSnapshot(b []byte, s Snapshot) []byte {
	b = wire.AppendString(b, s.Name)
	b = wire.AppendUvarint(b, uint64(s.Size))
	return wire.AppendUint64(b, s.Checksum)
}

func readSnapshot(r *wire.Reader) Snapshot {
	return Snapshot{Name: r.String(), Size: readOffset(r), Checksum: r.Uint64()}
}

func readOffset(r *wire.Reader) int64 {
	v := r.Uvarint()
	if v > math.MaxInt64 {
		r.Fail("offset %d", v)
		return 0
	}
	return int64(v)
}
