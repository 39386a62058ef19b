package raft

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// A cluster has an identity, so that two clusters never mix, even if an address or a config file is wrong. The first leader of
// a new cluster generates it, and it stands in the configuration that is the cluster's first entry. Every message names it, and
// a follower takes it from its leader.

// identity says which cluster and which disk a node has. Only directory is stored. A directory that names a cluster is enrolled.
type identity struct {
	state     *state
	directory directory
	legacy    bool           // the log is empty, and the leader runs release 1
	caller    coterie.NodeID // the last leader or candidate of a cluster that addressed this node while it had no identity
	parting   *parting       // nil unless UnsafeRecover has made a new cluster since this node started
}

// directory holds the facts about a node's disk and cluster that the log does not have. It stands in the base record.
type directory struct {
	greeting.Directory               // its Group is the identity of the cluster, once that is committed
	previous           uint64        // identity that the cluster had before UnsafeRecover; 0 for none
	timeout            time.Duration // the longest election timeout for which a promise of the node may still last
	lost               uint64        // not 0 while the copies on this disk do not count, see admission_disk.go

	memory greeting.Memory // the directories of the members; stored only once it is settled
}

// enrolled reports whether the disk has an identity. Until then its records stay readable for release 1.
// From then on they hold the directory. Otherwise a wiped node would forget its loss at a restart, and vote without its entries.
func (f *directory) enrolled() bool { return f.Starts > 0 }

// remember takes the directories of the members for the next base record.
func (f *directory) remember(memory greeting.Memory) { f.memory = memory }

// restore takes the directory of a base record, if the record has one. It rejects the directory of another node.
// See greeting.Memory.Check for the entry that would be lost.
func (f *directory) restore(stored *directory, self coterie.NodeID) error {
	if stored == nil {
		return nil
	}
	if err := stored.memory.Check(self); err != nil {
		return err
	}
	*f = *stored
	return nil
}

func (f *directory) append(b []byte) []byte {
	b = f.Append(b)
	b = wire.AppendUvarint(wire.AppendUvarint(wire.AppendUint64(b, f.previous), f.lost), uint64(f.timeout))
	// Release 2 could not read the memory. Once settled, it must outlast a restart, see safeFromStaleDisk.
	if f.memory.Settled {
		b = f.memory.Append(b)
	}
	return b
}

func readDirectory(r *wire.Reader) *directory {
	return &directory{Directory: greeting.ReadDirectory(r), previous: r.Uint64(), lost: r.Uvarint(), timeout: time.Duration(r.Int64(math.MaxInt64))}
}

// group is the committed identity of this node's cluster, 0 if it has none.
func (id *identity) group() uint64 { return uint64(id.directory.Group) }

// empty reports whether nothing has ever been on this disk, as far as this node can tell.
// Such a disk may have been wiped, see abstains.
func (id *identity) empty() bool {
	return !id.directory.enrolled() && id.state.log.last() == 0 && !id.legacy
}

// restart begins an incarnation, and returns the election timeout of the previous incarnation.
func (id *identity) restart() (previous time.Duration) {
	f := &id.directory
	previous = f.timeout
	f.timeout = max(id.state.cfg.ElectionTimeout, previous) // a second restart must not forget a longer promise, see keepPreviousPromise
	// The count of starts shows an older copy to the peers, see supersededBy. A disk without an identity must not get one here. A wiped
	// disk would skip the mark of prepareForLog, and could elect a leader without an acknowledged entry.
	if f.enrolled() {
		f.Start(&id.state.rand)
	} else {
		f.Directory = greeting.Passing(&id.state.rand)
	}
	if f.lost != 0 { // The directory may be a copy from during a loss that has ended. The leader would ignore that loss as late.
		f.lost = uint64(greeting.Draw(&id.state.rand))
	}
	return previous
}

func (id *identity) endLongerPromise() { id.directory.timeout = id.state.cfg.ElectionTimeout }

// enroll gives the disk its identity. Unless the node bootstraps the cluster, the disk begins as lost. See prepareForLog for the danger.
func (id *identity) enroll(initialMember bool) {
	id.directory.Start(&id.state.rand)
	if !initialMember {
		id.directory.lost = uint64(greeting.Draw(&id.state.rand))
	}
}

// disown gives up the identity of the disk, so that enroll generates another one.
func (id *identity) disown() { id.directory.Disk = 0 }

func (id *identity) endLoss() { id.directory.lost = 0 }

// markParting remembers the end of the log before a recovery.
func (id *identity) markParting() { id.parting = &parting{id.group(), id.state.lastPosition()} }

// join makes the node a part of a cluster, and remembers the previous cluster.
func (id *identity) join(group uint64) {
	f := &id.directory
	f.previous = uint64(f.Group)
	f.Group = greeting.ID(group)
	if !f.enrolled() { // The disk is of release 1, and its data count.
		f.Start(&id.state.rand)
	}
}

// groupFor returns the cluster that a kind of message names. A leader or candidate names the identity in its log, because it may
// not know yet that the entry is committed. Other nodes must not: their log may be about to be cut.
// The next leader could have another identity, see mayJoin.
func (id *identity) groupFor(k kind) uint64 {
	if id.group() == 0 && k.leads() {
		return id.state.conf.Identity
	}
	return id.group()
}

// belongs reports whether a message comes from this node's cluster. part.OfCluster and invited give the reasons.
func (id *identity) belongs(from coterie.NodeID, m *message) bool {
	switch {
	case from == id.state.cfg.ID:
		return true
	case id.group() == 0:
		return id.invited(m)
	}
	directs := m.kind.leads() && !m.isPreVote()
	return part.OfCluster(id.directory.Group, greeting.ID(m.group), directs)
}

// invited reports whether a node without an identity takes a message. The node is new, or has data of release 1. It follows any
// cluster that lists it, but it believes nothing else that another cluster says.
//
// Suppose that a wrong address leads the new node a to another cluster. If a took the response of its leader, it would take itself for
// removed, and dial the members of that cluster.
func (id *identity) invited(m *message) bool {
	switch {
	case m.kind == kindIntroduce:
		ownCluster := id.state.log.last() > 0 && m.group == id.state.conf.Identity
		return ownCluster || m.members.has(id.state.cfg.ID)
	case m.kind.leads():
		return true
	}
	return m.group == 0 || m.group == id.state.conf.Identity
}

// noteCaller notes a leader or candidate, and reports whether it has replaced another caller.
// Only a node without an identity may report that, because the report resets the guard against lost writes in predatesConfig.
func (id *identity) noteCaller(from coterie.NodeID, group uint64) (replaced bool) {
	if id.group() != 0 || group == 0 {
		return false
	}
	replaced = id.caller != "" && id.caller != from
	id.caller = from
	return replaced
}

// mayJoin reports whether a node without an identity takes the identity of its leader now. The log alone does not tell the
// identity: a snapshot or an old entry can name the cluster from before a recovery.
//
// Suppose that b takes the identity that a has generated, but a fails before the commit. The next leader generates another identity,
// and b would reject it forever.
func (id *identity) mayJoin(group uint64, configCommitted bool) bool {
	if id.directory.lost == 0 {
		// The node had data before it met this leader. They may be the data of another cluster, until the log has the identity.
		// If it joined with such data, the replicas would diverge.
		return configCommitted && id.state.conf.Identity == group
	}
	// A new node must not wait once it has committed data. Another cluster that lists it could continue these data, and mix two histories.
	hasData := id.state.committed > 0 && id.state.membersAt(id.state.committed).Identity != 0
	return configCommitted || hasData
}

// renamedBy reports whether a list of members is from a recovery of this cluster that names this node as a voter.
//
// Suppose that c was not surveyed, and has committed entries that the recovery lacks. With the new identity, c would bring a
// second history into the cluster.
func (id *identity) renamedBy(m *message) bool {
	self, listed := m.members.Find(id.state.cfg.ID)
	fromOwnCluster := id.group() != 0 && m.group == id.group()
	newIdentity := m.members.Identity != 0 && m.members.Identity != id.group()
	return fromOwnCluster && newIdentity && listed && self.Role == Voter
}

// A node with an empty directory cannot tell a new cluster from a wiped disk. It therefore asks the other Config.Voters, in
// its handshake and in each pre-vote. While one of them has a cluster, the node neither bootstraps nor votes for a node that
// does. An unreachable voter delays nothing.

// bootstrapWait is the number of election timeouts for which a response delays the bootstrap, if its cluster does not list
// this node. The next pre-vote, which renews the response, comes within two.
const bootstrapWait = 5

// bootstrap decides whether a node with an empty log may create a cluster. It is empty once the node has a cluster. It stores
// nothing: a restart asks again.
type bootstrap struct {
	state *state
	ident *identity

	sightings []sighting // at most one for each node of Config.Voters
	outsider  sighting   // the latest node outside Config.Voters that has called this node for its cluster
	reported  bool       // ClusterExists has been emitted
	until     instant    // with Config.Join: the end of the permission that Found gave
}

// sighting says that a node belongs to an existing cluster.
type sighting struct {
	id    coterie.NodeID
	group uint64
	until instant // this node waits until then; never if the cluster lists this node
}

// permit lets a node with Config.Join create a cluster, for one election timeout.
func (b *bootstrap) permit() error {
	if err := b.state.cfg.initialMembers.validate(); err != nil {
		return fmt.Errorf("raft: Config.Voters and Witnesses: %w", err)
	}
	// Suppose that a cluster has grown from this node, and this node is wiped. With the permission it would create a second cluster.
	if b.state.now < b.outsider.until {
		return fmt.Errorf("raft: not bootstrapping: node %s has a cluster that lists this node", b.outsider.id)
	}
	b.until = b.state.now + b.state.cfg.ElectionTimeout
	return nil
}

// permitted reports whether the permission of Found lasts. See mayCampaign for why it must end.
func (b *bootstrap) permitted() bool { return b.state.now < b.until }

func (b *bootstrap) end() { *b = bootstrap{state: b.state, ident: b.ident} }

// possible reports whether this node could still create a cluster. Such a node must look for an existing cluster, see blocker.
func (b *bootstrap) possible() bool {
	return b.state.log.last() == 0 && b.ident.group() == 0 && len(b.state.conf.Members) > 0
}

// mayCampaign reports false for a node with Config.Join that would create a cluster without permission.
//
// Suppose that a gets the permission and is cut off, and b and c create the cluster. Later c is wiped. With an endless
// permission, a and c could create a second cluster.
func (b *bootstrap) mayCampaign() bool { return !b.state.cfg.join || !b.possible() || b.permitted() }

// syncsFirstEntry reports whether entry 1 begins a cluster that Found has permitted. It must then wait for the leader's sync.
//
// Suppose that the leader crashes, and entry 1 is only on a node that has not voted. That node cannot campaign, and its
// entry forbids another call of Found.
func (b *bootstrap) syncsFirstEntry() bool {
	return b.state.cfg.initialMembers != nil && b.ident.group() == 0
}

// blocker returns a node whose cluster keeps this node from creating one, "" if there is none.
//
// Suppose that a and b start on unmounted volumes, while c has the data. If they elected each other, they would serve an empty
// state in the place of the cluster.
func (b *bootstrap) blocker() coterie.NodeID {
	for _, s := range b.sightings {
		if b.state.now < s.until && b.possible() {
			return s.id
		}
	}
	return ""
}

// listed reports whether a sighted cluster lists this node.
func (b *bootstrap) listed() bool {
	return slices.ContainsFunc(b.sightings, func(s sighting) bool { return s.until == never })
}

// reportBlocker tells the application once why this node creates no cluster.
func (b *bootstrap) reportBlocker() {
	if id := b.blocker(); id != "" && !b.reported {
		b.reported = true
		b.state.out.Emit(ClusterExists{ID: id})
	}
}

// createsCluster reports whether the candidate of a request would be the first leader of a cluster.
//
// Only such a candidate gets the vote of an empty disk without backers. For any other candidate the disk may be wiped, see abstains.
func (m *message) createsCluster() bool { return m.lastIndex == 0 && m.group == 0 }

// concerns reports whether observe may learn from a message. A missed message could allow a second cluster, see blocker.
func (b *bootstrap) concerns(from coterie.NodeID, m *message) bool {
	return b.fromOutsider(from, m) || (m.kind != kindAppend && b.possible())
}

// fromOutsider reports whether a message is the call of a cluster that Config.Voters does not lead to.
//
// Suppose that a cluster has grown from the only voter a, and a is wiped. The caller of Found asks only a, and would create a
// second cluster.
func (b *bootstrap) fromOutsider(from coterie.NodeID, m *message) bool {
	return b.state.cfg.initialMembers != nil && m.group != 0 && m.kind.leads() && !b.state.cfg.initialMembers.has(from)
}

// observe looks for an existing cluster in a message, before the message can be rejected as foreign.
// Each sighting prevents a second cluster: see blocker, fromOutsider and rejectedPreVote.
func (b *bootstrap) observe(from coterie.NodeID, m *message) {
	if b.fromOutsider(from, m) {
		b.outsider = b.sighted(from, m.group)
	}
	switch {
	case !b.possible():
	case m.introducesPeer() && m.members.has(b.state.cfg.ID):
		b.add(sighting{from, m.group, never})
	case m.kind == kindVoteReply && m.rejected:
		if m.group != 0 || b.ident.showsRelease1Data(m) {
			b.add(b.sighted(from, m.group))
		}
	}
}

// observeHandshake looks for an existing cluster in a handshake. The voter may also have lost its cluster.
// See blocker for the second cluster that a sighting prevents.
func (b *bootstrap) observeHandshake(from coterie.NodeID, group uint64) {
	if !b.possible() {
		return
	}
	b.sightings = slices.DeleteFunc(b.sightings, func(s sighting) bool { return s.id == from && s.group != group })
	if group != 0 {
		b.add(b.sighted(from, group))
	}
}

func (b *bootstrap) sighted(id coterie.NodeID, group uint64) sighting {
	return sighting{id, group, b.state.now + bootstrapWait*b.state.cfg.ElectionTimeout}
}

func (b *bootstrap) add(s sighting) {
	if !b.state.conf.has(s.id) {
		return
	}
	i := slices.IndexFunc(b.sightings, func(known sighting) bool { return known.id == s.id })
	if i < 0 {
		b.sightings = append(b.sightings, s)
		return
	}
	// A later rejection must not shorten the endless wait of a listed node, see rejectedPreVote.
	if b.sightings[i].group == s.group {
		s.until = max(s.until, b.sightings[i].until)
	}
	b.sightings[i] = s
}

// rejection implements questions. With a second voter, this node would ignore the calls, and accept writes.
func (a *admission) rejection() error { return a.conflict.Rejection() }

// hasData reports whether the log may hold a user's commands or restored state.
func (l *logState) hasData() bool {
	if l.log.start > 0 || l.base.index > 0 {
		return true
	}
	for i := uint64(1); i <= l.log.last(); i++ {
		if e := l.log.at(i); !e.Internal && l.cfg.setup.IsData(e.Command) {
			return true
		}
	}
	return false
}

// expireConflict ends a conflict whose calls have stopped, and lets the transport forget the callers.
func (a *admission) expireConflict() {
	for _, id := range a.conflict.Expire(a.state.now) {
		a.state.reportDeparture(id)
	}
}
