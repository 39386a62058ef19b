package raft

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
)

// Compacted is an event: a snapshot of this node has taken the place of the log through Index.
type Compacted struct {
	Index uint64
}

// Compact puts a snapshot in the place of the log through index (log compaction, §7).
func (c *Core) Compact(now time.Time, index uint64, snapshot consensus.Snapshot) {
	c.enter(now)
	defer c.checkInvariants()
	needless := index < c.base.index || index == c.base.index && !c.cut.damaged
	// A log that release 1 began lacks the first configuration, so a node that joins may know none. A snapshot must name its members.
	if needless || index > c.apply.applied || len(c.membersAt(index).Members) == 0 {
		c.out.Emit(replica.Refused{Name: snapshot.Name})
		c.retire(snapshot.Name)
		return
	}
	c.compact(index, snapshot)
}

// compact makes a snapshot the base, and keeps a tail of the log before it for followers that are a little late.
func (c *Core) compact(index uint64, snapshot consensus.Snapshot) {
	old := c.base.snapshot.Name
	c.base = base{index, c.termAt(index), c.membersAt(index), snapshot, true}
	c.conf.compact(index)
	c.cutLogThrough(c.tailStart(index))
	c.rebased()
	if c.lead != nil {
		// The newest entries get their records first, because Keep counts back from the record of the base.
		c.lead.batches = c.lead.batches[:0]
		c.saveNew()
	}
	c.saveBase()
	c.metrics.Compactions++
	c.out.Emit(Compacted{Index: index})
	c.retire(old)
	c.trace(TraceSnapshot, nil, "")
}

// tailStart returns the index after which the log is kept when a snapshot takes the place of the entries up to another index. It
// keeps a tail for followers that are a little late. A Core without a spool also keeps the entries behind an older snapshot that is on its way to a
// peer, until that peer has caught up. Without them the peer would need one snapshot after the other while the cluster writes.
func (c *Core) tailStart(index uint64) uint64 {
	wanted, tailBytes := index, c.cfg.TrailingBytes
	if !c.spools() {
		wanted, _ = c.need(index)
	}
	if c.cfg.demands && c.idleOrSlow(0) && !c.anyPeerLacks(index) {
		tailBytes = min(tailBytes, c.cfg.MaxLogBytes/slowFraction)
	}
	start, bytes := index, 0
	for start > c.log.start {
		bytes += len(c.log.at(start).Command)
		tail := index-start < uint64(max(c.cfg.TrailingEntries, 0)) && bytes <= tailBytes
		if !tail && (start <= wanted || bytes > c.cfg.MaxLogBytes) {
			break
		}
		start--
	}
	return start
}

// anyPeerLacks reports whether this node leads, and a peer may lack the entry at an index.
func (c *Core) anyPeerLacks(index uint64) bool {
	return c.lead != nil && slices.ContainsFunc(c.lead.peers, func(p *peer) bool { return p.match < index && !p.behind })
}

// membersAt returns the configuration at an index between the base and the commit index.
func (c *Core) membersAt(index uint64) Membership { return c.conf.at(&c.base, index) }

// witnessLog is how many entries a witness keeps: they have no commands, nor a snapshot to put in their place.
const witnessLog = 1024

// compactWitness forgets the log of a node that applies nothing.
func (c *Core) compactWitness() {
	if c.committed-c.base.index >= witnessLog+uint64(max(c.cfg.TrailingEntries, 0)) {
		c.compact(c.committed, consensus.Snapshot{})
	}
}

// retire releases a snapshot, unless the journal names it: at once, or when its transfers have ended.
func (c *Core) retire(name string) {
	if name == "" || name == c.base.snapshot.Name {
		return
	}
	if c.lead != nil && slices.ContainsFunc(c.lead.peers, func(p *peer) bool { return p.sends(name) }) {
		c.lead.retired = append(c.lead.retired, name)
		return
	}
	c.out.Emit(consensus.Superseded{Name: name})
}

// witnessBase returns the base for a witness that lags too far: the last committed entry. A witness has no state, so it
// needs no snapshot. The result is false while the configuration there does not have the node as a witness.
func (c *Core) witnessBase(id coterie.NodeID) (base, bool) {
	term, _ := c.log.term(c.committed)
	b := base{index: c.committed, term: term, members: c.membersAt(c.committed), known: true}
	return b, b.members.isWitness(id)
}
