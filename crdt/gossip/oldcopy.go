package gossip

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/wire"
)

// A node that runs on an old copy of its journal has forgotten the version that it reported. Its changes can depend on
// data that the others have collected. Some nodes may still have this data and accept the changes, so the other nodes
// must accept them too. They get the data back from the whole state of a node with the changes.

// stopIfOutdated reports whether a message has stopped the node. A dynamic node makes no changes under its ID.
func (c *Core) stopIfOutdated(from coterie.NodeID, h head) bool {
	if c.cfg.Dynamic {
		return false
	}
	own := changesOf(c.cfg.State, c.cfg.ID)
	if h.known > own {
		c.outdated(Outdated{By: from, Known: h.known, Own: own})
	}
	return h.known > own
}

// outdated stops the node, because a peer knows changes of this node that the node itself lacks. The record keeps it
// stopped after a restart, when new changes could hide the loss.
func (c *Core) outdated(e Outdated) {
	c.failed, c.stopped = ErrOutdated, &e
	c.Save(wire.AppendUvarint(wire.AppendUvarint(wire.AppendString([]byte{recordOutdated}, e.By), e.Known), e.Own))
	c.Emit(e)
}

// recoverer recovers a Node on an empty journal or an older copy, as a gated.Recoverer. A mark counts the changes of one
// node. The peers take no message from the node meanwhile, so its new changes cannot hide the lost ones.
type recoverer struct{ core *Core }

func (m recoverer) Mark(id coterie.NodeID) uint64 { return changesOf(m.core.cfg.State, id) }

// Recover waits for all peers, because any of them may be the only peer with a lost change.
func (m recoverer) Recover(_ time.Time, own uint64, marks map[coterie.NodeID]uint64) bool {
	c := m.core
	for i := range c.peers {
		if id := c.peers[i].id; marks[id] > own && c.failed == nil {
			c.outdated(Outdated{By: id, Known: marks[id], Own: own})
		}
	}
	return c.stopped == nil && len(marks) == len(c.peers)
}

// replayOutdated restores the record of outdated. The first Tick repeats its event.
func (c *Core) replayOutdated(record []byte) error {
	r := wire.NewReader(record)
	c.failed, c.stopped = ErrOutdated, &Outdated{By: coterie.NodeID(r.String()), Known: r.Uvarint(), Own: r.Uvarint()}
	return r.Done()
}

// recoverFrom handles the error of a peer's message. It returns the error, unless the message depends on collected
// data. The argument before is the local version before the message.
func (c *Core) recoverFrom(err error, p *peer, h head, before clock.Vector) error {
	if !before.Covers(c.cfg.State.Version()) { // a part was merged, and no record describes that part
		c.compact()
		c.Emit(Merged{p.id})
	}
	if !errors.Is(err, crdt.ErrBehind) {
		return err
	}
	peerBehind := h.reported && !h.version.Covers(c.frontier)
	if peerBehind && !before.Covers(h.frontier) {
		return fmt.Errorf("both nodes have garbage-collected independently; evict one, and start it under a new id: %w", err)
	}
	c.metrics.Gaps++
	// The state of a peer that lacks collected events is of no use yet. That peer catches up by anti-entropy.
	if !peerBehind && !c.now.Before(p.wanted.Add(c.cfg.AntiEntropy)) {
		p.wanted = c.now
		c.Send(p.id, c.head(p.link, kindWant))
	}
	return nil
}

// takeWant sends the whole state to a peer that cannot merge the changes of this node without it.
func (c *Core) takeWant(p *peer, r *wire.Reader) error {
	if err := r.Done(); err != nil || c.busy(p.id) {
		return err
	}
	b, err := appendEntries(c.head(p.link, kindDiff), c.cfg.State)
	if err != nil {
		return err
	}
	c.dispatch(p.link, b)
	c.metrics.StatesSent++
	return nil
}

// updatePlain tells a text whether its undo must insert copies; see text.Text.Plain. It must until the state has
// caught up with each peer, because the state may come from an old copy.
func (c *Core) updatePlain() {
	s, ok := c.cfg.State.(interface{ Plain(plain bool) })
	if !ok {
		return
	}
	plain := slices.ContainsFunc(c.peers, func(p peer) bool { return !p.matched })
	if plain != c.plain {
		c.plain = plain
		s.Plain(plain)
	}
}
