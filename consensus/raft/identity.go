package raft

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// A cluster has an identity, so that two clusters never mix, even if an address or a config file is wrong. The first leader of
// a new cluster draws it, and it stands in the configuration that is the cluster's first entry. Every message names it, and
// a follower takes it from its leader. A cluster of release 1 gets an identity by a configuration entry as soon as all its
// members have greeted with a version that knows identities. Until then messages and records have the format that those nodes
// read.

// joinRemedy is for those who have written more Voters into their config files to make a cluster grow.
const joinRemedy = "make the one cluster grow by a node of the other: start that node with Config.Join and an empty folder, then call " +
	"AddLearner and Promote"

// identity says which cluster and which disk a node has. Only folder is stored. Once the folder names a cluster, founder is empty.
type identity struct {
	folder  folder
	legacy  bool           // the log is empty, and the leader does not know formatModern
	caller  coterie.NodeID // the last leader or candidate of a cluster that addressed this node while it had no identity
	founder founder
	parting *parting // nil unless UnsafeRecover has made a new cluster since this node started
}

// restart begins an incarnation with an election time-out, and returns the time-out of the previous incarnation.
func (id *identity) restart(r *rand.PCG, timeout time.Duration) (previous time.Duration) {
	f := &id.folder
	previous, f.timeout = f.timeout, timeout
	if f.Starts > 0 {
		f.Start(r)
	} else {
		f.Folder = greeting.Passing(r)
	}
	if f.lost != 0 { // The folder may be a copy from during a loss that has ended. The leader would ignore that loss as late.
		f.lost = uint64(greeting.Draw(r))
	}
	return previous
}

// enroll gives the disk its identity. Unless the node founds the cluster, the disk begins as lost.
func (id *identity) enroll(r *rand.PCG, founder bool) {
	id.folder.Start(r)
	if !founder {
		id.folder.lost = uint64(greeting.Draw(r))
	}
}

// join makes the node a part of a cluster, and remembers the former cluster.
func (id *identity) join(r *rand.PCG, group uint64) {
	f := &id.folder
	f.former, f.Group = uint64(f.Group), greeting.ID(group)
	id.founder = founder{}
	if f.Starts == 0 { // The disk is of release 1, and its data count.
		f.Start(r)
	}
}

// folder holds the facts about a node's disk and cluster that the log does not have. It stands in the base record.
type folder struct {
	greeting.Folder               // its Group is the identity of the cluster, once that is committed
	former          uint64        // identity that the cluster had before UnsafeRecover; 0 for none
	timeout         time.Duration // the election time-out of the newest start: the node may have promised to wait for so long
	lost            uint64        // not 0 while the copies on this disk do not count, see disk.go

	memory greeting.Memory // the folders of the members; stored only once it is settled
}

func (f *folder) append(b []byte) []byte {
	b = f.Append(b)
	b = wire.AppendUvarint(wire.AppendUvarint(wire.AppendUint64(b, f.former), f.lost), uint64(f.timeout))
	if f.memory.Settled {
		b = f.memory.Append(b)
	}
	return b
}

func readFolder(r *wire.Reader) *folder {
	return &folder{Folder: greeting.ReadFolder(r), former: r.Uint64(), lost: r.Uvarint(), timeout: time.Duration(r.Int64(math.MaxInt64))}
}

// group is the committed identity of this node's cluster, 0 if it has none.
func (c *Core) group() uint64 { return uint64(c.ident.folder.Group) }

// modern reports whether this node writes and sends formatModern: its cluster has an identity, or is about to begin.
func (c *Core) modern() bool {
	return c.conf.Identity != 0 || c.group() != 0 || c.ident.folder.lost != 0 || c.log.last() == 0 && !c.ident.legacy
}

// stamp gives a message or record the format and identity that this node uses now. A leader or candidate names the identity in
// its log, because it may not know yet that the entry is committed. Other nodes must not: their log may be about to be cut.
func (c *Core) stamp(m *message) {
	if !c.modern() {
		return
	}
	m.modern, m.group = true, c.group()
	if m.group == 0 && m.kind.leads() {
		m.group = c.conf.Identity
	}
}

// leads reports whether only a leader or a candidate sends this kind.
func (k kind) leads() bool {
	switch k {
	case kindAppend, kindVote, kindSnapshot, kindTimeoutNow, kindIntroduce, kindClaim, kindWhole:
		return true
	default:
		return false
	}
}

// belongs reports whether a message comes from this node's cluster. From a node without an identity this node takes only
// answers and questions.
func (c *Core) belongs(from coterie.NodeID, m *message) bool {
	switch own := c.group(); {
	case from == c.cfg.ID, own != 0 && own == m.group:
		return true
	case own == 0 && c.invited(m):
		return true
	case own != 0 && m.group == 0 && (!m.kind.leads() || m.kind == kindVote && m.pre):
		return true
	}
	c.metrics.Foreign++
	return false
}

// invited reports whether a node without an identity takes a message. The node is new, or has data of release 1. It follows any
// cluster that lists it, but it believes nothing else that another cluster says.
func (c *Core) invited(m *message) bool {
	switch {
	case m.kind == kindIntroduce:
		return m.members.has(c.cfg.ID) || c.log.last() > 0 && m.group == c.conf.Identity
	case m.kind.leads():
		return true
	}
	return m.group == 0 || m.group == c.conf.Identity
}

// noteCaller notes the leader or candidate of a node without an identity. A node with an empty log uses the format of that node.
func (c *Core) noteCaller(from coterie.NodeID, m *message) {
	if c.group() == 0 && m.group != 0 && m.kind.leads() {
		if c.ident.caller != "" && c.ident.caller != from {
			c.follow.epoch = 0 // the leader of another cluster may have the same term
		}
		c.ident.caller = from
	}
	if c.log.last() == 0 && c.conf.Identity == 0 && from != c.cfg.ID && m.kind.leads() {
		c.ident.legacy = !m.modern
		c.reportVersions()
	}
}

// followIdentity takes the identity of the leader, once the leader has committed its newest configuration. The log alone does
// not tell the identity: a snapshot or an old entry can name the cluster from before a recovery. A node that had data before
// it met this leader waits until its log has the identity too.
func (c *Core) followIdentity(m *message) {
	if c.group() == 0 && m.group != 0 && m.commit >= m.epoch && (c.ident.folder.lost != 0 || c.conf.Identity == m.group) {
		c.takeIdentity(m.group)
	}
	c.followData(m.group)
}

// followData takes the identity of the leader as soon as a new node has committed data with an identity, which may be
// from before a recovery. Waiting for the newest configuration would let another cluster that lists this node continue these data.
func (c *Core) followData(group uint64) {
	if c.group() == 0 && group != 0 && c.ident.folder.lost != 0 && c.committed > 0 && c.membersAt(c.committed).Identity != 0 {
		c.takeIdentity(group)
	}
}

// takeIdentity stores the identity of the cluster. From then on this node refuses other clusters.
func (c *Core) takeIdentity(id uint64) {
	if c.group() == 0 {
		c.out.Emit(consensus.Upgraded{Version: greeting.Version})
	}
	c.ident.join(&c.rand, id)
	c.saveBase()
	c.findSelf()
	c.introduceSelf()
}

// introduceSelf tells the members who this node is.
func (c *Core) introduceSelf() {
	c.peers.Say(c.ident.folder.Folder, c.ident.folder.lost != 0, c.cfg.shared...)
}

// greetMembers greets the members of the newest configuration.
func (c *Core) greetMembers() {
	var few [16]coterie.NodeID
	ids := few[:0]
	for _, members := range [][]Member{c.conf.Members, c.conf.Outgoing} {
		for i := range members {
			ids = append(ids, members[i].ID)
		}
	}
	c.peers.Greet(ids...)
	c.reportVersions()
}

// reportVersions tells the state machine and the driver of the members that run earlier releases.
func (c *Core) reportVersions() {
	c.cfg.rules.Report(c.peers.Without, c.conf.isWitness)
	if c.cfg.driven {
		c.out.Emit(replica.FindOutdated(c.peers.Peers, c.modern()))
	}
}

// handleGreeting takes what another node says of itself.
func (c *Core) handleGreeting(now time.Time, from coterie.NodeID, payload []byte) error {
	c.enter(now)
	defer c.checkInvariants()
	c.traceGreeting(TraceReceive, from)
	r, err := c.peers.Step(from, payload, c.committed, &c.out)
	if err != nil || r.Peer == "" {
		return err
	}
	if r.Renamed && c.log.last() == 0 && c.ident.folder.lost != 0 {
		// This node has its identity from late messages, which a transport kept from before a recovery. It has no data to mix.
		c.takeIdentity(uint64(r.Greeting.Group))
		return nil
	}
	if c.founding() {
		c.greetSettler(from, r.Greeting.Group)
	}
	if r.News {
		c.peers.updateLimits()
		c.reportVersions()
	}
	if r.News || r.Foreign || (r.Answers && c.cfg.driven) {
		c.out.Emit(r)
	}
	c.applyVerdicts(r)
	return nil
}

// knows reports whether a node has announced that it reads formatModern.
func (c *Core) knows(id coterie.NodeID) bool {
	g, _ := c.peers.Find(id)
	return g.Version > 0
}

// assignIdentity gives a cluster of release 1 its identity when every member has announced that it knows identities. It asks all of them
// twice, for one of them may have gone back to the old version.
func (c *Core) assignIdentity() {
	l := c.lead
	if c.group() != 0 {
		c.peers.Settle()
		if c.cfg.rules.DueWithout(c.peers.Peers, c.conf.isWitness) {
			c.out.Emit(replica.Agreed{})
		}
	}
	if c.conf.Identity != 0 || c.busy() || !c.peers.All(greeting.Version) {
		return
	}
	if !l.asked {
		l.asked = true
		c.peers.Renew()
		return
	}
	next := c.conf.clone()
	next.Identity = uint64(greeting.Draw(&c.rand))
	c.appendMembers(next)
}
