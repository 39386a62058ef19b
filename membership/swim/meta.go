package swim

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/membership"
)

// fetch is metadata that is being received, in parts and in order.
type fetch struct {
	data  []byte
	from  coterie.NodeID // the member that is asked for it
	parts int            // the parts that have arrived since the last request
	at    int64          // when to ask again; never while it waits its turn
}

const (
	fetchesAtOnce = 4
	partsAtOnce   = 8 // the parts in the response to one request
)

// fetches is the queue of the members whose metadata is being fetched, oldest first. Only the first fetchesAtOnce have
// requests in flight, and none of these requests times out before dueAt.
type fetches struct {
	members []*member // each at most once; a finished or cancelled fetch stays until prune
	dueAt   int64
}

// add queues a fetch of the metadata of m, which first asks the member from.
func (fs *fetches) add(m *member, from coterie.NodeID) {
	m.ext.fetch = &fetch{from: from, at: never}
	if !slices.Contains(fs.members, m) { // m is there if its earlier metadata was being fetched
		fs.members = append(fs.members, m)
	}
}

// prune drops the fetches that have ended, and cancels the fetches for members that are down.
func (fs *fetches) prune() {
	fs.members = slices.DeleteFunc(fs.members, func(m *member) bool {
		if m.ext != nil && !m.up() {
			m.ext.fetch = nil
		}
		m.tidy()
		return m.ext == nil || m.ext.fetch == nil
	})
}

// active returns the members whose turn it is. Call prune first.
func (fs *fetches) active() []*member { return fs.members[:min(len(fs.members), fetchesAtOnce)] }

// wantMeta begins to fetch metadata that did not fit its record.
func (c *Core) wantMeta(m *member, from coterie.NodeID) {
	if m.complete() {
		if m.ext != nil {
			m.ext.fetch = nil
		}
		return
	}
	if m.ext.fetch != nil {
		return // the fetch is still valid, because fill cancels a fetch with another checksum
	}
	c.fetches.add(m, from)
	c.startFetches()
}

// startFetches keeps a few fetches in progress.
func (c *Core) startFetches() {
	c.fetches.prune()
	for _, m := range c.fetches.active() {
		if m.ext.fetch.at == never {
			c.request(m)
		}
	}
}

// request asks for the missing part of the metadata.
func (c *Core) request(m *member) {
	f := m.ext.fetch
	f.parts = 0
	f.at = c.now + 2*int64(c.cfg.ProbeTimeout)
	c.fetches.dueAt = min(c.fetches.dueAt, f.at)
	c.begin()
	c.packet = appendMetaGet(c.packet, m.id(), m.ext.metaSum, uint32(len(f.data)))
	c.send(f.from)
}

// refetch repeats the requests without a response. It asks the owner of the metadata and a random member in turn: another
// member may lack the metadata, and the link to the owner may be cut.
func (c *Core) refetch() {
	c.fetches.dueAt = never
	c.startFetches()
	for _, m := range c.fetches.active() {
		f := m.ext.fetch
		if f.at <= c.now {
			f.from = c.nextSource(m)
			c.request(m)
		}
		c.fetches.dueAt = min(c.fetches.dueAt, f.at)
	}
}

// nextSource returns the member to ask for the metadata of m, after the previous source has not answered.
func (c *Core) nextSource(m *member) coterie.NodeID {
	if m.ext.fetch.from == m.nodeID() {
		if other := c.order.pick(c.rand, m); other != nil {
			return other.nodeID()
		}
	}
	return m.nodeID()
}

// serveMeta sends some parts from an offset on.
func (c *Core) serveMeta(from coterie.NodeID, msg *message) {
	m := c.lookup(msg.target)
	if m == nil || !m.complete() || m.ext == nil || m.ext.metaSum != msg.number {
		return
	}
	meta := m.meta()
	size := c.room() - len(m.id()) - 20
	for offset := int(msg.offset); offset < len(meta) && offset < int(msg.offset)+partsAtOnce*size; offset += size {
		c.begin()
		c.packet = appendMetaPart(c.packet, m.id(), m.ext.metaSum, uint32(offset), meta[offset:min(offset+size, len(meta))])
		c.sendWhole(from)
	}
}

// takeMeta takes the next part.
func (c *Core) takeMeta(msg *message) {
	m := c.lookup(msg.target)
	if m == nil || m.ext == nil || m.ext.fetch == nil || m.ext.metaSum != msg.number {
		return
	}
	f := m.ext.fetch
	if int(msg.offset) != len(f.data) || len(f.data)+len(msg.payload) > int(m.metaSize) || len(msg.payload) == 0 {
		return
	}
	f.data = append(f.data, msg.payload...)
	switch f.parts++; {
	case len(f.data) < int(m.metaSize):
		if f.parts == partsAtOnce {
			c.request(m)
		}
		return
	case sumMeta(string(f.data)) != m.ext.metaSum:
		f.data, f.from = nil, m.nodeID()
		c.request(m)
		return
	}
	m.ext.fetch = nil
	m.setText(m.id(), m.address(), string(f.data))
	c.emit(membership.EventUpdate, m)
	c.startFetches()
}

func appendMetaGet(b []byte, id string, sum uint64, offset uint32) []byte {
	b = wire.AppendString(append(b, kindMetaGet), id)
	return wire.AppendUvarint(wire.AppendUint64(b, sum), uint64(offset))
}

func appendMetaPart(b []byte, id string, sum uint64, offset uint32, part string) []byte {
	b = wire.AppendString(append(b, kindMetaPart), id)
	b = wire.AppendUvarint(wire.AppendUint64(b, sum), uint64(offset))
	return wire.AppendString(b, part)
}
