package broadcast

import (
	"fmt"
	"log/slog"
	"math/bits"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// Order is the guarantee of a broadcast. Each order after Reliable keeps the guarantees of the order before it.
type Order uint8

// The orders, the weakest first.
const (
	BestEffort Order = 1 + iota // to every node, unless the sender crashes
	Reliable                    // to all or none that stay, in any order
	FIFO                        // as Reliable, and each sender's messages in the order of sending
	Causal                      // as FIFO, and each message after the messages that its sender had delivered before
	Total                       // as Causal, and all messages in one order, the same everywhere
)

// String returns the order's name.
func (o Order) String() string {
	switch o {
	case BestEffort:
		return "best effort"
	case Reliable:
		return "reliable"
	case FIFO:
		return "fifo"
	case Causal:
		return "causal"
	case Total:
		return "total"
	}
	return fmt.Sprintf("order(%d)", uint8(o))
}

// Config describes a node. ID, Peers and Order are required, Seed is by NewCore, Transport and Journal are by Start.
type Config struct {
	ID    coterie.NodeID   // this node
	Peers []coterie.NodeID // all nodes, this one among them; the same on each; at most 64
	Order Order            // the guarantee; the same on each node
	Seed  uint64           // seeds the timeouts; use a new seed for each incarnation; Start generates one for 0
	salt  uint64           // see greeting.Salted

	// FormerPeers has the earlier values of Peers, the oldest first; the same on each node. See "Replacing a node" in the package
	// comment. A name that has left must not return, and all lists together have at most 64 names. Default none.
	FormerPeers [][]coterie.NodeID

	// Confirm makes deliveries at least once. A message that was delivered and not confirmed ([Core.Confirm]) is kept,
	// and is delivered again after a restart. By default deliveries are at most once: a message that was delivered to a
	// node just before a crash is not delivered to it again. Confirm is not for BestEffort.
	Confirm bool

	Resend          time.Duration // silence before a message is sent again, plus the time to transfer long ones; default 100 ms
	ElectionTimeout time.Duration // without progress before another node orders; Total only; default 1 s
	MaxMessage      int           // bytes of one message; Transport must carry a little more, and 320 KiB; default 1 MiB
	// MaxBytes bounds the messages that are kept for nodes that do not have them yet, in bytes. Each message counts 128
	// more, and with Causal 8 more for each node. Each sender has an equal share, MaxBytes / len(Peers). Beyond its
	// share a sender's oldest messages are dropped; see [Behind] and [Missed]. Default 64 MiB, or 2 messages of
	// MaxMessage for each node if that is more.
	MaxBytes int

	Transport coterie.Transport // this node's transport; not closed by the Node
	Journal   coterie.Journal   // not closed by the Node
	// Handle receives the events Delivered, Missed and Behind, on the goroutine of the host. It must not block, and must
	// not call the Node, apart from Confirm. Its panic stops the node. nil drops the events.
	Handle func(event any)
	Log    *slog.Logger // default slog.Default from Warn up
}

const (
	maxPeers = 64 // a set of nodes is a word

	// maxResend keeps the longest timeout within a Duration.
	maxResend = 1000 * time.Hour

	overhead = 128     // bytes that a message counts beside its payload
	maxChunk = 1 << 18 // bytes of messages in one payload, unless one message is longer
)

func (c Config) withDefaults() Config {
	if c.Resend == 0 {
		c.Resend = 100 * time.Millisecond
	}
	if c.ElectionTimeout == 0 {
		c.ElectionTimeout = time.Second
	}
	if c.MaxMessage == 0 {
		c.MaxMessage = 1 << 20
	}
	if c.MaxBytes == 0 {
		c.MaxBytes = max(64<<20, c.least())
	}
	return c
}

// least is the smallest MaxBytes: the share of one node must hold its longest message, and a second one behind a gap.
func (c Config) least() int {
	most := c.MaxMessage + overhead
	if c.Order == Causal {
		most += 8 * len(newMembership(c).peers)
	}
	return 2 * len(c.Peers) * most
}

func (c Config) validate() error {
	v := valid.New("broadcast: Config.")
	v.Refuse(c.ID == "", "ID is required")
	v.Require(slices.Contains(c.Peers, c.ID), "Peers lacks %q, this node", c.ID)
	v.Refuse(len(c.Peers) > maxPeers, "Peers has %d nodes, over %d", len(c.Peers), maxPeers)
	if sorted := slices.Sorted(slices.Values(c.Peers)); len(slices.Compact(sorted)) < len(c.Peers) {
		v.Fail("Peers names a node twice")
	}
	v.Refuse(slices.Contains(c.Peers, ""), "Peers has an empty id")
	c.checkFormerPeers(v)
	v.Refuse(c.Order < BestEffort || c.Order > Total, "Order %d is none of BestEffort, Reliable, FIFO, Causal and Total", c.Order)
	v.Refuse(c.Confirm && c.Order == BestEffort, "Confirm is not for BestEffort")
	v.Refuse(c.Resend < 0 || c.Resend > maxResend, "Resend %v is not within 0 and %v", c.Resend, maxResend)
	v.Refuse(c.ElectionTimeout < 0 || c.ElectionTimeout > maxResend,
		"ElectionTimeout %v is not within 0 and %v", c.ElectionTimeout, maxResend)
	v.Unit("ElectionTimeout", c.ElectionTimeout)
	v.Refuse(c.MaxMessage < 0, "MaxMessage %d is negative", c.MaxMessage)
	if least := c.withDefaults().least(); c.MaxBytes < 0 || c.MaxBytes > 0 && c.MaxBytes < least {
		v.Fail("MaxBytes %d is below %d, 2 messages of Config.MaxMessage for each of %d nodes",
			c.MaxBytes, least, len(c.Peers))
	}
	v.Refuse(c.Seed == 0, "Seed is 0")
	return v.Err()
}

func (c Config) checkFormerPeers(v *valid.Faults) {
	if len(c.FormerPeers) == 0 {
		return
	}
	r := newMembership(c)
	if len(r.peers) > maxPeers || len(c.FormerPeers) > maxPeers {
		v.Fail("FormerPeers has %d lists, and with Peers %d names; the limit of each is %d", len(c.FormerPeers), len(r.peers), maxPeers)
		return
	}
	for i, g := range r.generations[:len(c.FormerPeers)] {
		next, left := r.generations[i+1].members, (1<<g.places-1)&^g.members
		v.Refuse(bits.OnesCount64(g.members) != len(c.FormerPeers[i]), "FormerPeers[%d] names a node twice", i)
		v.Refuse(next&left != 0, "FormerPeers[%d] lacks a name that returns in the next list: choose a new name", i)
		v.Refuse(2*bits.OnesCount64(g.members&next) < max(len(c.FormerPeers[i]), 1),
			"FormerPeers[%d]: fewer than half of its nodes stay in the next list", i)
	}
}
