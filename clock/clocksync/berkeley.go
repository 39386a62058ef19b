package clocksync

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// BerkeleyConfig configures a Berkeley core.
type BerkeleyConfig struct {
	ID      coterie.NodeID   // required
	Master  coterie.NodeID   // required: the node that polls; consensus/election can choose it
	Members []coterie.NodeID // only for the master: all nodes, with or without the master
	Clock   func() time.Time // required: the wall clock, including the corrections of Adjust events
	Seed    uint64           // required, different in each incarnation: numbers rounds, so that old messages do not count

	Interval time.Duration // between polls; default 10 s
	Timeout  time.Duration // how long a poll waits for responses; default 1 s, at most Interval
	MaxDelay time.Duration // answers that took longer are not used; default 100 ms
	MaxSkew  time.Duration // clocks further from each other than this are not averaged; default 500 ms
}

// Adjust is the event of a Berkeley core: add By to the clock, gradually as Slew does. Apply it, or let the clock count
// it as applied, before the next poll.
type Adjust struct {
	Round uint64
	By    time.Duration
}

// Berkeley brings the clocks of a group together (Gusella and Zatti, "The Accuracy of the Clock Synchronization
// Achieved by TEMPO in Berkeley UNIX 4.3BSD", 1989). The master does the following in each poll:
//   - It asks every node for its time and estimates the offset by half the round trip.
//   - It averages the largest set of clocks that are within MaxSkew of each other.
//   - It tells each node its correction, also the nodes that were left out of the average.
//
// Each node emits the correction as Adjust.
//
// Fault model: the network may lose, delay, repeat and reorder messages, and nodes may crash. A clock that is wrong by
// more than MaxSkew is left out of the average if the correct clocks are more. The master is trusted. The core saves
// nothing.
type Berkeley struct {
	cfg   BerkeleyConfig
	out   coterie.Outbox
	round uint64 // master: the current or last poll; member: the last round that it answered

	next    time.Time // master: time of the next poll
	sent    time.Time
	offsets map[coterie.NodeID]time.Duration // answers of the current poll; nil if there is none
	open    bool                             // member: round was answered, and its Adjust has not arrived
	earlier []uint64                         // member: the last rounds of the master's earlier incarnations, at most maxEarlier
}

// NewBerkeley returns a core. Errors name the field.
func NewBerkeley(cfg BerkeleyConfig) (*Berkeley, error) {
	def := func(d *time.Duration, value time.Duration) {
		if *d == 0 {
			*d = value
		}
	}
	def(&cfg.Interval, 10*time.Second)
	def(&cfg.Timeout, min(time.Second, cfg.Interval))
	def(&cfg.MaxDelay, 100*time.Millisecond)
	def(&cfg.MaxSkew, 500*time.Millisecond)
	v := valid.New("field ")
	v.Require(cfg.ID != "", "ID is required")
	v.Require(cfg.Master != "", "Master is required")
	v.Require(cfg.Clock != nil, "Clock is required")
	v.Require(cfg.Seed != 0, "Seed is required")
	v.Require(cfg.Interval > 0, "Interval must be positive")
	v.Require(cfg.Timeout > 0 && cfg.Timeout <= cfg.Interval, "Timeout must be positive and at most Interval")
	v.Require(cfg.MaxDelay > 0, "MaxDelay must be positive")
	v.Require(cfg.MaxSkew > 0, "MaxSkew must be positive")
	if err := v.Err(); err != nil {
		return nil, fmt.Errorf("clocksync: BerkeleyConfig: %w", err)
	}
	members := slices.DeleteFunc(slices.Clone(cfg.Members), func(id coterie.NodeID) bool { return id == cfg.ID })
	slices.Sort(members)
	cfg.Members = slices.Compact(members)
	return &Berkeley{cfg: cfg, round: mix(cfg.Seed)}, nil
}

// Replay returns an error, because the core saves nothing.
func (*Berkeley) Replay([]byte) error { return errors.New("clocksync: a record that was never saved") }

// Step takes a poll, a response or an adjustment.
func (c *Berkeley) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	m, err := decode(payload)
	if err != nil {
		return err
	}
	switch {
	case m.kind == kindTime && c.cfg.ID == c.cfg.Master:
		c.answer(now, from, m)
	case from != c.cfg.Master || c.cfg.ID == c.cfg.Master:
		// The message is from a former master, or a node is configured wrongly.
	case m.kind == kindAsk && c.round-m.round-1 < maxLate:
		// The poll is from an earlier round: its Adjust would undo the correction of a later round.
	case m.kind == kindAsk && slices.ContainsFunc(c.earlier, func(last uint64) bool { return last-m.round < maxLate }):
		// The poll is from before a restart of the master.
	case m.kind == kindAsk:
		if m.round-c.round > maxLate {
			c.earlier = append(c.earlier[max(0, len(c.earlier)+1-maxEarlier):], c.round)
		}
		c.open = c.open || m.round != c.round // a repeated Ask must not open a round again that has ended
		c.round = m.round
		c.out.Send(from, message{kindTime, m.round, c.cfg.Clock().UnixNano()}.encode())
	case m.kind == kindAdjust && c.open && m.round == c.round:
		c.open = false // a repeated Adjust must not turn the clock twice
		c.out.Emit(Adjust{m.round, time.Duration(m.value)})
	}
	return nil
}

// maxLate is a number of rounds. A message that is late by more counts as sent by a restarted master.
const maxLate = 1 << 20

// maxEarlier is the number of the master's restarts after which a member still recognises a repeated poll.
const maxEarlier = 16

// answer handles a member's time.
func (c *Berkeley) answer(now time.Time, from coterie.NodeID, m message) {
	_, known := slices.BinarySearch(c.cfg.Members, from)
	if _, twice := c.offsets[from]; c.offsets == nil || twice || !known || m.round != c.round {
		return
	}
	delay := now.Sub(c.sent)
	if delay < 0 || delay > c.cfg.MaxDelay {
		return
	}
	offset := time.Unix(0, m.value).Sub(c.cfg.Clock()) + delay/2
	if offset.Abs() > maxOffset {
		return
	}
	c.offsets[from] = offset
	if len(c.offsets) == len(c.cfg.Members) {
		c.finish()
	}
}

// Tick starts a poll, or ends a poll that some nodes did not answer.
func (c *Berkeley) Tick(now time.Time) {
	if c.cfg.ID != c.cfg.Master {
		return
	}
	if c.offsets != nil && !now.Before(c.sent.Add(c.cfg.Timeout)) {
		c.finish()
	}
	if now.Before(c.next) {
		return
	}
	c.round++
	c.sent, c.next = now, now.Add(c.cfg.Interval)
	c.offsets = make(map[coterie.NodeID]time.Duration, len(c.cfg.Members))
	ask := message{kind: kindAsk, round: c.round}.encode()
	for _, id := range c.cfg.Members {
		c.out.SendEarly(id, ask)
	}
}

// finish averages the offsets and sends its correction to every node that answered.
func (c *Berkeley) finish() {
	all := []time.Duration{0} // the master's own offset from itself
	for _, id := range c.cfg.Members {
		if o, ok := c.offsets[id]; ok {
			all = append(all, o)
		}
	}
	mean := averageNear(all, c.cfg.MaxSkew)
	for _, id := range c.cfg.Members {
		if o, ok := c.offsets[id]; ok {
			c.out.Send(id, message{kindAdjust, c.round, int64(mean - o)}.encode())
		}
	}
	if c.offsets = nil; len(all) > 1 {
		c.out.Emit(Adjust{c.round, mean})
	}
}

// maxOffset is 36 years. Differences of smaller offsets do not overflow, and no clock is corrected by more.
const maxOffset = time.Duration(math.MaxInt64 / 8)

// averageNear returns the mean of the largest set of offsets that are within skew of each other. If several sets have
// that size, it takes the mean nearest to 0. This leaves the master's clock alone in a group without any agreement.
func averageNear(offsets []time.Duration, skew time.Duration) time.Duration {
	slices.Sort(offsets)
	best, mean := 0, time.Duration(0)
	to := 0
	for from := range offsets {
		for to < len(offsets) && offsets[to]-offsets[from] <= skew {
			to++
		}
		n := to - from
		m := meanOf(offsets[from:to])
		if n > best || n == best && m.Abs() < mean.Abs() {
			best, mean = n, m
		}
	}
	return mean
}

// meanOf sums the differences from the first offset. They are small even if the offsets are large.
func meanOf(offsets []time.Duration) time.Duration {
	var sum time.Duration
	for _, o := range offsets {
		sum += o - offsets[0]
	}
	return offsets[0] + sum/time.Duration(len(offsets))
}

// Ready ends a batch.
func (c *Berkeley) Ready() coterie.Ready {
	if c.cfg.ID == c.cfg.Master {
		c.out.Wake(c.next)
		if c.offsets != nil {
			c.out.Wake(c.sent.Add(c.cfg.Timeout))
		}
	}
	return c.out.Take()
}

// Describe returns a short description of a payload.
func (*Berkeley) Describe(payload []byte) string { return describe(payload) }
