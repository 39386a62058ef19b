package chain

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// identity is a node's directory, its gate, and its standing with the others: see package greeting, and gate.go.
//
// The chain has an identity too, so that two chains whose nodes have the same names do not mix. The head generates it, and
// appends it in an entry of the chain's own. Every node that knows this entry to be committed, or is fed by such a node, stores
// the identity and names it in its messages.
type identity struct {
	directory greeting.Directory
	gate      *greeting.Gate
	memory    greeting.Memory    // the gate's memory, as the journal has it
	settings  []greeting.Setting // that the nodes compare
	upgrade   replica.Upgrade
	rules     replica.Upgrade
	limits    replica.FirstLimits
	source    rand.PCG   // generates this node's identities
	replayed  func(View) // tells a Node each view in the journal, before its Start returns; may be nil

	outside   bool                    // the view lacks this node
	guided    bool                    // the master answers, so an empty node needs no view from a peer
	checked   bool                    // the others have nothing against this node's directory: it takes part
	confirmed bool                    // the node was not alone in the chain when it was checked
	outdated  bool                    // the others know a newer state of this node's directory
	unknown   bool                    // a peer has answered without a verdict, so it may have left this node out
	fits      map[coterie.NodeID]bool // nodes that have compared this directory and found no loss
	unproved  bool                    // the replayed memory may be from a time in which a new disk got no proof; see regroup
	named     bool                    // this head has proposed an identity in this view

	maxCommand int           // the least Config.MaxCommandBytes of all nodes
	lease      time.Duration // the least Config.Lease
}

func newIdentity(cfg Config) identity {
	return identity{
		gate:     greeting.NewGate(greeting.Config{ID: cfg.ID, Retry: cfg.Lease, Lone: true}),
		settings: []greeting.Setting{greeting.Least("MaxCommandBytes", cfg.MaxCommandBytes), greeting.Least("Lease", cfg.Lease)},
		fits:     map[coterie.NodeID]bool{}, maxCommand: cfg.MaxCommandBytes, lease: cfg.Lease,
	}
}

// startGate begins an incarnation, with the first Tick.
func (c *Core) startGate() {
	i := &c.identity
	i.source.Seed(c.cfg.Seed^xxhash.Sum64String(string(c.cfg.ID)), uint64(c.now.UnixNano()))
	i.directory.Start(&i.source)
	c.saveDirectory()
	i.outside = !c.view.Has(c.cfg.ID)
	i.checked = i.outside
	c.say()
	i.gate.Restore(i.memory)
}

func (c *Core) say() {
	i := &c.identity
	i.gate.Say(i.directory, false, i.upgrade.Announce(slices.Clip(i.settings)...)...)
}

// identify does the remaining steps with each Ready, until the chain has an identity and this node takes part.
func (c *Core) identify() {
	i := &c.identity
	if i.checked && i.directory.Group != 0 || !c.begun || !c.view.Has(c.cfg.ID) {
		return
	}
	if !i.checked && !i.outdated && c.fits() {
		c.takePart()
	}
	if i.directory.Group == 0 && !i.named && c.isHead() && c.settlement.done && c.term.boot > 0 && c.mayName() {
		i.named = true
		c.batch.add(Entry{Command: wire.AppendUint64(c.members(), uint64(greeting.Draw(&i.source)))})
	}
}

// mayName reports whether the head may generate the identity of the chain. It waits for no learner that is absent.
func (c *Core) mayName() bool {
	i := &c.identity
	// Suppose that the only node of a chain is wiped. With a new identity, it would take its learner for a node of another chain.
	// It would ignore the learner's verdict, and go on without the acknowledged updates.
	if i.gate.Len() > 0 && len(i.fits) == 0 {
		return false
	}
	// A node of release 7 ignores the identity while its directory has none. As a later head, it would generate a second one.
	return !slices.ContainsFunc(c.others(), func(id coterie.NodeID) bool {
		g, hasHandshake := i.gate.Find(id)
		return hasHandshake && g.Disk == 0
	})
}

// upgrade lets the head start epochs and the rules of the state machine, once all nodes know them: see replica.Upgrade.
func (c *Core) upgrade() {
	i := &c.identity
	if i.directory.Group == 0 || !i.checked || !c.isHead() || c.term.boot != c.boot {
		return
	}
	if i.upgrade.Due(i.gate.Peers) {
		c.batch.add(Entry{Command: wire.AppendBool(wire.AppendUint64(c.members(), uint64(i.directory.Group)), true)})
	}
	if i.rules.Due(i.gate.Peers) {
		c.out.Emit(replica.Agreed{})
	}
}

// limitsOrigin is the origin of the entry with the first limits. No node has proposed it, so nobody waits for its result.
const limitsOrigin = "coterie.limits"

// beginWithLimits lets the head of a new chain put its limits before the first command.
func (c *Core) beginWithLimits() {
	if !c.identity.limits.Pending() || !slices.ContainsFunc(c.batch.entries, isCommand) {
		return
	}
	first := c.hist.base == 0 && !slices.ContainsFunc(c.hist.between(0, c.hist.last()), isCommand)
	command := c.identity.limits.Take()
	if command != nil && first {
		c.batch.insertCommand(Entry{Origin: limitsOrigin, Boot: 1, ID: 1, Floor: 1, Command: command})
	}
}

func isCommand(e Entry) bool { return e.Origin != "" }

// members lists the nodes of the view, as the chain's own entries do.
func (c *Core) members() []byte {
	return appendNodes(nil, slices.Concat(c.view.Chain, c.view.Learners))
}

// note appends an entry of a comparison of states. It is an entry of the chain's own that is no ownEntry, so it changes no state.
func (c *Core) note(entry []byte) error {
	if !c.isHead() || !c.identity.checked || c.term.boot != c.boot {
		return &coterie.NotLeaderError{Leader: c.view.Head()}
	}
	c.batch.add(Entry{Command: entry})
	return nil
}

// ownEntry is the command of an entry of the chain's own.
type ownEntry struct {
	nodes  []coterie.NodeID // the nodes of the view
	group  greeting.ID      // the identity of the chain; may be 0
	epochs bool             // the entry starts epochs
}

func readOwn(command []byte) (e ownEntry, err error) {
	r := wire.NewReader(command)
	e.nodes = readNodes(&r)
	if r.Len() > 0 {
		e.group = greeting.ID(r.Uint64())
	}
	e.epochs = r.Len() > 0 && r.Bool()
	return e, r.Done()
}

// startsEpochs reports whether one of the entries starts epochs.
func startsEpochs(entries []Entry) bool {
	for i := range entries {
		if entries[i].Origin == "" {
			if own, err := readOwn(entries[i].Command); err == nil && own.epochs {
				return true
			}
		}
	}
	return false
}

// learnName looks for the identity in committed entries.
func (c *Core) learnName(entries []Entry) {
	for i := range entries {
		if entries[i].Origin == "" && c.identity.directory.Group == 0 {
			if own, err := readOwn(entries[i].Command); err == nil {
				c.name(own.group)
			}
		}
	}
}

// name stores the identity of the chain.
func (c *Core) name(group greeting.ID) {
	i := &c.identity
	if group == 0 || i.directory.Group != 0 {
		return
	}
	i.directory.Group = group
	c.saveDirectory()
	c.say()
}

// saveDirectory saves this node's directory, and the memory of its gate.
func (c *Core) saveDirectory() {
	i := &c.identity
	c.save(i.memory.Append(i.directory.Append([]byte{formatEpochs, byte(kindDirectory)})))
}

func isDirectory(record []byte) bool {
	return len(record) > 1 && (record[0] == formatNamed || record[0] == formatEpochs) && kind(record[1]) == kindDirectory
}

func (c *Core) replayDirectory(record []byte) error {
	r, read := wire.NewReader(record[2:]), greeting.ReadDirectories
	if record[0] == formatEpochs {
		read = greeting.ReadMemory
	}
	directory, memory := greeting.ReadDirectory(&r), read(&r)
	if directory.Disk == 0 {
		r.Fail("a directory without identity")
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("chain: record: %w", err)
	}
	c.identity.directory, c.identity.memory = directory, memory
	c.identity.unproved = record[0] == formatNamed
	return nil
}

// encode encodes a message or record of this node, which names the chain. It stands in this node's envelope, so that the gate
// need not copy it.
func (c *Core) encode(m *message) []byte {
	m.group = uint64(c.identity.directory.Group)
	return m.append(c.identity.gate.Envelope(make([]byte, 0, greeting.EnvelopeBytes+m.size())))
}
