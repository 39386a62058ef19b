package agreement

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// BenOrConfig configures a [BenOr]. Nodes, Faulty and Byzantine must be equal on all nodes.
type BenOrConfig struct {
	ID        coterie.NodeID
	Nodes     []coterie.NodeID // all nodes, at most 256
	Faulty    int              // f; below half of the nodes, or below a fifth if Byzantine
	Byzantine bool             // selects the paper's protocol for Byzantine nodes
	Input     bool
	Seed      uint64        // seeds the coin; progress needs an adversary that does not know the seed
	Retry     time.Duration // the time after which a node asks for missing votes; default 100 ms
}

// BenOr is one node of Ben-Or's randomized agreement on a bit. A round has two steps, and each waits for n-f votes:
//  1. The nodes report their bits.
//  2. A node proposes a bit that a majority has reported, or abstains.
//
// Many proposals decide the bit. A few proposals make it the node's next bit. Otherwise the node tosses a coin.
//
// It keeps two bytes and two records for each round. It is not safe for concurrent use.
type BenOr struct {
	cfg   BenOrConfig
	nodes members
	out   coterie.Outbox

	cast     []byte               // this node's vote in each step; durable
	decision *Decided             // durable
	votes    map[int]map[int]byte // by step and node
	retryAt  time.Time            // zero before the first Tick
}

const (
	abstain    = 2 // the third vote, beside the bits
	stepWindow = 8 // votes for steps further ahead are dropped, and asked for later
)

// The kinds of a ballot.
const (
	tell   byte = iota
	ask         // a vote that asks for the receiver's vote in the same step
	decide      // a record of the decision
)

// ballot is a message or a record of BenOr.
type ballot struct {
	kind, vote byte
	step       int
}

func (b ballot) encode() []byte {
	return wire.AppendUvarint([]byte{format, b.kind, b.vote}, uint64(b.step))
}

func decodeBallot(data []byte, maxKind byte) (b ballot, err error) {
	err = parse(data, func(r *wire.Reader) {
		b = ballot{r.Byte(), r.Byte(), r.Int(math.MaxInt32)}
		if b.kind > maxKind || b.vote > abstain || b.vote == abstain && b.step%2 == 0 {
			r.Fail("vote %d of kind %d in step %d", b.vote, b.kind, b.step)
		}
	})
	return b, err
}

// NewBenOr returns one node. The error names the wrong fields.
func NewBenOr(cfg BenOrConfig) (*BenOr, error) {
	nodes, factor := members(slices.Sorted(slices.Values(cfg.Nodes))), 2
	if cfg.Byzantine {
		factor = 5
	}
	cfg.Retry = cmp.Or(cfg.Retry, 100*time.Millisecond)
	v := valid.New("agreement: Config.", nodes.validate(cfg.ID, cfg.Faulty, factor))
	v.Require(cfg.Retry > 0, "Retry is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	return &BenOr{cfg: cfg, nodes: nodes, votes: map[int]map[int]byte{}}, nil
}

// Replay restores a vote or the decision.
func (c *BenOr) Replay(record []byte) error {
	b, err := decodeBallot(record, decide)
	if err != nil {
		return err
	}
	if b.step != len(c.cast) {
		return fmt.Errorf("agreement: the journal has step %d in the place of step %d", b.step, len(c.cast))
	}
	c.apply(b)
	return nil
}

// apply notes a vote or the decision. After a decision all correct nodes have the decided bit, but some need one more round to
// know that. So the deciding node casts both votes of that round.
func (c *BenOr) apply(b ballot) {
	if b.kind != decide {
		c.cast = append(c.cast, b.vote)
		return
	}
	c.decision = &Decided{Value: []byte{b.vote}, Round: b.step / 2}
	c.cast = append(c.cast, b.vote, b.vote)
}

// advance saves the next vote or the decision, and tells all nodes.
func (c *BenOr) advance(kind, vote byte) {
	b := ballot{kind, vote, len(c.cast)}
	c.out.Save(b.encode())
	c.apply(b)
	delete(c.votes, b.step-1)
	for step := b.step; step < len(c.cast); step++ {
		c.broadcast(tell, step)
	}
}

func (c *BenOr) broadcast(kind byte, step int) {
	payload := ballot{kind, c.cast[step], step}.encode()
	for _, id := range c.nodes {
		c.out.Send(id, payload)
	}
}

// Tick casts the first vote, and later asks for missing votes.
func (c *BenOr) Tick(now time.Time) {
	switch {
	case c.decision != nil:
		if c.retryAt.IsZero() {
			c.out.Emit(*c.decision)
		}
	case len(c.cast) > 0:
		c.broadcast(ask, len(c.cast)-1)
	case c.cfg.Input:
		c.advance(tell, 1)
	default:
		c.advance(tell, 0)
	}
	c.retryAt = now.Add(c.cfg.Retry)
}

// Step takes a vote.
func (c *BenOr) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	voter, stranger := c.nodes.find(from)
	b, err := decodeBallot(payload, ask)
	if err := cmp.Or(stranger, err); err != nil {
		return err
	}
	if c.retryAt.IsZero() {
		c.Tick(now)
	}
	step := len(c.cast) - 1
	if b.kind == ask && b.step <= step {
		c.out.Send(from, ballot{tell, c.cast[b.step], b.step}.encode())
	}
	if b.step < step || b.step >= step+stepWindow {
		return nil
	}
	if c.votes[b.step] == nil {
		c.votes[b.step] = map[int]byte{}
	}
	c.votes[b.step][voter] = b.vote
	for ; c.decision == nil && len(c.votes[step]) >= len(c.nodes)-c.cfg.Faulty; step++ {
		c.finish(step)
	}
	return nil
}

// finish ends a step that has n-f votes.
func (c *BenOr) finish(step int) {
	var count [abstain + 1]int
	for _, vote := range c.votes[step] {
		count[vote]++
	}
	var bit byte
	if count[1] > count[0] {
		bit = 1
	}
	n, f := len(c.nodes), c.cfg.Faulty
	toPropose, toAdopt, toDecide := n/2+1, 1, f+1
	if c.cfg.Byzantine {
		toPropose, toAdopt, toDecide = (n+f)/2+1, f+1, (n+f)/2+1
	}
	switch reports := step%2 == 0; {
	case reports && count[bit] >= toPropose:
		c.advance(tell, bit)
	case reports:
		c.advance(tell, abstain)
	case count[bit] >= toDecide:
		c.advance(decide, bit)
		c.out.Emit(*c.decision)
	case count[bit] >= toAdopt:
		c.advance(tell, bit)
	default:
		coin := rand.NewPCG(c.cfg.Seed, uint64(step*n+slices.Index(c.nodes, c.cfg.ID)))
		c.advance(tell, byte(coin.Uint64()>>63))
	}
}

// Ready returns the effects of the batch.
func (c *BenOr) Ready() coterie.Ready {
	if c.decision == nil {
		c.out.Wake(c.retryAt)
	}
	return c.out.Take()
}
