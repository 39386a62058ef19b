package broadcast

import (
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// Every message passes the gate, and the known directories stand for the identity of the group. A peer that comes back with another
// directory, or with an older copy, has forgotten its acknowledgements and the numbers that it has used. It has no way back under its
// name; see generations.go.

var errExpelled = fmt.Errorf("broadcast: %w: the other nodes remember another directory of this node, or a later state of this one. "+
	"Start the node on its latest directory, or replace it: on all nodes, append Config.Peers to Config.FormerPeers, and "+
	"put a new name into Config.Peers", coterie.ErrLostDisk)

var errAmongStrangers = fmt.Errorf("broadcast: %w: all peers belong to another group; check the addresses and the directory of this node",
	coterie.ErrNoQuorum)

// amongStrangers reports whether the node has met only nodes of another group. Its callers probably mean that group.
func (c *Core) amongStrangers() bool {
	return c.witnesses == 0 && c.strangers != 0 && bits.OnesCount64(c.strangers) == len(c.cfg.Peers)-1
}

// amongOldPeers reports whether so many peers are too old that no majority remains. No message would be delivered.
func (c *Core) amongOldPeers() bool {
	return c.cfg.Order != BestEffort && bits.OnesCount64(c.all&^c.tooOld) < c.majority
}

// identity is the state of a node that concerns directories.
type identity struct {
	gate      *greeting.Gate
	directory greeting.Directory // this node's directory
	memory    greeting.Memory    // the gate's memory, as last saved
	witnesses uint64             // the peers that have found no fault with this directory since the start
	opened    uint64             // the witnesses that are new in this batch
	strangers uint64             // the peers that have belonged to another group since the start
	tooOld    uint64             // the peers that are rejected for their release
	expelled  bool               // a peer knows a later directory of this node
	inNode    bool               // a Node runs this Core, and joins fragments for it
}

// startGate begins an incarnation, and sends a handshake to the peers. The first incarnation gives the directory its identity.
func (c *Core) startGate() {
	c.directory.Start(greeting.Salted(c.rng, c.cfg.salt))
	c.saveDirectory()
	c.say()
	c.gate.Restore(c.memory)
}

func (c *Core) say() {
	settings := []greeting.Setting{
		greeting.Equal("the checksum of Config.Order, Config.Peers and Config.FormerPeers", c.group),
		greeting.Least("MaxMessage", c.cfg.MaxMessage), greeting.Least("MaxBytes", c.cfg.MaxBytes),
	}
	if c.inNode {
		settings = append(settings, greeting.AsNode())
	}
	c.gate.Say(c.directory, false, settings...)
}

// leastLimit is the limit of the node that keeps the least.
func (c *Core) leastLimit() int { return int(c.gate.Least("MaxBytes")) / len(c.cfg.Peers) }

// onHandshake takes the handshake of a peer.
func (c *Core) onHandshake(from int, payload []byte) error {
	r, err := c.gate.Step(c.peers[from], payload, 0, &c.out)
	if err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	if r.News {
		c.out.Emit(r)
	}
	c.tooOld &^= 1 << from
	if _, old := errors.AsType[*greeting.TooOldError](c.gate.Refusal(c.peers[from])); old {
		c.tooOld |= 1 << from
	}
	switch {
	case r.Stranger:
		c.strangers |= 1 << from
	case r.Peer == "" || r.Err != nil || !r.Answers:
	case r.Ours.Lost():
		c.expelled = true
	case c.witnesses&(1<<from) == 0:
		c.witnesses, c.opened = c.witnesses|1<<from, c.opened|1<<from
		c.resendTo(from, true)
	}
	return nil
}

// policy takes only the messages of Open peers. A lost disk has no recovery here.
var policy = greeting.Policy[*identity, int]{Ignore: (*identity).isExpelled, Open: (*identity).mutuallyAccepted}

// isExpelled reports whether this node must take no message. Suppose that it has sent message 7, and restarts on a copy that ends
// at 6. It would take the acknowledgements of the old message 7 for a new message with that number.
func (i *identity) isExpelled(coterie.NodeID, int) bool { return i.expelled }

// mutuallyAccepted reports whether this node and the peer at a place have accepted each other's directories. Before the peer's verdict,
// this node cannot know that it is expelled.
func (i *identity) mutuallyAccepted(id coterie.NodeID, place int) bool {
	if !i.gate.Counts(id) {
		return false
	}
	if i.gate.Has(id) && i.witnesses&(1<<place) == 0 {
		i.gate.Ask(id)
		return false
	}
	return true
}

// seal ends a batch. It drops the messages to peers that do not count, sends the handshakes that are due, and saves the directories that
// they have shown.
func (c *Core) seal() coterie.Ready {
	if m, ok := c.gate.Changed(); ok {
		c.memory = m
		c.saveDirectory()
	}
	c.gate.SendHandshakes(c.now, &c.out)
	ready := c.out.Take()
	ready.Send = slices.DeleteFunc(ready.Send, func(e coterie.Envelope) bool {
		return !greeting.Is(e.Payload) && (c.expelled || !c.gate.Counts(e.To))
	})
	return c.gate.Seal(ready)
}

// saveDirectory saves this node's name and directory, then the directories of all places.
func (c *Core) saveDirectory() {
	b := c.directory.Append(wire.AppendString(c.head(kindDirectory, 64*len(c.peers)), c.cfg.ID))
	for _, id := range c.peers {
		known := c.memory.Known(id)
		b = known.Append(b)
	}
	c.save(b)
}

func (c *Core) readDirectories(r *wire.Reader, m *message) {
	m.owner = coterie.NodeID(r.String())
	for range c.width + 1 {
		m.directories = append(m.directories, greeting.ReadDirectory(r))
	}
}

func (c *Core) replayDirectory(m *message) error {
	if m.owner != c.cfg.ID {
		return fmt.Errorf("broadcast: %w", greeting.OtherNode(m.owner, c.cfg.ID))
	}
	c.directory, c.memory = m.directories[0], greeting.Memory{}
	for i, known := range m.directories[1:] {
		c.memory.Add(c.peers[i], known)
	}
	return nil
}

// falseStart returns this node's directory from the record of a start with another Config, if that start has no consequences.
// Such a node has not met all of its peers, and has saved nothing but directories. So a wrong first Config can be corrected.
func (c *Core) falseStart(record []byte) (own greeting.Directory, ok bool) {
	r := wire.NewReader(record)
	if c.replayed || r.Byte() != format || r.Byte() != kindDirectory {
		return own, false
	}
	group := r.Uint32()
	owner := coterie.NodeID(r.String())
	if owner != c.cfg.ID || slices.ContainsFunc(c.generations, func(g generation) bool { return g.sum == group }) {
		return own, false
	}
	own = greeting.ReadDirectory(&r)
	unknown := 0
	for r.Len() > 0 && r.Err() == nil {
		if greeting.ReadDirectory(&r).Disk == 0 {
			unknown++
		}
	}
	return own, r.Done() == nil && unknown > 1 // the node's own place is always unknown
}
