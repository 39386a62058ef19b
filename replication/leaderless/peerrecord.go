package leaderless

import (
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// This file keeps in the journal what the rules of deletion must know after a restart: the placement of each member, and
// the time of this node's latest rebuild.
//
// Both are stored like a placement, as the key of a recordHintEnded without a target.
// An outdated record only delays the drop of tombstones, or names another incarnation.

// That key begins with nodeMark, a format byte and the name of a node. A number and a local time follow.
const (
	nodeMark   = "\x00node\x00"
	nodeFormat = 1
)

// rebuild is the beginning of an incarnation of this node.
type rebuild struct {
	link
	incarnation uint64        // 0 if the node has not noted any rebuild
	at          time.Duration // local time
}

func encodeNode(id coterie.NodeID, number uint64, at time.Duration) []byte {
	b := wire.AppendString([]byte{nodeFormat}, id)
	b = wire.AppendUvarint(wire.AppendUint64(b, number), uint64(at))
	return encodeHint(recordHintEnded, &hint{key: nodeMark + string(b)})
}

// replayNode takes back a record of encodeNode. The number is a member's placement, or this node's own incarnation.
func (c *Core) replayNode(key string, record []byte) error {
	r := wire.NewReader([]byte(key[len(nodeMark):]))
	if _, err := r.Format(nodeFormat, "leaderless", "record of a node"); err != nil {
		return err
	}
	id, number, at := readNode(&r), r.Uint64(), readSpan(&r)
	if err := r.Done(); err != nil {
		return fmt.Errorf("leaderless: record of a node: %w", err)
	}
	c.latest = max(c.latest, at)
	if id == c.cfg.ID {
		c.rebuild.incarnation, c.rebuild.at = number, at
		c.ledger.saved(&c.rebuild.link, record)
		return nil
	}
	p := c.peer(id)
	p.ring, p.placedAt = number, at
	c.ledger.saved(&p.record, record)
	return nil
}

// notePlacement takes the hash of a peer's placement from its batch. The first hash needs no record if it is this node's own.
func (c *Core) notePlacement(p *peer, ring uint64) {
	changed := p.ring != 0
	p.ring = ring
	if changed {
		p.placedAt = c.local()
	}
	if p.member && (changed || ring != c.meta.ring) {
		c.save(&p.record)
	}
}

// saveMembers stores the placement of each member, just before this node changes its own placement. A member that was
// never heard is assumed to have this node's previous placement. So a node that joins waits for an absent member too.
func (c *Core) saveMembers() {
	if c.meta.ring == 0 { // the first start
		return
	}
	for _, p := range c.members {
		if p.ring == 0 {
			p.ring = c.meta.ring
		}
		c.save(&p.record)
	}
}
