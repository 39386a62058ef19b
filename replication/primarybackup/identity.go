package primarybackup

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// identity is a node's knowledge of the folders and versions in a view: see package greeting.
//
// A backup whose disk was wiped, or replaced by an older copy, counts again when the primary has sent it the entries
// that it lacks. A primary that has lost writes steps down, and has the group promote the node that has most.
//
// The group has an identity, so that two groups whose nodes have the same names do not mix. The primary draws it when all
// nodes of the view have announced a version that knows identities, and appends it as an internal entry. When every backup
// has this entry, the primary stores the identity and names it in its messages, and so does every node that it feeds. So the
// identity outlives any failover. Until then messages and records are such as release 1 reads.
type identity struct {
	folder  greeting.Folder
	known   map[coterie.NodeID]greeting.Folder // of the others in the view
	peers   *greeting.Peers
	upgrade replica.Upgrade
	source  rand.PCG // of the identities that this node draws

	outdated bool // the others know a newer state of this node's folder
	foreign  bool // a node of another group has greeted under the name of one of this group
	renewed  bool // all were asked a second time whether they know identities
	named    bool // this primary has appended an identity in this term

	drawn   uint64 // the identity that stands in the log, and is not in force yet
	drawnAt uint64 // its index
}

func newIdentity(cfg Config) identity {
	return identity{
		known: map[coterie.NodeID]greeting.Folder{},
		peers: greeting.New(greeting.Config{ID: cfg.ID, Retry: max(10*cfg.Heartbeat, time.Millisecond)}),
	}
}

// introduce begins an incarnation. It numbers the start so that an older copy of the folder never repeats a number: two logs
// with an entry of one term must be equal up to it.
func (c *Core) introduce() {
	i := &c.identity
	i.source.Seed(c.cfg.Seed^xxhash.Sum64String(string(c.cfg.ID)), uint64(c.now.UnixNano()))
	if i.folder.Disk == 0 {
		i.folder = greeting.Passing(&i.source)
		c.start++
	} else {
		i.folder.Start(&i.source)
		c.start = (c.start>>32+1)<<32 | i.source.Uint64()>>32
	}
	c.greetMembers()
	for id, f := range i.known {
		i.peers.Recall(id, f)
	}
	c.say()
}

func (c *Core) say() { c.identity.peers.Say(c.identity.folder, c.identity.upgrade.Announce()...) }

func (c *Core) greetMembers() {
	if c.view.Epoch > 0 {
		c.identity.peers.Greet(c.view.members()...)
	}
}

// onGreeting takes another node's report about itself, and about this node's folder.
func (c *Core) onGreeting(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	i := &c.identity
	r, err := i.peers.Step(from, payload, &c.out)
	if err != nil || r.Peer == "" {
		return err
	}
	if r.News {
		c.out.Emit(r)
	}
	if r.Err != nil {
		i.foreign = true
		return nil
	}
	if r.Learned {
		i.known[from] = r.Greeting.Folder
		c.saveFolder()
	}
	if r.Disk.Lost() && r.News {
		c.lostBy(from)
	}
	switch leads := c.view.Primary == c.cfg.ID; {
	case r.Ours.Lost() && (leads && c.view.isBackup(from) || from == c.view.Primary):
		c.outdate()
	case !r.Ours.Lost() && r.Ours != greeting.UnknownDisk && from == c.view.Primary:
		i.outdated = false
	}
	return nil
}

// lostBy takes the news that a node may have lost entries. The primary counts again which entries that node has. A
// backup leaves this to the primary, unless the node is the primary.
func (c *Core) lostBy(id coterie.NodeID) {
	switch {
	case c.lead != nil:
		if p := c.lead.find(id); p != nil {
			p.match, p.next, p.lost = 0, c.log.last()+1, true
			p.probe()
		}
	case id != c.view.Primary:
		c.adopt(id)
	}
}

// adopt accepts a node's present folder as its folder from now on.
func (c *Core) adopt(id coterie.NodeID) {
	i := &c.identity
	if !i.peers.Disk(id).Lost() {
		return
	}
	i.peers.Adopt(id)
	if g, ok := i.peers.Find(id); ok {
		i.known[id] = g.Folder
		c.saveFolder()
	}
}

// outdate notes that this node lacks entries that it had. A primary steps down.
func (c *Core) outdate() {
	i := &c.identity
	if i.outdated {
		return
	}
	i.outdated = true
	c.out.Emit(Outdated{Epoch: c.view.Epoch})
	if c.lead != nil {
		c.stepDown()
	}
	c.cand, c.deadAt = nil, c.now
}

// identify does with each Ready what remains to be done until the group has an identity.
func (c *Core) identify() {
	i := &c.identity
	if i.folder.Group != 0 || c.view.Epoch == 0 || !slices.Contains(c.view.members(), c.cfg.ID) || !i.peers.All(greeting.Version) {
		return
	}
	if i.folder.Disk == 0 {
		if c.start > 1 && !i.renewed { // one of them may have gone back to the old version
			i.renewed = true
			i.peers.Renew()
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

// startEpochs lets the primary append the entry that starts epochs: see replica.Upgrade.
func (c *Core) startEpochs() {
	i := &c.identity
	if c.lead != nil && c.lead.open && i.folder.Group != 0 && i.upgrade.Due(i.peers, c.cfg.ID, c.view.Backups, c.view.Learners) {
		c.append(Entry{Time: c.clock, Internal: true, Command: append(wire.AppendUint64(nil, uint64(i.folder.Group)), 1)})
	}
}

// startsEpochs reports whether an entry starts epochs. Its command is the identity of the group, and one more byte.
func (e *Entry) startsEpochs() bool { return e.Internal && len(e.Command) == 9 }

// findName looks for the identity in the entries that were committed after an index.
func (c *Core) findName(after uint64, entries []Entry) {
	for i := range entries {
		if e := &entries[i]; e.Internal && len(e.Command) == 8 && c.identity.drawn == 0 {
			r := wire.NewReader(e.Command)
			c.identity.drawn, c.identity.drawnAt = r.Uint64(), after+uint64(i)+1
		}
	}
}

// name stores the identity of the group.
func (c *Core) name(group uint64) {
	i := &c.identity
	if group == 0 || i.folder.Group != 0 || i.folder.Disk == 0 {
		return
	}
	i.folder.Group = greeting.ID(group)
	c.saveFolder()
	c.say()
}

// accepts reports whether a message of another node counts. Messages of another group do not count, and messages of a
// primary that has lost entries do not either.
func (c *Core) accepts(from coterie.NodeID, m *message) bool {
	i := &c.identity
	own := uint64(i.folder.Group)
	switch {
	case from == c.cfg.ID, own == 0:
		return true
	case m.group == 0: // of a node that is about to learn the identity
		g, greeted := i.peers.Find(from)
		if !greeted { // or of a primary that was deposed before, and must hear of that
			return m.kind == kindAppend && m.term.Epoch < c.view.Epoch
		}
		if g.Group != 0 || g.Disk == 0 {
			return false
		}
	case m.group != own:
		return false
	case i.foreign && i.peers.Refusal(from) != nil:
		i.foreign = false
		others := c.view.members()
		i.peers.Greet(slices.DeleteFunc(slices.Clone(others), func(id coterie.NodeID) bool { return id == from })...)
		i.peers.Greet(others...)
		i.peers.Recall(from, i.known[from])
	}
	leads := m.kind == kindAppend || m.kind == kindInstall
	return !leads || from != c.view.Primary || m.term.Epoch > c.view.Epoch || !i.peers.Disk(from).Lost()
}

// encode encodes a message or record of this node, which names the group.
func (c *Core) encode(m *message) []byte {
	m.group = uint64(c.identity.folder.Group)
	return m.encode()
}

// saveFolder saves what must be known after a restart.
func (c *Core) saveFolder() {
	i := &c.identity
	if i.folder.Disk == 0 {
		return
	}
	b := wire.AppendString([]byte{formatNamed, byte(kindFolder)}, c.cfg.ID)
	b = i.folder.Append(b)
	b = wire.AppendUvarint(b, uint64(len(i.known)))
	for _, id := range slices.Sorted(maps.Keys(i.known)) {
		f := i.known[id]
		b = f.Append(wire.AppendString(b, id))
	}
	c.save(b)
}

func isFolder(record []byte) bool {
	return len(record) > 1 && record[0] == formatNamed && kind(record[1]) == kindFolder
}

func (c *Core) replayFolder(record []byte) error {
	r := wire.NewReader(record[2:])
	id, folder, known := coterie.NodeID(r.String()), greeting.ReadFolder(&r), map[coterie.NodeID]greeting.Folder{}
	for range r.Count(18) {
		id := coterie.NodeID(r.String())
		known[id] = greeting.ReadFolder(&r)
	}
	if folder.Disk == 0 {
		r.Fail("a folder without identity")
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("primarybackup: record: %w", err)
	}
	if id != c.cfg.ID {
		return fmt.Errorf("%w: it is that of %q, and this node is %q", errJournal, id, c.cfg.ID)
	}
	c.identity.folder, c.identity.known = folder, known
	return nil
}

var errJournal = errors.New("primarybackup: the journal belongs to another node; give each node its own folder")
