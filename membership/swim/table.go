package swim

import (
	"cmp"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership"
)

// member is the record of a member, this one or another. A cluster of n members has n squared of these records, so that
// they must be small: data that few members need at a time is in ext.
type member struct {
	text     string // id, address and metadata in one string
	since    int64  // the time of the last change of state
	ext      *ext   // nil at rest
	inc      uint32
	life     uint32 // Member.Life: a random number that identifies one start of the process
	metaSize uint32 // the full size of the metadata; if text has less, a fetch is due
	idLen    uint8
	addrLen  uint8
	state    membership.State
	flags    uint8
}

// Flags of a member.
const (
	inOrder       = 1 << iota // in probeOrder.members
	inUnreachable             // in unreachable.members
)

// ext is the extra state of a member while work for it is in progress.
type ext struct {
	suspicion *suspicion
	change    *change // the change that is being disseminated
	fetch     *fetch
	seen      *window // the numbers of the member's broadcasts that have arrived
	metaSum   uint64  // the checksum of metadata that is too large for a record
	accused   bool    // in news.accused
	urgent    bool    // in probeOrder.urgent
}

func (m *member) id() string             { return m.text[:m.idLen] }
func (m *member) nodeID() coterie.NodeID { return coterie.NodeID(m.text[:m.idLen]) }
func (m *member) address() string        { return m.text[m.idLen : int(m.idLen)+int(m.addrLen)] }
func (m *member) meta() string           { return m.text[int(m.idLen)+int(m.addrLen):] }
func (m *member) complete() bool         { return len(m.meta()) == int(m.metaSize) }
func (m *member) up() bool               { return m.state <= membership.Suspect }

// more returns the member's ext, made if need be.
func (m *member) more() *ext {
	if m.ext == nil {
		m.ext = &ext{}
	}
	return m.ext
}

// tidy drops an ext that nothing needs.
func (m *member) tidy() {
	if m.ext != nil && *m.ext == (ext{}) {
		m.ext = nil
	}
}

// over reports whether no work is in progress for a member that is gone: the rest of its state can be dropped.
func (m *member) over() bool {
	return m.flags == 0 && (m.ext == nil || *m.ext == ext{seen: m.ext.seen, metaSum: m.ext.metaSum})
}

// hash is the part of an up member in the hash of a view.
func (m *member) hash() uint64 {
	return mix(xxhash.Sum64String(m.id()) + uint64(m.inc)<<32 + uint64(m.life))
}

// upSet sums up the members that are alive or suspect, this member included. Two views with equal hashes agree on these
// members and their incarnations. Remove a member before its record changes, and add it again afterwards.
type upSet struct {
	count int
	hash  uint64 // the sum of the members' hashes
}

func (s *upSet) add(m *member)    { s.count++; s.hash += m.hash() }
func (s *upSet) remove(m *member) { s.count--; s.hash -= m.hash() }

// newer reports whether a record replaces the known record of a member. The order is total: incarnation before life
// before state. So a view is a join of all records heard, in any order. Within one Life and incarnation nothing leads
// back to alive.
func newer(r *record, m *member) bool {
	return cmp.Or(cmp.Compare(r.inc, m.inc), cmp.Compare(r.life, m.life), cmp.Compare(r.state, m.state)) > 0
}

// same reports whether a record has the member's incarnation and life.
func same(r *record, m *member) bool { return r.inc == m.inc && r.life == m.life }

// lookup finds a member, nil if it is unknown.
func (c *Core) lookup(id []byte) *member {
	return c.table.get(string(id))
}

// insert adds a member in no particular state.
func (c *Core) insert(r *record) *member {
	m := &member{}
	m.fill(r)
	c.table.add(m)
	return m
}

// fill takes over a record's content, all but its state. Metadata that is not in the record but is known stays.
func (m *member) fill(r *record) {
	meta := string(r.meta)
	if !r.inline {
		meta = ""
		switch e := m.more(); {
		case e.metaSum == r.metaSum && m.metaSize == r.metaSize:
			meta = m.meta()
		default:
			e.metaSum, e.fetch = r.metaSum, nil
		}
	} else if len(meta) > inlineMeta { // this member's own metadata
		m.more().metaSum = sumMeta(meta)
	} else if m.ext != nil {
		m.ext.metaSum, m.ext.fetch = 0, nil
	}
	m.inc, m.life, m.metaSize = r.inc, r.life, r.metaSize
	if m.address() != string(r.addr) || m.meta() != meta || m.text == "" {
		m.setText(string(r.id), string(r.addr), meta)
	}
}

func (m *member) setText(id, address, meta string) {
	m.text, m.idLen, m.addrLen = id+address+meta, uint8(len(id)), uint8(len(address))
}

// value makes the Member that the application sees.
func (c *Core) value(m *member) membership.Member[[]byte] {
	v := membership.Member[[]byte]{
		ID: coterie.NodeID(m.id()), Address: m.address(), State: m.state,
		Incarnation: uint64(m.inc), Life: m.life, Since: c.epoch.Add(time.Duration(m.since)),
	}
	if !m.complete() {
		v.Err = membership.ErrPending
	} else if m.metaSize > 0 {
		v.Meta = slices.Clip([]byte(m.meta())) // all watchers share one event
	}
	return v
}

func (c *Core) emit(kind membership.Kind, m *member) {
	c.out.Emit(membership.Event[[]byte]{Kind: kind, Member: c.value(m)})
}

// Members returns all known members, including this one, sorted by ID. The values are safe to keep.
func (c *Core) Members() []membership.Member[[]byte] {
	members := make([]membership.Member[[]byte], 0, c.table.count)
	for m := range c.table.all {
		members = append(members, c.value(m))
	}
	slices.SortFunc(members, func(a, b membership.Member[[]byte]) int { return cmp.Compare(a.ID, b.ID) })
	return members
}

// Member returns the known state of one member, false if it is unknown.
func (c *Core) Member(id coterie.NodeID) (membership.Member[[]byte], bool) {
	m := c.table.get(string(id))
	if m == nil {
		return membership.Member[[]byte]{}, false
	}
	return c.value(m), true
}
