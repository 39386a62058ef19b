package primarybackup

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
)

// sharedSettings returns the settings that must be equal on all nodes of a group.
func sharedSettings(cfg Config) (list []greeting.Setting) {
	if cfg.Master != nil {
		list = append(list, greeting.Equal("Config.Group", cfg.Group))
	}
	return append(list, replica.Shared(cfg.StateMachine)...)
}

// policy takes the messages of this group. Of a node that has lost its disk, only the messages of its recovery pass.
var policy = greeting.Policy[*Core, header]{
	Ignore:     (*Core).isForeign,
	Open:       (*Core).sharesGroup,
	Recovering: (*Core).servesRecovery,
}

// header is the part of a message that the policy reads.
type header struct {
	kind     kind
	group    uint64
	epoch    uint64
	hasView  bool
	sameView bool // the message has this node's view
}

func (c *Core) headerOf(m *message) header {
	hasView := m.view.Epoch != 0
	return header{kind: m.kind, group: m.group, epoch: m.term.Epoch, hasView: hasView, sameView: hasView && m.view.equal(&c.view)}
}

// isForeign reports whether a message names another group. Suppose that two groups have nodes of the same names, and one address
// is wrong. The primary of one group would overwrite the log of the other group's backup.
func (c *Core) isForeign(_ coterie.NodeID, m header) bool {
	own := uint64(c.identity.directory.Group)
	return own != 0 && m.group != 0 && m.group != own
}

// sharesGroup reports whether a message is of this node's group, although one side may not know the identity yet.
func (c *Core) sharesGroup(from coterie.NodeID, m header) bool {
	switch own := uint64(c.identity.directory.Group); {
	case m.group == own:
		return true
	case own != 0:
		return c.belongs(from, m)
	}
	return c.joins(from, m) || c.needsNewcomer(from, m)
}

// needsNewcomer selects the messages that a node without an identity takes, although they do not let it join the group.
//
// Suppose that a and b have given the group its identity, a fails, and c starts for the first time. No primary feeds c, but in
// SemiSync b needs the seal of c. A restarted primary may need its response too. The sender must have accepted this node's directory.
func (c *Core) needsNewcomer(from coterie.NodeID, m header) bool {
	isFailover := m.kind == kindSeal || m.kind == kindSealed || m.kind == kindAsk
	return isFailover && c.identity.gate.Accepted(from) && c.rival(greeting.ID(m.group)) == ""
}

// servesRecovery selects the messages that pass from a node with a lost disk. Suppose that the primary restarts on an older copy.
// If its Append passed, it could replace entries that the group has committed since.
func (c *Core) servesRecovery(_ coterie.NodeID, m header) bool {
	switch m.kind {
	case kindAck, kindInstalled: // they count for nothing before the proof
		return true
	case kindRejected, kindForgot: // they can only stop a primary
		return m.group == uint64(c.identity.directory.Group)
	default:
		return false
	}
}

// belongs reports whether a node with an identity takes a message that names no group. It does so from a member that is about
// to learn the identity, and from a primary that was deposed before and must hear of that.
func (c *Core) belongs(from coterie.NodeID, m header) bool {
	return from == c.cfg.ID || c.metNameless(from) || m.kind == kindAck || m.kind == kindInstalled ||
		m.kind == kindAppend && m.epoch < c.view.Epoch
}

// joins reports whether a node without an identity takes a message that names a group. The node then takes that identity.
//
// An initial member of the group knows the sender's directory, or has the identity in its log. An empty node has neither, and a wrong address
// may lead it to another group. So it follows only a primary whose view is the view of its own master, and only while no two
// members name different groups.
func (c *Core) joins(from coterie.NodeID, m header) bool {
	i := &c.identity
	switch {
	case i.directory.Group != 0 || m.group == 0:
		return false
	case c.isInitialMember(from, m):
		return true
	case c.rival(greeting.ID(m.group)) != "":
		return false
	case m.kind == kindRejected:
		return c.lead != nil && c.metNameless(from) // deposed before the group got its identity
	case m.kind != kindAppend:
		return false
	}
	return m.sameView || (m.hasView && c.cfg.Manual)
}

// isInitialMember reports whether this node's disk was in the sender's group before that group had an identity.
func (c *Core) isInitialMember(from coterie.NodeID, m header) bool {
	return c.identity.gate.Disk(from) == greeting.SameDisk || slices.ContainsFunc(c.log.entries, func(e Entry) bool { return e.group() == m.group })
}

// metNameless reports whether the newest handshake of a member names no group.
func (c *Core) metNameless(id coterie.NodeID) bool {
	g, hasHandshake := c.identity.gate.Find(id)
	return hasHandshake && g.Group == 0
}

// rival returns a member that has sent a handshake with the identity of another group than the given one, or "".
func (c *Core) rival(group greeting.ID) coterie.NodeID {
	for _, id := range c.view.members() {
		if g, _ := c.identity.gate.Find(id); group != 0 && g.Group != 0 && g.Group != group {
			return id
		}
	}
	return ""
}

// onHandshake takes another node's report about itself, and about this node's directory.
func (c *Core) onHandshake(from coterie.NodeID, payload []byte) error {
	i := &c.identity
	r, err := i.gate.Step(from, payload, c.committed, &c.out)
	if err != nil || r.Peer == "" {
		return err
	}
	if _, member := i.gate.Find(from); member && r.Err == nil {
		c.heed(r)
		if r.News {
			c.reconsider()
		}
	}
	if !r.News {
		return nil
	}
	if rival := c.rival(r.Greeting.Group); rival != "" && i.directory.Group == 0 && r.Err == nil {
		g, _ := i.gate.Find(rival)
		r.Err = &greeting.MismatchError{
			What: "group", Self: rival, Peer: from, Ours: g.Group.String(), Theirs: r.Greeting.Group.String(),
			Remedy: "this node joins neither group until its addresses lead to one group only",
		}
	}
	if c.lead != nil && i.directory.Group == 0 && r.Greeting.Group != 0 && r.Disk == greeting.FirstDisk && r.Err == nil {
		r.Err = &greeting.MismatchError{
			What: "group", Self: c.cfg.ID, Peer: from, Ours: i.directory.Group.String(), Theirs: r.Greeting.Group.String(),
			Remedy: "if the group has replaced this primary, install its current view on this node; otherwise correct the address",
		}
	}
	c.out.Emit(r)
	return nil
}

// repeatHandshake asks for new handshakes while the last ones keep this node or a member out. A member sends a handshake only after a change, so
// the handshake of a stranger under its name would stay forever.
func (c *Core) repeatHandshake() {
	i := &c.identity
	if i.outdated || slices.ContainsFunc(c.view.members(), func(id coterie.NodeID) bool {
		g, _ := i.gate.Find(id)
		return c.lost(id) || i.directory.Group == 0 && g.Group != 0
	}) {
		i.gate.Renew()
	}
}

// flushGate sends the handshakes that are due, and saves the directories that they have shown.
func (c *Core) flushGate() {
	i := &c.identity
	m, changed := i.gate.Flush(c.now, &c.out)
	if changed {
		i.memory = m
		c.saveDirectory()
	}
}

// encode encodes a message of this node inside its envelope. The message names the group.
func (c *Core) encode(m *message) []byte {
	m.group = uint64(c.identity.directory.Group)
	return m.append(c.identity.gate.Envelope(make([]byte, 0, greeting.EnvelopeBytes+m.size())))
}

// record is encode without the envelope.
func (c *Core) record(m *message) []byte { return c.encode(m)[greeting.EnvelopeBytes:] }
