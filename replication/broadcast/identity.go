package broadcast

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// Each folder has a random identity. A node stores its own identity, and the identity of each peer at the first
// contact. A peer that comes back with another folder, or with an older copy, has forgotten its acknowledgements and
// the numbers that it has used. Its messages do not count. Nothing is stored before all peers announce a version that
// can read it, so that the group can go back to an older version until then.

var errExpelled = errors.New("broadcast: the other nodes remember an earlier folder of this node, or a later state of this one: " +
	"start the node on its latest folder, or replace it: on all nodes, append Config.Peers to Config.FormerPeers, and " +
	"put a new name into Config.Peers")

// welcome prepares greetings.
func (c *Core) welcome() {
	c.greet = greeting.New(greeting.Config{ID: c.cfg.ID, Peers: c.cfg.Peers})
	c.known = make([]greeting.Folder, len(c.peers))
}

// introduce greets the peers after a start.
func (c *Core) introduce() {
	for i, id := range c.peers {
		c.greet.Recall(id, c.known[i])
	}
	if c.folder.Disk == 0 {
		c.folder = greeting.Passing(c.rng)
	} else {
		c.folder.Start(c.rng)
		c.saveFolder()
	}
	c.say()
	c.enroll()
}

func (c *Core) say() {
	c.greet.Say(c.folder, greeting.Least("MaxMessage", c.cfg.MaxMessage), greeting.Least("MaxBytes", c.cfg.MaxBytes))
}

// leastLimit is the limit of the node that keeps the least.
func (c *Core) leastLimit() int { return int(c.greet.Least("MaxBytes")) / len(c.cfg.Peers) }

// enroll gives the folder its identity as soon as all peers can read it.
func (c *Core) enroll() {
	if c.folder.Disk == 0 && c.greet.All(greeting.Version) {
		c.folder.Start(c.rng)
		c.saveFolder()
		c.say()
	}
}

// onGreeting takes the greeting of a peer.
func (c *Core) onGreeting(from int, payload []byte) error {
	report, err := c.greet.Step(c.peers[from], payload, &c.out)
	if err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	c.barred &^= 1 << from
	if report.Err != nil || c.greet.Disk(c.peers[from]).Lost() {
		c.barred |= 1 << from
	}
	if report.Ours.Lost() {
		c.expelled = true
	}
	if report.Learned {
		c.known[from] = report.Greeting.Folder
		if c.folder.Disk != 0 {
			c.saveFolder()
		}
	}
	if report.News {
		c.out.Emit(report)
	}
	c.enroll()
	return nil
}

// saveFolder saves the identities: this node's name and folder, then the folders of all peers.
func (c *Core) saveFolder() {
	b := wire.AppendString(c.head(kindFolder, 64*len(c.peers)), c.cfg.ID)
	b = c.folder.Append(b)
	for i := range c.known {
		b = c.known[i].Append(b)
	}
	c.save(b)
}

func (c *Core) readFolders(r *wire.Reader, m *message) {
	m.owner = coterie.NodeID(r.String())
	for range c.width + 1 {
		m.folders = append(m.folders, greeting.ReadFolder(r))
	}
}

func (c *Core) replayFolder(m *message) error {
	if m.owner != c.cfg.ID {
		return fmt.Errorf("broadcast: the journal is that of node %q, not of %q: give each node its own", m.owner, c.cfg.ID)
	}
	c.folder = m.folders[0]
	copy(c.known, m.folders[1:])
	return nil
}
