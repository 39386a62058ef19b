package chain

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// machine applies the history to the application's state machine, each request once.
type machine struct {
	*replica.Machine
	compare  func(entry []byte) (ours bool) // replica.Applier.Compare; nil without an Applier
	sessions map[coterie.NodeID]*session
}

// session records which proposals of a node were applied, in the node's newest incarnation.
type session struct {
	boot  uint64
	floor uint64          // all below it is over
	done  map[uint64]bool // at floor or beyond; some below are still there
	limit int             // the size of done at which the ids below floor are dropped
}

const minDone = 64

func newMachine(sm coterie.StateMachine, spacing compaction.Spacing) *machine {
	return &machine{Machine: replica.NewMachine("chain", sm, spacing), sessions: map[coterie.NodeID]*session{}}
}

// apply applies committed entries in order, and reports each result. A request that was applied before has no result:
// its proposer got the result then.
func (m *machine) apply(first uint64, entries []Entry, tell func(e *Entry, result []byte)) error {
	return m.Advance(first, len(entries), func(i int) (int, error) {
		e := &entries[i]
		switch {
		case e.Origin == "":
			m.applyOwn(e)
		case m.fresh(e):
			tell(e, m.Apply(e.Time, e.Command))
		}
		return e.size(), nil
	})
}

// fresh reports whether the request was not applied, and notes that it is now.
func (m *machine) fresh(e *Entry) bool {
	s := m.sessions[e.Origin]
	if s == nil || s.boot < e.Boot {
		s = &session{boot: e.Boot, done: map[uint64]bool{}}
		m.sessions[e.Origin] = s
	}
	if e.Boot < s.boot || e.ID < s.floor || s.done[e.ID] {
		return false
	}
	s.floor = max(s.floor, e.Floor)
	s.done[e.ID] = true
	if len(s.done) > max(s.limit, minDone) {
		for id := range s.done {
			if id < s.floor {
				delete(s.done, id)
			}
		}
		s.limit = 2 * len(s.done)
	}
	return true
}

// applyOwn applies an entry of the chain's own. It drops the sessions of nodes that are no longer in the view, because
// they propose nothing under it. Each term begins with such an entry, and so has an epoch of its own.
func (m *machine) applyOwn(e *Entry) {
	own, err := readOwn(e.Command)
	if err != nil {
		if m.compare != nil {
			m.compare(e.Command)
		}
		return
	}
	maps.DeleteFunc(m.sessions, func(id coterie.NodeID, _ *session) bool { return !slices.Contains(own.nodes, id) })
	if own.epochs || m.Epoch != 0 {
		m.NextEpoch(uint64(own.group), e.term.epoch, e.term.boot, uint64(e.Time))
	}
}

// snapshotEpochs is the format of a snapshot that has an epoch behind its sessions.
const snapshotEpochs = 2

// snapshot freezes the state and returns the function that writes it. The function writes the format, the applied
// index, the sessions, the epoch if there is one, and the application's state.
func (m *machine) snapshot() (func(io.Writer) error, error) {
	b := wire.AppendUvarint([]byte{format}, m.Index)
	b = wire.AppendUvarint(b, uint64(len(m.sessions)))
	names := make([]coterie.NodeID, 0, len(m.sessions))
	for id := range m.sessions {
		names = append(names, id)
	}
	slices.Sort(names)
	for _, id := range names {
		s := m.sessions[id]
		b = wire.AppendString(b, id)
		b = wire.AppendUvarint(b, s.boot)
		b = wire.AppendUvarint(b, s.floor)
		done := make([]uint64, 0, len(s.done))
		for id := range s.done {
			if id >= s.floor {
				done = append(done, id)
			}
		}
		slices.Sort(done)
		b = wire.AppendUvarint(b, uint64(len(done)))
		for _, id := range done {
			b = wire.AppendUvarint(b, id)
		}
	}
	if m.Epoch != 0 {
		b[0] = snapshotEpochs
		b = wire.AppendUint64(b, m.Epoch)
	}
	return m.Capture(wire.AppendBytes(nil, b))
}

// maxHeader bounds the part of a snapshot before the application's state.
const maxHeader = 64 << 20

// restore replaces the state by a state that snapshot wrote.
func (m *machine) restore(r io.Reader) error {
	buffered := bufio.NewReaderSize(r, 64<<10)
	header, err := readHeader(buffered)
	if err != nil {
		return fmt.Errorf("chain: snapshot: %w", err)
	}
	h, err := decodeHeader(header)
	if err != nil {
		return fmt.Errorf("chain: snapshot: %w", err)
	}
	if err := m.Restore(h.applied, buffered); err != nil {
		return err
	}
	m.Epoch, m.sessions = h.epoch, h.sessions
	return nil
}

func readHeader(r *bufio.Reader) ([]byte, error) {
	var n uint64
	for shift := 0; ; shift += 7 {
		b, err := r.ReadByte()
		if err != nil {
			return nil, fmt.Errorf("header: %w", err)
		}
		n |= uint64(b&0x7f) << shift
		if b < 0x80 {
			break
		}
		if shift > 28 {
			return nil, fmt.Errorf("header: %w", wire.ErrMalformed)
		}
	}
	if n > maxHeader {
		return nil, fmt.Errorf("header of %d bytes: %w", n, wire.ErrMalformed)
	}
	header, err := io.ReadAll(io.LimitReader(r, int64(n))) // a false length costs no more than the bytes that are there
	if err == nil && uint64(len(header)) < n {
		err = io.ErrUnexpectedEOF
	}
	return header, err
}

// snapshotHeader is the part of a snapshot before the application's state.
type snapshotHeader struct {
	applied, epoch uint64
	sessions       map[coterie.NodeID]*session
}

func decodeHeader(header []byte) (snapshotHeader, error) {
	r := wire.NewReader(header)
	f, err := r.Format(snapshotEpochs, "chain snapshot")
	if err != nil {
		return snapshotHeader{}, err
	}
	h := snapshotHeader{applied: r.Uvarint(), sessions: map[coterie.NodeID]*session{}}
	for range r.Count(4) {
		id := coterie.NodeID(r.String())
		s := &session{boot: r.Uvarint(), floor: r.Uvarint()}
		n := r.Count(1)
		s.done = make(map[uint64]bool, n)
		for range n {
			s.done[r.Uvarint()] = true
		}
		if id == "" || h.sessions[id] != nil {
			r.Fail("session of %q", id)
		}
		h.sessions[id] = s
	}
	if f == snapshotEpochs {
		h.epoch = r.Uint64()
	}
	return h, r.Done()
}

// dirty records which objects have updates that this node has not applied (CRAQ, §2.3: an object's latest version is
// dirty until the tail has acknowledged it). It knows objects by a hash of their keys: two that collide are dirty
// together.
type dirty struct {
	key    func(command []byte) []byte // nil: the state is one object
	marks  []mark                      // in the order in which they were made
	newest map[uint64]uint64           // per object, the newest sequence number marked
	all    uint64                      // the newest that is of all objects
	last   uint64                      // the newest of any
}

type mark struct {
	seq, object uint64
	all         bool // the mark stands for all objects
}

func newDirty(key func(command []byte) []byte) dirty {
	return dirty{key: key, newest: map[uint64]uint64{}}
}

// append marks the objects that entries change. It drops earlier marks at first or beyond.
func (d *dirty) append(first uint64, entries []Entry) {
	if first <= d.last {
		d.drop(first)
	}
	d.last = first + uint64(len(entries)) - 1
	if d.key == nil {
		return
	}
	for i := range entries {
		e, seq := &entries[i], first+uint64(i)
		if e.Origin == "" {
			continue // changes nothing
		}
		m := mark{seq: seq, all: true}
		if len(e.Command) > 0 { // an empty one lets time pass, which any object may end by
			key := d.key(e.Command)
			m.object, m.all = xxhash.Sum64(key), key == nil
		}
		d.note(m)
	}
}

// installed marks all objects until the snapshot is restored that holds everything applied up to seq.
func (d *dirty) installed(seq uint64) {
	if seq <= d.last {
		d.drop(seq)
	}
	d.last = seq
	d.note(mark{seq: seq, all: true})
}

func (d *dirty) note(m mark) {
	d.marks = append(d.marks, m)
	if m.all {
		d.all = m.seq
	} else {
		d.newest[m.object] = m.seq
	}
}

// drop takes back the marks from seq on.
func (d *dirty) drop(seq uint64) {
	marks := d.marks
	d.marks, d.all = nil, 0
	clear(d.newest)
	for _, m := range marks {
		if m.seq < seq {
			d.note(m)
		}
	}
}

// applied takes the marks up to seq away.
func (d *dirty) applied(seq uint64) {
	n := 0
	for n < len(d.marks) && d.marks[n].seq <= seq {
		if m := d.marks[n]; !m.all && d.newest[m.object] <= seq {
			delete(d.newest, m.object)
		}
		n++
	}
	d.marks = cut(d.marks, n)
}

// clean reports whether a state that has applied so much has all updates of an object that this node knows of.
func (d *dirty) clean(key []byte, applied uint64) bool {
	if d.key == nil || key == nil {
		return d.last <= applied
	}
	_, marked := d.newest[xxhash.Sum64(key)]
	return !marked && d.all <= applied
}
