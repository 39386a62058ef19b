// Package reign is the part that all elections share: the work of an elected leader until the next election. The leader
// takes an epoch, sends heartbeats to all, and gives way to a greater node. The elections themselves are packages bully
// and ring.
package reign

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/valid"
)

// An epoch is a counter of claims, then 24 bits of the checksum of its leader's name, then the leader's place among the
// peers. The name keeps the epochs of different leaders apart when Peers has changed. A stored epoch may have
// a part of its counter in the place of the name.
const (
	maxPeers = 256 // a place is one byte of an epoch
	nameBits = 24
	claim    = maxPeers << nameBits // each claim raises the epoch by this step
	maxEpoch = 1 << 62
	beats    = 5 // heartbeats per Timeout
)

// nameOf returns the bits of an epoch that tell its leader's name.
func nameOf(id coterie.NodeID) uint64 {
	return sumOf([]coterie.NodeID{id}) >> (64 - nameBits) * maxPeers
}

// Algorithm elects. Its calls come from the Core that it embeds.
type Algorithm interface {
	// Start begins an election, unless one is in progress.
	Start(now time.Time)
	// Announce tells the others that this node leads by a new epoch.
	Announce(now time.Time)
	// Settled ends an election: there is a leader.
	Settled()
	// Take gets a message of the algorithm's own kinds.
	Take(now time.Time, from int, m Message) error
	// Timer does what is due, and returns when to do more; zero is never.
	Timer(now time.Time)
	// Due is when Timer is wanted; zero is never.
	Due() time.Time
}

// Core is the part of a Core that all algorithms share. Invariants, held between calls:
//   - the epoch never goes back, and is saved before anybody is told of it;
//   - the leader, if there is one, is the node whose place is in the epoch;
//   - the leader is this node or a greater one.
type Core struct {
	Out   coterie.Outbox
	Me    int // place of this node
	Sent  [kinds]uint64
	Order []int // the places in the order of Config.Peers: the ring

	pkg     string
	alg     Algorithm
	ranks   []coterie.NodeID // by place
	sum     uint64
	timeout time.Duration

	epoch   uint64 // the greatest one followed or led by
	seen    uint64 // the greatest one heard of
	leader  int    // place, none if unknown
	heardAt time.Time
	beatAt  time.Time // when to beat, or to ask the witness
	unheard uint64    // beats since the latest message of a peer, at most deaf
	witness int       // the place of the node that attests the leader; none if this node hears the leader itself
	started bool
}

const none = -1

// Init prepares a Core. The error names the field of Config.
func (c *Core) Init(pkg string, alg Algorithm, id coterie.NodeID, peers []coterie.NodeID, timeout time.Duration) error {
	ranks := slices.Sorted(slices.Values(peers))
	v := valid.New(pkg + ": Config.")
	v.Refuse(id == "", "ID is required")
	if v.Require(len(peers) > 0, "Peers is required") {
		v.Require(slices.Contains(peers, id), "Peers does not have Config.ID %q", id)
	}
	v.Refuse(len(peers) > maxPeers, "Peers has %d, at most %d", len(peers), maxPeers)
	v.Refuse(slices.Contains(peers, ""), "Peers has an empty id")
	v.Refuse(len(slices.Compact(slices.Clone(ranks))) < len(peers), "Peers has one twice")
	v.Refuse(timeout <= 0, "Timeout is negative")
	v.Unit("Timeout", timeout)
	names := make(map[uint64]coterie.NodeID, len(peers))
	for _, p := range ranks {
		other, taken := names[nameOf(p)]
		v.Refuse(taken && other != p, "Peers has %q and %q, whose epochs could be equal: rename one of them", other, p)
		names[nameOf(p)] = p
	}
	if err := v.Err(); err != nil {
		return err
	}
	c.pkg, c.alg, c.ranks, c.timeout, c.leader, c.witness = pkg, alg, ranks, timeout, none, none
	c.Me = slices.Index(ranks, id)
	c.sum = sumOf(peers)
	for _, p := range peers {
		c.Order = append(c.Order, slices.Index(ranks, p))
	}
	return nil
}

// Replay takes back an epoch. Its leader may have had another place, or may be no peer any more.
func (c *Core) Replay(record []byte) error {
	if greeting.IsRecord(record) {
		return nil
	}
	epoch, err := decodeRecord(record)
	if err != nil {
		return err
	}
	if epoch < c.epoch {
		return fmt.Errorf("%s: record of epoch %d after %d: not of this node", c.pkg, epoch, c.epoch)
	}
	if c.epochOf(epoch) >= len(c.ranks) {
		epoch = (epoch/maxPeers + 1) * maxPeers // the next that peers accept
	}
	c.epoch, c.seen = epoch, epoch
	return nil
}

// Step takes one message.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	place, ok := slices.BinarySearch(c.ranks, from)
	if !ok {
		return fmt.Errorf("%s: %q is not one of the peers", c.pkg, from)
	}
	m, err := c.decode(payload)
	if err != nil {
		return err
	}
	switch m.Kind {
	case Beat:
		if len(m.Places) > 0 || place == c.Me || !c.Owns(place, m.Epoch) {
			return fmt.Errorf("%s: %s beats by an epoch that is not its own", c.pkg, from)
		}
		c.onBeat(now, place, m)
	case Stale:
		c.onStale(now, place, m)
	default:
		if err := c.alg.Take(now, place, m); err != nil {
			return err
		}
	}
	if place != c.Me {
		c.unheard = 0
	}
	c.check()
	return nil
}

// Tick starts, beats, and finds the leader silent.
func (c *Core) Tick(now time.Time) {
	if !c.started {
		c.started = true
		c.alg.Start(now) // so that a node that is back finds out who leads, or does so itself
	}
	if c.Leads() && !now.Before(c.beatAt) {
		c.beat(now)
	}
	if c.leader != none && !c.Leads() && !now.Before(c.heardAt.Add(c.timeout)) {
		c.leader, c.witness = none, none
		c.Out.Emit(election.Elected{Epoch: c.epoch})
		c.alg.Start(now)
	}
	if c.witness != none && !now.Before(c.beatAt) {
		c.inquire(now)
	}
	c.alg.Timer(now)
	c.check()
}

// Ready returns the effects of the calls since the last one.
func (c *Core) Ready() coterie.Ready {
	if c.Leads() || c.witness != none {
		c.Out.Wake(c.beatAt)
	}
	if c.leader != none && !c.Leads() {
		c.Out.Wake(c.heardAt.Add(c.timeout))
	}
	c.Out.Wake(c.alg.Due())
	return c.Out.Take()
}

// Elect begins an election at once, as a node does by itself when it finds the leader silent.
func (c *Core) Elect(now time.Time) { c.alg.Start(now) }

// Leader returns the leader that this node follows, possibly itself, and the epoch. The id is empty if the node knows
// of no leader.
func (c *Core) Leader() (coterie.NodeID, uint64) {
	if c.leader == none {
		return "", c.epoch
	}
	return c.ranks[c.leader], c.epoch
}

// Leads reports whether this node is the leader.
func (c *Core) Leads() bool { return c.leader == c.Me }

// N is how many peers there are.
func (c *Core) N() int { return len(c.ranks) }

// Epoch is the greatest one followed or led by.
func (c *Core) Epoch() uint64 { return c.epoch }

// Seen is the greatest epoch heard of, to be told to candidates.
func (c *Core) Seen() uint64 { return c.seen }

// See notes an epoch that another node knows, so that the next claim is above it.
func (c *Core) See(epoch uint64) { c.seen = max(c.seen, epoch) }

// epochOf is the place of an epoch's leader. Epochs of different leaders differ by it.
func (c *Core) epochOf(epoch uint64) int { return int(epoch % maxPeers) }

// Owns reports whether the node at this place has taken the epoch.
func (c *Core) Owns(place int, epoch uint64) bool {
	return epoch >= maxPeers && c.epochOf(epoch) == place
}

// Claim makes this node the leader, by an epoch above all it has heard of.
func (c *Core) Claim(now time.Time) {
	own := nameOf(c.ranks[c.Me]) + uint64(c.Me)
	epoch := max(c.seen, maxPeers-1)/claim*claim + own
	if epoch <= c.seen || epoch < maxPeers {
		epoch += claim
	}
	c.follow(now, c.Me, epoch)
	c.beatAt = now.Add(c.timeout / beats)
	c.alg.Announce(now)
}

// Claimed is told that another node leads. A smaller one gives way to this one: "bullies" it, in Garcia-Molina's word.
func (c *Core) Claimed(now time.Time, place int, epoch uint64) {
	c.See(epoch)
	switch {
	case place < c.Me && c.Leads() && epoch < c.epoch:
		c.Send(place, Message{Kind: Beat, Epoch: c.epoch}) // it has not heard of this one
	case place < c.Me && c.Leads():
		c.Claim(now)
	case place < c.Me:
		c.alg.Start(now)
	case epoch < c.epoch:
		c.Send(place, c.stale(now, place)) // perhaps an old message, perhaps it needs a greater one
	default:
		c.follow(now, place, epoch)
	}
}

func (c *Core) follow(now time.Time, place int, epoch uint64) {
	if epoch > c.epoch {
		c.Out.Save(encodeRecord(epoch))
		c.Out.Keep(1)
	}
	if epoch > c.epoch || c.leader != place {
		c.Out.Emit(election.Elected{Leader: c.ranks[place], Epoch: epoch})
	}
	c.epoch, c.leader, c.heardAt, c.witness = epoch, place, now, none
	c.See(epoch)
	c.alg.Settled()
}

// resign follows nobody, and from now on no epoch below the given one.
func (c *Core) resign(epoch uint64) {
	if c.leader != none {
		c.Out.Emit(election.Elected{Epoch: c.epoch})
	}
	c.epoch, c.leader, c.witness = epoch, none, none
	c.Out.Save(encodeRecord(epoch))
	c.Out.Keep(1)
}

// Send sends a message and counts it. To oneself it does nothing.
func (c *Core) Send(to int, m Message) {
	if to != c.Me {
		c.Sent[m.Kind]++
		c.Resend(to, m)
	}
}

// Resend sends without counting.
func (c *Core) Resend(to int, m Message) { c.Out.Send(c.ranks[to], c.Encode(m)) }

// gateConfig configures the gate in front of a Node. The first claim waits for the peers, because the journal may be an older copy.
func (c *Core) gateConfig(settings []greeting.Setting) gated.Config {
	return gated.Config{
		Members: gated.Fixed(c.ranks), Settings: append(settings, greeting.Equal("the checksum of Config.Peers", c.sum)),
		Patience: c.timeout / 2, Hold: true, Recoverer: recoverer{c},
	}
}

func (c *Core) check() {
	if c.leader != none && (c.epochOf(c.epoch) != c.leader || c.leader < c.Me) || c.seen < c.epoch {
		panic(fmt.Sprintf("%s: %d follows %d by epoch %d, has seen %d", c.pkg, c.Me, c.leader, c.epoch, c.seen))
	}
}
