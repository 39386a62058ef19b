package blockchain

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// message is the only kind of message. Each part may be empty.
type message struct {
	locator      []Hash  // asks for the blocks after the first of these blocks that is in the receiver's best branch
	blocks       []Block // each the child of the block before
	transactions [][]byte
}

const (
	maxLocator = 70
	maxBlocks  = 8
)

var errOtherChain = errors.New("belongs to another chain; compare Config.Chain, Genesis, Interval, Rule and Keys")

func (c *Core) encode(m message) []byte {
	p := append(append([]byte{format}, c.genesis[:]...), byte(len(m.locator)))
	for _, h := range m.locator {
		p = append(p, h[:]...)
	}
	p = append(p, byte(len(m.blocks)))
	for _, b := range m.blocks {
		p = b.append(p)
	}
	return appendTransactions(p, m.transactions)
}

func (c *Core) decode(from coterie.NodeID, payload []byte) (m message, err error) {
	if !slices.Contains(c.cfg.Peers, from) {
		return m, fmt.Errorf("blockchain: %q is not among Config.Peers", from)
	}
	var genesis Hash
	err = decode("message", payload, func(r *wire.Reader) {
		genesis = readHash(r)
		for range r.Int(maxLocator) {
			m.locator = append(m.locator, readHash(r))
		}
		for range r.Int(maxBlocks) {
			m.blocks = append(m.blocks, readBlock(r))
		}
		m.transactions = readTransactions(r)
	})
	if err == nil && genesis != c.genesis {
		err = fmt.Errorf("blockchain: %q %w", from, errOtherChain)
	}
	return m, err
}

func (c *Core) broadcast(m message) {
	payload := c.encode(m)
	for _, id := range c.cfg.Peers {
		c.out.Send(id, payload)
	}
}

// Verify returns an error unless each block of a message has its proof of work, or the signature of its slot's producer. Use it
// as sim.Node.Check or host.Config.Check.
func (c *Core) Verify(from coterie.NodeID, payload []byte) error {
	m, err := c.decode(from, payload)
	if err != nil {
		return err
	}
	for _, b := range m.blocks {
		if !c.sealer.verify(b) {
			return fmt.Errorf("blockchain: block %d of %q has no valid proof of work or stake", b.Height, b.Producer)
		}
	}
	return nil
}

// Step takes one message. A block whose time is over half an Interval ahead is dropped, and fetched again later.
func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	m, err := c.decode(from, payload)
	if err == nil && len(m.blocks) > 0 {
		err = c.takeBlocks(now, from, m.blocks)
	}
	if err != nil {
		return err
	}
	for _, t := range m.transactions {
		c.pool.add(from, t)
	}
	c.answer(from, m.locator)
	return nil
}

func (c *Core) takeBlocks(now time.Time, from coterie.NodeID, blocks []Block) error {
	last := c.links[blocks[0].Parent]
	if last == nil {
		c.out.Send(from, c.encode(message{locator: c.locator()}))
		return nil
	}
	var fresh []*link
	for _, b := range blocks {
		if b.Parent != last.hash || !c.follows(last, b) {
			return fmt.Errorf("blockchain: block %d of %q has a wrong parent, height, time or difficulty", b.Height, b.Producer)
		}
		if last = last.child(from, b); c.links[last.hash] != nil {
			last = c.links[last.hash]
		} else {
			fresh = append(fresh, last)
		}
	}
	early := func(l *link) bool { return l.Time-c.cfg.tolerance() > now.Sub(c.cfg.Genesis) }
	wins := slices.ContainsFunc(fresh, func(l *link) bool { return l.work > c.tip().work && !early(l) })
	for _, l := range fresh {
		if early(l) || !wins && c.forkBytes[from]+l.size > c.cfg.MaxForkBytes {
			return nil
		}
		c.store(l)
	}
	if len(blocks) == maxBlocks { // the branch may go on
		c.out.Send(from, c.encode(message{locator: []Hash{last.hash}}))
	}
	return nil
}

// locator names blocks of the best branch, from the tip to the genesis block, at doubling distances.
func (c *Core) locator() (hashes []Hash) {
	for back := 1; back < len(c.best); back *= 2 {
		hashes = append(hashes, c.best[len(c.best)-back].hash)
	}
	return append(hashes, c.genesis)
}

func (c *Core) answer(to coterie.NodeID, locator []Hash) {
	i := slices.IndexFunc(locator, func(h Hash) bool { return c.onBest(c.links[h]) })
	if i < 0 || locator[i] == c.tip().hash {
		return
	}
	var reply message
	missing := c.best[c.links[locator[i]].Height+1:]
	for _, l := range missing[:min(len(missing), maxBlocks)] {
		reply.blocks = append(reply.blocks, l.Block)
	}
	c.out.Send(to, c.encode(reply))
}
