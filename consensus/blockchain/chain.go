package blockchain

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// Extended is an event: the best branch has grown by one block.
type Extended struct{ Block Block }

// Reorganized is an event: another branch has more work now. The application must undo blocks, and then apply others.
type Reorganized struct {
	Undone  []Block // the newest first
	Applied []Block // the oldest first
}

// link is a block in the tree of all known blocks.
type link struct {
	Block
	hash   Hash
	parent *link
	work   uint64         // the total work of the block and its ancestors
	from   coterie.NodeID // the node that brought it
	size   int
}

// overhead is the memory of a block or a waiting transaction, beside its bytes.
const overhead = 256

func (l *link) child(from coterie.NodeID, b Block) *link {
	return &link{b, b.Hash(), l, l.work + b.Difficulty, from, len(b.append(nil)) + overhead}
}

func (l *link) ancestor(generations int) *link {
	for range generations {
		l = l.parent
	}
	return l
}

func (c *Core) tip() *link { return c.best[len(c.best)-1] }

func (c *Core) onBest(l *link) bool {
	return l != nil && l.Height < uint64(len(c.best)) && c.best[l.Height] == l
}

// Tip returns the last block of the best branch.
func (c *Core) Tip() Block { return c.tip().Block }

// Stale returns the number of known blocks outside the best branch.
func (c *Core) Stale() int { return len(c.links) - len(c.best) }

func (c *Core) follows(parent *link, b Block) bool {
	return b.Height == parent.Height+1 && b.Time > parent.Time && b.Difficulty == c.sealer.difficulty(parent)
}

func (c *Core) store(l *link) {
	c.out.Save(blockRecord(l.from, l.Block))
	c.insert(l)
}

// insert adds a block to the tree, and follows its branch if that has the most work.
func (c *Core) insert(l *link) {
	c.links[l.hash] = l
	c.forkBytes[l.from] += l.size
	if l.from == c.cfg.ID {
		c.produced = l.Time
	}
	if l.work <= c.tip().work {
		return
	}
	var branch []*link
	for ; !c.onBest(l); l = l.parent {
		branch = append(branch, l)
	}
	for _, undone := range c.best[l.Height+1:] {
		c.forkBytes[undone.from] += undone.size
		c.pool.undo(undone)
	}
	c.best = c.best[:l.Height+1]
	for _, applied := range slices.Backward(branch) {
		c.forkBytes[applied.from] -= applied.size
		c.pool.include(applied)
		c.best = append(c.best, applied)
	}
}

// report emits the events that lead from the reported tip to the current tip.
func (c *Core) report() {
	var change Reorganized
	for ; !c.onBest(c.reported); c.reported = c.reported.parent {
		change.Undone = append(change.Undone, c.reported.Block)
	}
	for _, l := range c.best[c.reported.Height+1:] {
		change.Applied = append(change.Applied, l.Block)
	}
	c.reported = c.tip()
	if change.Undone != nil {
		c.out.Emit(change)
		return
	}
	for _, b := range change.Applied {
		c.out.Emit(Extended{b})
	}
}
