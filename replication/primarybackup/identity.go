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

// identity holds the identities of a node's folder and group, and its gate: see package greeting.
//
// The group has an identity, so that two groups whose nodes have the same names do not mix. The primary draws it when all
// nodes of the view have announced a version that knows identities, and appends it as an internal entry. When every backup
// has this entry, the primary stores the identity and names it in its messages, and so does every node that it feeds. So the
// identity outlives any failover. Until then messages and records are such as release 1 reads.
type identity struct {
	folder   greeting.Folder
	gate     *greeting.Gate
	memory   greeting.Memory    // the gate's memory, as last saved
	settings []greeting.Setting // must be equal on all nodes
	upgrade  replica.Upgrade
	rules    replica.Upgrade
	limits   replica.FirstLimits
	source   rand.PCG // draws this node's identities

	outdated bool // this node's disk does not count, see lost.go; durable
	renewed  bool // all were asked a second time whether they know identities
	named    bool // this primary has appended an identity in this term

	drawn   uint64 // the identity that stands in the log, and is not in force yet
	drawnAt uint64 // its index
}

func newIdentity(cfg Config) identity {
	gate := greeting.NewGate(greeting.Config{ID: cfg.ID, Retry: max(10*cfg.Heartbeat, time.Millisecond)})
	return identity{gate: gate, rules: replica.RulesOf(cfg.StateMachine)}
}

// startGate begins an incarnation. It numbers the start so that an older copy of the folder never repeats a number: two logs
// with an entry of one term must be equal up to it.
func (c *Core) startGate() {
	i := &c.identity
	i.source.Seed(c.cfg.Seed^xxhash.Sum64String(string(c.cfg.ID)), uint64(c.now.UnixNano()))
	stored := i.folder.Resume(&i.source)
	if stored {
		c.start = (c.start>>32+1)<<32 | i.source.Uint64()>>32
	} else {
		c.start++
	}
	c.greetMembers()
	c.say()
	i.gate.Restore(i.memory)
}

func (c *Core) say() {
	i := &c.identity
	i.gate.Say(i.folder, i.outdated, i.upgrade.Announce(slices.Clip(i.settings)...)...)
}

func (c *Core) greetMembers() {
	if c.view.Epoch > 0 {
		c.identity.gate.Greet(c.view.members()...)
	}
}

// identify does with each Ready what remains to be done until the group has an identity.
func (c *Core) identify() {
	i := &c.identity
	if i.folder.Group != 0 || c.view.Epoch == 0 || !slices.Contains(c.view.members(), c.cfg.ID) || !i.gate.All(greeting.Version) {
		return
	}
	if i.folder.Disk == 0 {
		if c.start > 1 && !i.renewed { // one of them may have gone back to the old version
			i.renewed = true
			i.gate.Renew()
			return
		}
		i.folder.Start(&i.source)
		c.saveFolder()
		c.say()
	}
	l := c.lead
	switch {
	case l == nil || !l.open || c.emitted < l.floor:
	case i.drawn != 0 && c.safe() >= max(i.drawnAt, l.floor):
		c.name(i.drawn)
	case i.drawn == 0 && !i.named:
		i.named = true
		c.append(Entry{Time: c.clock, Internal: true, Command: wire.AppendUint64(nil, uint64(greeting.Draw(&i.source)))})
	}
}

// upgrade lets the primary find out whether all members run this release. It then appends the entry that starts epochs:
// see replica.Upgrade.
func (c *Core) upgrade() {
	i := &c.identity
	if c.lead == nil || !c.lead.open || i.folder.Group == 0 {
		return
	}
	i.gate.Settle()
	if i.rules.Due(i.gate.Peers) {
		c.out.Emit(replica.Agreed{})
	}
	if i.upgrade.Due(i.gate.Peers) {
		c.append(Entry{Time: c.clock, Internal: true, Command: append(wire.AppendUint64(nil, uint64(i.folder.Group)), 1)})
	}
}

// note appends an entry of a comparison of states. Each release skips an internal entry of such a length.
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

// name stores the identity of the group. No member runs release 1 any more, so the folder gets its identity too.
func (c *Core) name(group uint64) {
	i := &c.identity
	if i.folder.Disk == 0 {
		i.folder.Start(&i.source)
	}
	i.folder.Group = greeting.ID(group)
	c.saveFolder()
	c.say()
	if c.lead != nil {
		c.lead.repeatView()
	}
}

// saveFolder saves the folder and the memory of the gate. Until that memory is settled, release 2 can read the record. Its
// format has no field for an outdated disk, so the list of incarnations ends with 0 in that case.
func (c *Core) saveFolder() {
	i := &c.identity
	folder := i.folder
	if folder.Disk == 0 {
		return
	}
	if i.outdated {
		folder.Incarnations = append(slices.Clone(folder.Incarnations[:min(len(folder.Incarnations), outdatedStarts)]), 0)
	}
	b := folder.Append(wire.AppendString([]byte{formatNamed, byte(kindFolder)}, c.cfg.ID))
	if i.memory.Settled {
		b[0] = formatEpochs
		c.save(i.memory.Append(b))
	} else {
		c.save(i.memory.AppendFolders(b))
	}
}

// outdatedStarts is the number of incarnations that fit into a folder beside the final 0.
const outdatedStarts = 7

func isFolder(record []byte) bool {
	return len(record) > 1 && (record[0] == formatNamed || record[0] == formatEpochs) && kind(record[1]) == kindFolder
}

func (c *Core) replayFolder(record []byte) error {
	r := wire.NewReader(record[2:])
	readMemory := greeting.ReadFolders
	if record[0] == formatEpochs {
		readMemory = greeting.ReadMemory
	}
	id, folder, memory := coterie.NodeID(r.String()), greeting.ReadFolder(&r), readMemory(&r)
	if folder.Disk == 0 {
		r.Fail("a folder without identity")
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("primarybackup: record: %w", err)
	}
	if id != c.cfg.ID {
		return fmt.Errorf("%w: it belongs to %q, and this node is %q", errJournal, id, c.cfg.ID)
	}
	i := &c.identity
	end := slices.Index(folder.Incarnations, 0)
	if i.outdated = end >= 0; i.outdated {
		folder.Incarnations = folder.Incarnations[:end]
	}
	i.folder, i.memory = folder, memory
	return nil
}

var errJournal = errors.New("primarybackup: the journal belongs to another node; give each node its own folder")

// beginWithLimits lets the primary of a new group put its limits before the first command. No caller waits for the ID 0.
func (c *Core) beginWithLimits(stamp int64) {
	if !c.identity.limits.Pending() {
		return
	}
	first := c.log.start == 0 && !slices.ContainsFunc(c.log.entries, func(e Entry) bool { return !e.Internal })
	if command := c.identity.limits.Take(c.identity.gate.Peers); command != nil && first {
		c.append(Entry{Time: stamp, Command: command})
	}
}
