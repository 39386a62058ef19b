package leaderless

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/coterie-go/coterie/clock"
)

// item is one key that this node holds, as a replica or in place of one.
type item struct {
	link
	key       string
	set       siblings
	actor     uint64        // epoch under which this node writes the key, plus 1; 0 if it has not
	sure      bool          // the set is known to have all events of that epoch
	deletedAt time.Duration // local time when it lost its last value, wherever that was; 0 if it has some
	heldSince time.Duration // local time since when this node has it as it is
	knownAt   time.Duration // local time when the other nodes were found to have its overdue deletion; 0 before
	origins   []origin      // for a stand-in's copy: the stores from which the copy comes
	owned     bool          // this node is its replica
	hints     int           // the number of hints for the key
	changes   uint64        // counts up when the set changes
	unindexed bool          // the Merkle trees lack the latest change
}

// maxSiblingBytes bounds the siblings that a write may leave. A key then fits into one message of any transport, even
// if several replicas took as much before they heard of each other.
const maxSiblingBytes = 4 << 20

// overhead is the approximate memory of a key or a hint beside its bytes.
const overhead = 96

func (it *item) size() int { return overhead + len(it.key) + len(it.set) }

// merge adds what another node knows of a key, and returns the key, nil if there is nothing to hold. The age is the
// time since the deletion, if the key was deleted.
func (c *Core) merge(key string, it *item, set siblings, age time.Duration, origins []origin) *item {
	if it == nil {
		if set == nil || c.tombstones.noteOffer(key, set) {
			return nil
		}
		it = &item{key: key}
	}
	c.addOrigins(it, origins)
	all, more := it.set.joined(set)
	if !more {
		return it
	}
	deleted := time.Duration(0)
	if all.len() == 0 {
		if deleted = c.local(); set.len() == 0 {
			deleted = max(deleted-age, it.deletedAt, 1)
		}
	}
	c.put(it, all, deleted)
	return it
}

// addOrigins records from which stores a stand-in's copy comes.
func (c *Core) addOrigins(it *item, origins []origin) {
	for _, o := range origins {
		if !slices.Contains(it.origins, o) {
			it.origins = append(it.origins, o)
		}
	}
}

// put gives a key another set, which is copied, and saves it. A set without values comes with the time of the deletion.
func (c *Core) put(it *item, set siblings, deletedAt time.Duration) {
	if it.of == nil {
		it.of = it
		it.owned = c.owns(it.key)
		c.items[it.key] = it
	} else {
		c.hints.refund(it)
	}
	if it.owned {
		it.origins = nil
	}
	it.set = set
	it.changes++
	it.heldSince, it.knownAt = c.local(), 0
	if it.deletedAt = deletedAt; deletedAt > 0 {
		c.tombstones.add(it)
	}
	c.hints.charge(it)
	c.queueForTrees(it)
	c.save(&it.link)
}

// forgetItem drops a key, without a record.
func (c *Core) forgetItem(it *item) {
	c.hints.refund(it)
	c.ledger.forget(&it.link)
	c.removeFromTrees(it)
	delete(c.items, it.key)
}

// drop drops a key, with a record. If this node has written the key, it begins a new epoch. Otherwise it would count
// again from 1, or from the memory of other nodes. A version that some node knows could then name another write.
func (c *Core) drop(it *item) {
	c.forgetItem(it)
	c.note(encodeDrop(it.key))
	if it.actor == c.meta.epoch+1 {
		c.newEpoch()
	}
}

func (c *Core) replayItem(from *item, record []byte) {
	it := c.items[from.key]
	if it == nil {
		it = &item{key: from.key, owned: c.owns(from.key)}
		it.of = it
		c.items[it.key] = it
	} else {
		c.hints.refund(it)
	}
	it.set, it.actor, it.deletedAt, it.origins = from.set, from.actor, from.deletedAt, from.origins
	c.hints.charge(it)
	c.latest = max(c.latest, it.deletedAt)
	c.ledger.saved(&it.link, record)
}

// forgetAll empties the node.
func (c *Core) forgetAll() {
	for _, it := range c.items {
		c.ledger.forget(&it.link)
	}
	for _, d := range c.hints.queues {
		for _, h := range d.keys {
			c.ledger.forget(&h.link)
		}
	}
	clear(c.items)
	c.hints.clear()
	c.tombstones.clear()
	c.unindexed = nil
}

// actor appends the name under which this node writes the versions of an epoch. A zero byte is in no node's name.
func (c *Core) actor(b []byte, epoch uint64) []byte {
	b = append(b, c.cfg.ID...)
	if epoch > 0 {
		b = strconv.AppendUint(append(b, 0), epoch, 10)
	}
	return b
}

// event is the version of one write of this node.
type event struct{ epoch, n uint64 }

// mint gives a write a version of this node and saves it. The value replaces the values that the client had seen. With
// Config.Merge, the remaining values are merged into it. It returns nil if there would be too many siblings, or if the
// versions would be too long.
func (c *Core) mint(key string, seen, value []byte) (*item, event) {
	it := c.items[key]
	if it == nil {
		it = &item{key: key}
	}
	list := it.set.parts(&c.parts)
	if seen != nil {
		context, _ := parseParts(nil, seen, true) // it was checked when it came
		known := list.versions()
		list.join(context)
		if n := list.versions(); n > known && n > maxContext {
			return nil, event{}
		}
	}
	switch left := list.len(); {
	case c.cfg.Merge != nil:
		value = c.mergeAll(key, list, value)
	case left >= c.cfg.MaxSiblings || left > 0 && len(it.set)+len(value) > maxSiblingBytes:
		return nil, event{}
	}
	if !it.sure && !c.caughtUp(it) || it.actor == 0 {
		it.actor = c.meta.epoch + 1
	}
	it.sure = true
	c.name = c.actor(c.name[:0], it.actor-1)
	p := list.of(c.name)
	for p.n >= clock.MaxTime-1 { // a client can make up a context that has seen more writes than there are numbers
		c.newEpoch()
		it.actor = c.meta.epoch + 1
		c.name = c.actor(nil, c.meta.epoch)
		p = list.of(c.name)
	}
	p.n++
	p.added = append([]byte{}, value...) // never nil
	e := event{it.actor - 1, p.n}
	c.scratch = list.appendTo(c.scratch[:0])
	c.put(it, c.scratch, 0)
	if cap(c.scratch) > maxScratch {
		c.scratch = nil
	}
	return it, e
}

// mergeAll takes the values out of a set, and joins them with another.
func (c *Core) mergeAll(key string, list parts, value []byte) []byte {
	list.each(func(other []byte) { value = c.cfg.Merge(key, other, value) })
	for i := range list {
		list[i].drop(list[i].n)
	}
	return value
}

// maxScratch is how many bytes of memory a key may leave behind for the next ones.
const maxScratch = 64 << 10

// values returns copies of a set's values for a client: equal siblings once, or all joined by Config.Merge.
func (c *Core) values(key string, set siblings) (list [][]byte) {
	var room few
	set.parts(&room).each(func(value []byte) {
		switch {
		case c.cfg.Merge != nil && len(list) == 1:
			list[0] = c.cfg.Merge(key, list[0], value)
		case !slices.ContainsFunc(list, func(v []byte) bool { return bytes.Equal(v, value) }):
			list = append(list, value)
		}
	})
	for i := range list {
		list[i] = append([]byte{}, list[i]...)
	}
	return list
}
