package paxos

import (
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// A cluster has an identity, so that two clusters never mix, even if an address or a config file is wrong. The first leader of
// a new cluster draws it, and it is the first value of the log. A cluster of release 1 gets one as soon as all its members have
// greeted with a version that knows identities. Until then nodes write only records that release 1 reads. Nodes of release 1 pass
// the value over, because it begins like a configuration without members.

// growRemedy is for operators who have written more Voters into their config files to make a cluster grow.
const growRemedy = "make the one cluster grow by a node of the other: start that node with Config.Join and an empty folder, then call " +
	"Reconfigure"

// Settings that only some nodes name.
const (
	voters = "Voters" // the first members, on a node that knows of no chosen value
	unsure = "Unsure" // on a node that takes no part in ballots
)

// folder holds the facts about this node's disk and cluster that the log does not have.
type folder struct {
	greeting.Folder               // its Group is the identity of the cluster
	alpha           uint64        // Config.Alpha of the cluster; 0 until it has an identity
	timeout         time.Duration // Config.ElectionTimeout of the newest incarnation: the node may have promised to wait for so long
	unsure          bool          // the disk may have been wiped or replaced, see disk.go

	memory  greeting.Memory // the folders of the other members
	quorums quorumPrint     // the quorums of the newest members; stored only once memory is settled
}

func (f *folder) append(b []byte) []byte {
	b = wire.AppendUvarint(f.Append(b), f.alpha)
	b = wire.AppendBool(wire.AppendUvarint(b, uint64(f.timeout)), f.unsure)
	if !f.memory.Settled {
		return f.memory.AppendFolders(b)
	}
	return wire.AppendUint64(appendMembers(f.memory.Append(b), f.quorums.members), f.quorums.sum)
}

func readFolder(r *wire.Reader, settled bool) *folder {
	f := &folder{Folder: greeting.ReadFolder(r), alpha: r.Uvarint(), timeout: time.Duration(r.Int64(math.MaxInt64)), unsure: r.Bool()}
	if !settled {
		f.memory = greeting.ReadFolders(r)
		return f
	}
	f.memory = greeting.ReadMemory(r)
	f.quorums = quorumPrint{readMembers(r), r.Uint64()}
	return f
}

// identify begins an incarnation, and greets the members.
func (c *Core) identify() {
	c.timer.former = c.folder.timeout
	c.peers = greeting.NewGate(greeting.Config{ID: c.cfg.ID, Retry: c.cfg.ElectionTimeout, Remedy: growRemedy})
	c.greetMembers()
	if c.folder.Group != 0 || c.folder.Starts > 0 {
		c.folder.Start(&c.rand)
		c.saveFolder()
	} else {
		c.folder.Folder = greeting.Passing(&c.rand)
		c.folder.unsure = c.isNew() && c.promised.IsZero() && c.log.last() == 0 && len(c.memberIDs()) > 1
	}
	if c.folder.unsure && c.isNew() {
		c.founding.due = foundingPatience * c.cfg.ElectionTimeout
	}
	c.introduce()
	c.peers.Restore(c.folder.memory)
	c.reviewGreetings()
	if c.folder.Group != 0 {
		c.out.Emit(consensus.Upgraded{Version: greeting.Version})
	}
}

// isNew reports whether this node knows of no chosen value, and is named by its config as a first voter.
func (c *Core) isNew() bool {
	return c.folder.Group == 0 && c.chosen == 0 && !c.cfg.Join && len(c.confs[0].members) > 0
}

// introduce sends this node's identity and settings to the members.
func (c *Core) introduce() {
	settings := slices.Clone(c.settings.own)
	if c.isNew() {
		var names []string
		for _, m := range c.confs[0].members {
			names = append(names, string(m.ID))
		}
		settings = append(settings, greeting.Equal(voters, strings.Join(names, " ")))
	}
	if c.folder.unsure {
		settings = append(settings, greeting.Least(unsure, 1))
	}
	for _, conf := range c.active() {
		settings = append(settings, conf.print().setting())
	}
	c.peers.Say(c.folder.Folder, false, settings...) // an unsure node stays stale for its peers until it is nominated again
}

// says reports whether a node names a setting.
func (c *Core) says(id coterie.NodeID, setting string) bool {
	g, _ := c.peers.Find(id)
	return slices.ContainsFunc(g.Settings, func(s greeting.Setting) bool { return s.Name == setting })
}

// greetMembers greets the members in force and those that Reconfigure asks. The folders of all others are forgotten, so that a
// node that was removed may come back with another disk.
func (c *Core) greetMembers() {
	ids := c.memberIDs()
	if c.lead != nil && c.lead.change != nil && c.lead.change.probe != nil {
		for _, m := range c.lead.change.probe.conf.members {
			ids = append(ids, m.ID)
		}
	}
	if len(ids) == 0 {
		ids = c.book.contacts
	}
	if c.booted() { // else boot does it
		c.peers.Greet(ids...)
		c.reviewGreetings()
	}
}

// handleGreeting takes the greeting of another node.
func (c *Core) handleGreeting(now time.Time, from coterie.NodeID, payload []byte) error {
	c.enter(now)
	defer c.checkInvariants()
	r, err := c.peers.Step(from, payload, c.chosen, &c.out)
	if err != nil || r.Peer == "" {
		return err
	}
	c.disk.note(r, c.isNew())
	if r.News || r.Foreign || (r.Answers && c.cfg.driven) {
		c.out.Emit(r)
	}
	c.reviewGreetings()
	if c.folder.Starts == 0 && c.isNew() && c.peers.All(greeting.Version) {
		c.enroll()
	}
	c.judgeDisk()
	c.forgetUnsure()
	return nil
}

// belongs reports whether a message may count:
//   - A new first voter listens to an existing cluster only after that cluster has invited it. Otherwise one wrong address would
//     give it the log and the identity of a foreign cluster.
//   - Any other node without an identity, because it joins or has data of release 1, takes part in any cluster.
//   - A node with an identity takes only answers and questions from a node without one, which is a member that does not know the
//     identity yet.
func (c *Core) belongs(from coterie.NodeID, m *message) bool {
	if from == c.cfg.ID {
		return true
	}
	own := c.folder.Group
	stranger := c.isNew() && c.founding.uninvited(m)
	if !stranger && (own == m.group || own == 0 || m.group == 0 && !m.leads()) {
		return true
	}
	c.metrics.Foreign++
	return false
}

// proposeIdentity proposes an identity for a cluster that has none.
func (c *Core) proposeIdentity() {
	l := c.lead
	switch {
	case c.folder.Group != 0:
		c.peers.Settle()
		if c.settings.rules.Due(c.peers.Peers) {
			c.out.Emit(replica.Agreed{})
		}
	case l.named || l.change != nil || len(c.active()) > 1 || !c.current():
	case l.inherited > 0 && !c.peers.All(greeting.Version): // a member may run release 1
	default:
		l.named = true
		c.enqueue(c.identityValue(greeting.Draw(&c.rand)))
	}
}

// identityValue is 0, for no members | identity | Alpha | the configuration in force.
func (c *Core) identityValue(group greeting.ID) []byte {
	conf := c.active()[0]
	b := wire.AppendUint64(wire.AppendUvarint(nil, 0), uint64(group))
	return appendMembers(wire.AppendUvarint(wire.AppendUvarint(b, uint64(c.cfg.Alpha)), conf.from), conf.members)
}

// adoptIdentity takes up the identity that was chosen for the cluster. The first one counts. The value also names the
// members, for a node whose first Voters differ from the cluster's.
func (c *Core) adoptIdentity(r *wire.Reader) {
	id, alpha, from := greeting.ID(r.Uint64()), r.Uvarint(), readNumber(r)
	members := readMembers(r)
	if r.Done() != nil || id == 0 || len(members) == 0 {
		return
	}
	same := func(a, b Member) bool { return a.ID == b.ID }
	if !slices.EqualFunc(c.confs.newest().members, members, same) {
		conf, err := newConfiguration(from, members, c.cfg.Quorums)
		if err != nil {
			return
		}
		c.confs = configurations{conf}
		c.configured()
	}
	c.setIdentity(id, alpha)
}

// setIdentity notes the identity of the cluster, as the log or a snapshot has it. The first one counts.
func (c *Core) setIdentity(id greeting.ID, alpha uint64) {
	if id == 0 || c.folder.Group != 0 {
		return
	}
	c.folder.Group, c.folder.alpha = id, alpha
	if c.booted() { // else boot does the rest
		c.enroll()
		c.out.Emit(consensus.Upgraded{Version: greeting.Version})
	}
}

// enroll gives the folder an identity of its own.
func (c *Core) enroll() {
	if c.folder.Starts == 0 {
		c.folder.Start(&c.rand)
	}
	c.saveFolder()
	c.introduce()
	c.reviewGreetings()
}

// saveFolder makes the folder's identity durable. Nodes of release 1 cannot read this record.
func (c *Core) saveFolder() {
	if c.folder.Disk == 0 {
		return
	}
	c.folder.timeout, c.folder.quorums = c.cfg.ElectionTimeout, c.confs.newest().print()
	m := message{kind: kindFolder, folder: &c.folder}
	c.records.save(&c.out, m.encode(nil))
}

// replayFolder restores a record of saveFolder.
func (c *Core) replayFolder(f *folder) error {
	if err := errors.Join(f.memory.Check(c.cfg.ID), c.checkAlpha(f.alpha), c.checkQuorums(f.quorums)); err != nil {
		return err
	}
	if c.base.known {
		c.folder = *f
	}
	return nil
}
