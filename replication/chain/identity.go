package chain

import (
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

// identity is a node's knowledge of the folders, versions and settings in a view: see package greeting.
//
// A node that starts takes no part in the chain at first. Every other node of the chain must first compare its folder
// with its earlier one. So a node whose disk was wiped, or replaced by an older copy, does no harm. It waits to be left
// out of the chain and let in again, as if it were down.
//
// The chain has an identity too, so that two chains whose nodes have the same names do not mix. The head draws it when all
// nodes of the view have announced a version that knows identities. It stands in an entry of the chain's own. Every node
// that knows this entry to be committed, or is fed by such a node, stores the identity and names it in its messages. Until then messages and records
// are such as release 1 reads.
type identity struct {
	folder  greeting.Folder
	known   map[coterie.NodeID]greeting.Folder // of the others in the view
	peers   *greeting.Peers
	upgrade replica.Upgrade
	source  rand.PCG // of the identities that this node draws

	outside  bool                         // the view lacks this node
	checked  bool                         // the others have nothing against this node's folder: it takes part
	outdated bool                         // they know a newer state of it
	fits     map[coterie.NodeID]bool      // nodes that have compared this folder and found no loss
	mute     map[coterie.NodeID]time.Time // since when a node speaks that has not greeted
	foreign  bool                         // a node of another chain has greeted under the name of one of this chain
	renewed  bool                         // all were asked a second time whether they know identities
	named    bool                         // this head has proposed an identity in this view

	maxCommand int           // the least Config.MaxCommandBytes of all nodes
	lease      time.Duration // the least Config.Lease
}

// mutePatience is how long a node may speak without a greeting until it is taken for one of release 1.
const mutePatience = 2 * time.Second

func newIdentity(cfg Config) identity {
	return identity{
		known: map[coterie.NodeID]greeting.Folder{}, peers: greeting.New(greeting.Config{ID: cfg.ID, Retry: cfg.Lease}),
		fits: map[coterie.NodeID]bool{}, mute: map[coterie.NodeID]time.Time{}, maxCommand: cfg.MaxCommandBytes, lease: cfg.Lease,
	}
}

// introduce begins an incarnation, with the first Tick.
func (c *Core) introduce() {
	i := &c.identity
	i.source.Seed(c.cfg.Seed^xxhash.Sum64String(string(c.cfg.ID)), uint64(c.now.UnixNano()))
	for id, f := range i.known {
		i.peers.Recall(id, f)
	}
	if i.folder.Disk != 0 {
		i.folder.Start(&i.source)
		c.saveFolder()
	} else {
		i.folder = greeting.Passing(&i.source)
	}
	released := c.boot > 1 && i.folder.Disk == 0 // a journal of release 1 has nothing to compare
	i.outside = !c.view.Has(c.cfg.ID)
	i.checked = released || i.outside
	c.say()
}

func (c *Core) say() {
	i := &c.identity
	i.peers.Say(i.folder, i.upgrade.Announce(greeting.Least("MaxCommandBytes", c.cfg.MaxCommandBytes), greeting.Least("Lease", c.cfg.Lease))...)
}

// receiveGreeting takes another node's report about itself, and about this node's folder.
func (c *Core) receiveGreeting(now time.Time, from coterie.NodeID, payload []byte) error {
	c.now = now
	i := &c.identity
	r, err := i.peers.Step(from, payload, &c.out)
	if err != nil || r.Peer == "" {
		return err
	}
	if r.News {
		c.out.Emit(r)
		i.maxCommand, i.lease = int(i.peers.Least("MaxCommandBytes")), time.Duration(i.peers.Least("Lease"))
	}
	switch {
	case r.Err != nil:
		i.foreign = true
		return nil
	case !c.view.Has(from) && c.view.Epoch > 0 && i.checked:
		c.out.Send(from, c.encode(&message{kind: kindView, view: c.view})) // it was left out, and may not know
		return nil
	}
	delete(i.mute, from)
	if r.Learned {
		if old := i.known[from].Incarnations; len(old) > 0 && old[0] != r.Greeting.Incarnations[0] {
			c.restarted(from)
		}
		i.known[from] = r.Greeting.Folder
		c.saveFolder()
	}
	switch {
	case r.Ours == greeting.UnknownDisk:
	case !r.Ours.Lost():
		i.fits[from] = true
	case !i.checked && !i.outdated:
		c.outdate()
	}
	return nil
}

// outdate makes the node wait until it is left out of the chain.
func (c *Core) outdate() {
	c.identity.outdated = true
	c.out.Emit(Outdated{Epoch: c.view.Epoch})
	c.requests.reject(c, errOutdated) // nothing of them has left this node
	c.reads.reject(c, errOutdated)
}

var errOutdated = fmt.Errorf("%w: %w", ErrNotMember, ErrOutdated)

// identify does the remaining steps with each Ready, until the chain has an identity and this node takes part.
func (c *Core) identify() {
	i := &c.identity
	if i.checked && i.folder.Group != 0 || !c.begun || !c.view.Has(c.cfg.ID) {
		return
	}
	if i.folder.Disk == 0 && i.peers.All(greeting.Version) {
		if c.boot > 1 && !i.renewed { // one of them may have gone back to the old version
			i.renewed = true
			i.peers.Renew()
			return
		}
		i.folder.Start(&i.source)
		c.saveFolder()
		c.say()
	}
	if !i.checked && !i.outdated && c.fits() {
		c.takePart()
	}
	if i.folder.Disk != 0 && i.folder.Group == 0 && !i.named && c.isHead() && c.settled && c.term.boot > 0 && i.peers.All(greeting.Version) {
		i.named = true
		c.stage(Entry{Command: wire.AppendUint64(c.members(), uint64(greeting.Draw(&i.source)))})
	}
}

// startEpochs lets the head append the entry that starts epochs: see replica.Upgrade.
func (c *Core) startEpochs() {
	i := &c.identity
	if i.folder.Group != 0 && i.checked && c.isHead() && c.term.boot == c.boot && i.upgrade.Due(i.peers, c.cfg.ID, c.view.Chain, c.view.Learners) {
		c.stage(Entry{Command: wire.AppendBool(wire.AppendUint64(c.members(), uint64(i.folder.Group)), true)})
	}
}

// fits reports whether all others of the chain know this node's folder as it is, or cannot know it.
func (c *Core) fits() bool {
	i := &c.identity
	for _, id := range c.view.Chain {
		if id != c.cfg.ID && !i.fits[id] && !c.released(id) {
			return false
		}
	}
	return true
}

// released reports whether a node runs release 1: it speaks, and has not greeted for long.
func (c *Core) released(id coterie.NodeID) bool {
	since, mute := c.identity.mute[id]
	return mute && c.now.Sub(since) >= mutePatience
}

func (c *Core) takePart() {
	c.identity.checked = true
	c.beatAt = c.now
	c.lead()
}

// accepts reports whether a message of another node counts: one of another chain does not. Before this node takes part, it
// only learns of newer views.
func (c *Core) accepts(from coterie.NodeID, m *message) bool {
	i := &c.identity
	own := uint64(i.folder.Group)
	switch {
	case from == c.cfg.ID:
		return true
	case own != 0 && m.group == 0:
		if g, greeted := i.peers.Find(from); !greeted || g.Group != 0 { // else it is about to learn the identity
			return false
		}
	case own != 0 && m.group != own:
		return false
	case i.foreign && i.peers.Refusal(from) != nil:
		c.greetAgain(from)
	}
	if i.checked && (c.recovery.done || !c.isHead()) {
		return true
	}
	if _, greeted := i.peers.Find(from); !greeted && i.mute[from].IsZero() {
		i.mute[from] = c.now
	}
	if i.checked {
		return true
	}
	if m.term.epoch > c.view.Epoch {
		c.current(from, m.term.epoch)
	}
	return m.kind == kindView
}

// greetAgain asks a node who it is: a node of another chain had greeted under its name.
func (c *Core) greetAgain(id coterie.NodeID) {
	i := &c.identity
	i.foreign = false
	others := c.others()
	i.peers.Greet(slices.DeleteFunc(slices.Clone(others), func(other coterie.NodeID) bool { return other == id })...)
	i.peers.Greet(others...)
	i.peers.Recall(id, i.known[id])
}

// regroup follows a change of the view. A node that the view lacks is forgotten: it may come back with any folder.
func (c *Core) regroup(skipped bool) {
	i := &c.identity
	if skipped { // by a view that may have lacked any of them
		i.peers.Greet()
	}
	i.peers.Greet(c.others()...)
	i.named, i.renewed = false, false
	i.upgrade.NewTerm()
	if !c.begun {
		return
	}
	maps.DeleteFunc(i.known, func(id coterie.NodeID, _ greeting.Folder) bool { return skipped || !c.view.Has(id) })
	left := !c.view.Has(c.cfg.ID)
	switch {
	case left:
		i.checked = true
	case i.outside: // or so it seems: the node may have forgotten that it was in the chain
		i.checked, i.fits = false, map[coterie.NodeID]bool{}
		c.say()
	}
	i.outside = left
	switch {
	case i.outdated && left:
		i.outdated = false
		i.folder = greeting.Folder{Group: i.folder.Group}
		i.folder.Start(&i.source)
		c.say()
	case i.outdated:
		c.out.Emit(Outdated{Epoch: c.view.Epoch}) // as before
	}
	c.saveFolder()
}

// members lists the nodes of the view, as the chain's own entries do.
func (c *Core) members() []byte {
	return appendNodes(nil, slices.Concat(c.view.Chain, c.view.Learners))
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
		if entries[i].Origin == "" && c.identity.folder.Group == 0 {
			if own, err := readOwn(entries[i].Command); err == nil {
				c.name(own.group)
			}
		}
	}
}

// name stores the identity of the chain.
func (c *Core) name(group greeting.ID) {
	i := &c.identity
	if group == 0 || i.folder.Group != 0 || i.folder.Disk == 0 {
		return
	}
	i.folder.Group = group
	c.saveFolder()
	c.say()
}

// saveFolder saves what must be known after a restart.
func (c *Core) saveFolder() {
	i := &c.identity
	if i.folder.Disk == 0 {
		return
	}
	b := i.folder.Append([]byte{formatNamed, byte(kindFolder)})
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
	folder, known := greeting.ReadFolder(&r), map[coterie.NodeID]greeting.Folder{}
	for range r.Count(18) {
		id := coterie.NodeID(r.String())
		known[id] = greeting.ReadFolder(&r)
	}
	if folder.Disk == 0 {
		r.Fail("a folder without identity")
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("chain: record: %w", err)
	}
	c.identity.folder, c.identity.known = folder, known
	return nil
}

// encode encodes a message or record of this node, which names the chain.
func (c *Core) encode(m *message) []byte {
	m.group = uint64(c.identity.folder.Group)
	return m.encode()
}
