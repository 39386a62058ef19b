package primarybackup

import (
	"errors"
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

// identity holds the identities of a node's directory and group, and its gate: see package greeting.
//
// The group has an identity, so that two groups whose nodes have the same names do not mix. The primary generates it, and appends it
// as an internal entry. When no failover can lose this entry, the primary stores the identity and names it in its messages. Each
// node that it feeds does the same.
type identity struct {
	directory greeting.Directory
	gate      *greeting.Gate
	memory    greeting.Memory    // the gate's memory, as last saved
	settings  []greeting.Setting // must be equal on all nodes
	upgrade   replica.Upgrade
	rules     replica.Upgrade
	limits    replica.FirstLimits
	source    rand.PCG // generates this node's identities

	outdated bool // this node's disk does not count, see lost.go; durable
	named    bool // this primary has appended an identity in this term

	drawn   uint64 // the identity that stands in the log, and is not in force yet
	drawnAt uint64 // its index
}

func newIdentity(cfg Config) identity {
	gate := greeting.NewGate(greeting.Config{ID: cfg.ID, Retry: max(10*cfg.Heartbeat, time.Millisecond)})
	return identity{gate: gate, rules: replica.RulesOf(cfg.StateMachine)}
}

// startGate begins an incarnation. It numbers the start so that an older copy of the directory never repeats a number: two logs
// with an entry of one term must be equal up to it.
func (c *Core) startGate() {
	i := &c.identity
	i.source.Seed(c.cfg.Seed^xxhash.Sum64String(string(c.cfg.ID)), uint64(c.now.UnixNano()))
	if i.directory.Disk != 0 {
		c.start = (c.start>>32+1)<<32 | i.source.Uint64()>>32
	} else {
		c.start++ // a copy from before this start has no identity, and will get another one
	}
	i.directory.Start(&i.source)
	c.handshakeWithMembers()
	c.say()
	i.gate.Restore(i.memory)
}

func (c *Core) say() {
	i := &c.identity
	i.gate.Say(i.directory, i.outdated, i.upgrade.Announce(slices.Clip(i.settings)...)...)
}

func (c *Core) handshakeWithMembers() {
	if c.view.Epoch > 0 {
		c.identity.gate.SetPeers(c.view.members()...)
	}
}

// identify does with each Ready what remains to be done until the group has an identity.
func (c *Core) identify() {
	i, l := &c.identity, c.lead
	switch {
	case i.directory.Group != 0 || l == nil || !l.open || c.emitted < l.floor || !c.hasWitness():
	case i.drawn != 0 && c.nameSurvives():
		c.name(i.drawn)
	case i.drawn == 0 && !i.named:
		i.named = true
		c.append(Entry{Time: c.clock, Internal: true, Command: wire.AppendUint64(nil, uint64(greeting.Draw(&i.source)))})
	}
}

// hasWitness reports whether another member has accepted this node's directory, or the view has no other member.
//
// Suppose that a primary without backups is wiped. With a new identity, it would take its learner for a node of another group.
// It would ignore the learner's verdict, and go on without the acknowledged writes.
func (c *Core) hasWitness() bool {
	gate := c.identity.gate
	return gate.Len() == 0 || slices.ContainsFunc(c.view.members(), gate.Accepted)
}

// nameSurvives reports whether each later primary has the committed entry with the identity. A primary without that entry would
// generate a second identity, and split the group. Only Async promotes a backup that lacks committed entries.
func (c *Core) nameSurvives() bool {
	return c.view.Mode != Async || c.safe() >= max(c.identity.drawnAt, c.lead.floor)
}

// upgrade lets the primary find out whether all members know epochs. It then appends the entry that starts epochs:
// see replica.Upgrade.
func (c *Core) upgrade() {
	i := &c.identity
	if c.lead == nil || !c.lead.open || i.directory.Group == 0 {
		return
	}
	if i.rules.Due(i.gate.Peers) {
		c.out.Emit(replica.Agreed{})
	}
	if i.upgrade.Due(i.gate.Peers) {
		c.append(Entry{Time: c.clock, Internal: true, Command: append(wire.AppendUint64(nil, uint64(i.directory.Group)), 1)})
	}
}

// note appends an entry of a comparison of states. An internal entry of such a length changes no state.
func (c *Core) note(entry []byte) error {
	if c.lead == nil {
		return c.notLeader()
	}
	c.append(Entry{Time: c.clock, Internal: true, Command: entry})
	return nil
}

// startsEpochs reports whether an entry starts epochs. Its command is the identity of the group, and one more byte.
func (e *Entry) startsEpochs() bool { return e.Internal && len(e.Command) == 9 }

// group returns the identity that an entry gives to the group. It is 0 for all other entries.
func (e *Entry) group() uint64 {
	if !e.Internal || len(e.Command) != 8 {
		return 0
	}
	r := wire.NewReader(e.Command)
	return r.Uint64()
}

// findName looks for the identity in the entries that were committed after an index.
func (c *Core) findName(after uint64, entries []Entry) {
	for i := range entries {
		if group := entries[i].group(); group != 0 && c.identity.drawn == 0 {
			c.identity.drawn, c.identity.drawnAt = group, after+uint64(i)+1
		}
	}
}

// name stores the identity of the group.
func (c *Core) name(group uint64) {
	i := &c.identity
	i.directory.Group = greeting.ID(group)
	c.saveDirectory()
	c.say()
	if c.lead != nil {
		c.lead.repeatView()
	}
}

// saveDirectory saves the directory and the memory of the gate. The record has no field for an outdated disk,
// so the list of incarnations ends with 0 in that case.
func (c *Core) saveDirectory() {
	i := &c.identity
	directory := i.directory
	if i.outdated {
		directory.Incarnations = append(slices.Clone(directory.Incarnations[:min(len(directory.Incarnations), outdatedStarts)]), 0)
	}
	c.save(i.memory.Append(directory.Append(wire.AppendString([]byte{formatEpochs, byte(kindDirectory)}, c.cfg.ID))))
}

// outdatedStarts is the number of incarnations that fit into a directory beside the final 0.
const outdatedStarts = 7

func isDirectory(record []byte) bool {
	return len(record) > 1 && (record[0] == formatNamed || record[0] == formatEpochs) && kind(record[1]) == kindDirectory
}

func (c *Core) replayDirectory(record []byte) error {
	r := wire.NewReader(record[2:])
	readMemory := greeting.ReadDirectories // a record in formatNamed has no proofs
	if record[0] == formatEpochs {
		readMemory = greeting.ReadMemory
	}
	id, directory, memory := coterie.NodeID(r.String()), greeting.ReadDirectory(&r), readMemory(&r)
	if directory.Disk == 0 {
		r.Fail("a directory without identity")
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("primarybackup: record: %w", err)
	}
	if id != c.cfg.ID {
		return fmt.Errorf("%w: it belongs to %q, and this node is %q", errJournal, id, c.cfg.ID)
	}
	i := &c.identity
	end := slices.Index(directory.Incarnations, 0)
	if i.outdated = end >= 0; i.outdated {
		directory.Incarnations = directory.Incarnations[:end]
	}
	i.directory, i.memory = directory, memory
	return nil
}

var errJournal = errors.New("primarybackup: the journal belongs to another node; give each node its own directory")

// beginWithLimits lets the primary of a new group put its limits before the first command. No caller waits for the ID 0.
func (c *Core) beginWithLimits(stamp int64) {
	if !c.identity.limits.Pending() {
		return
	}
	first := c.log.start == 0 && !slices.ContainsFunc(c.log.entries, func(e Entry) bool { return !e.Internal })
	if command := c.identity.limits.Take(); command != nil && first {
		c.append(Entry{Time: stamp, Command: command})
	}
}
