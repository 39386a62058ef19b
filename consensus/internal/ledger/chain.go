package ledger

import (
	"slices"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// Tip returns the certificate of the last committed block. It is zero before the first commit.
func (r *Replica) Tip() Certificate { return r.tip }

// Held returns the uncommitted blocks, parents first. All of them descend from the tip. The next change invalidates the slice.
func (r *Replica) Held() []*Block { return r.held }

// Block returns an uncommitted block, or nil.
func (r *Replica) Block(d Digest) *Block {
	for _, b := range r.held {
		if b.Digest == d {
			return b
		}
	}
	return nil
}

// Connects reports whether a block is a child of the tip or of a held block.
func (r *Replica) Connects(b *Block) bool {
	if parent := r.Block(b.Parent); parent != nil {
		return b.Height == parent.Height+1
	}
	return b.Parent == r.tip.Digest && b.Height == r.tip.Height+1
}

// Acceptable reports whether a replica may vote for a new block. It must connect, and ask for a snapshot exactly if one is due.
func (r *Replica) Acceptable(b *Block) bool {
	return r.Connects(b) && b.Checkpoint == r.checkpointDue(b.Parent)
}

// Hold keeps a block that Connects, and returns the kept copy. The block is durable with the next Save.
func (r *Replica) Hold(b *Block) *Block {
	if kept := r.Block(b.Digest); kept != nil {
		return kept
	}
	r.held = append(r.held, b)
	r.saveLater(blockRecord(b))
	return b
}

// Certify gives a held block its certificate, which is durable with the next Save.
func (r *Replica) Certify(b *Block, c Certificate) {
	if b.Certificate.Phase == 0 {
		b.Certificate = c
		r.saveLater(certificateRecord(b))
	}
}

// Release drops the held blocks that are unneeded, and the blocks that no longer descend from the tip.
func (r *Replica) Release(unneeded func(*Block) bool) {
	r.held = slices.DeleteFunc(r.held, unneeded)
	r.prune()
}

func (r *Replica) prune() {
	before := r.held
	r.held = nil
	for _, b := range before {
		if r.Connects(b) {
			r.held = append(r.held, b)
		}
	}
}

// Branch returns the uncommitted blocks from the tip's child to the block with a digest.
func (r *Replica) Branch(d Digest) (blocks []*Block) {
	for b := r.Block(d); b != nil; b = r.Block(b.Parent) {
		blocks = append(blocks, b)
	}
	slices.Reverse(blocks)
	return blocks
}

// Commit executes a held block and its ancestors, which must all be certified. The results wait for no sync, because they
// rest on the durable votes of a quorum.
func (r *Replica) Commit(last *Block) {
	for _, b := range r.Branch(last.Digest) {
		r.saveLater(commitRecord(b))
		r.execute(b)
		r.settlePools(b.requestBytes())
	}
	r.prune()
	r.settleOwn()
}

// results holds the events of executed blocks until the state machine has room for them.
type results struct {
	waiting   []result
	bytes     int
	unapplied part.Backlog
}

type result struct {
	event any
	bytes int
}

func (s *results) add(event any, size int) {
	s.waiting = append(s.waiting, result{event, size})
	s.bytes += size
}

func (r *Replica) execute(b *Block) {
	var entries []consensus.Entry
	var reads []uint64
	for _, q := range b.Requests {
		if !admit(r.state.executed, q) {
			continue
		}
		r.snap.filling.Executed(q.commands)
		first := len(entries)
		entries = slices.Grow(entries, len(q.commands))
		for _, command := range q.commands {
			entries = append(entries, consensus.Entry{Term: b.Round, Command: command})
		}
		callers := r.own.take(q)
		for i, id := range callers.proposals {
			entries[first+i].ID = id
		}
		reads = append(reads, callers.reads...)
	}
	r.snap.logBytes = r.grow(r.snap.logBytes, b)
	if b.Checkpoint { // the driver takes a snapshot only at a new index, and blocks of reads have no entries
		entries = append(entries, consensus.Entry{Term: b.Round, Internal: true})
	}
	if len(entries) > 0 {
		r.terms.Commit(r.state.index+1, entries)
		r.results.add(consensus.Committed{Index: r.state.index + 1, Entries: entries}, len(b.raw))
	}
	r.state.height, r.state.digest, r.state.index = b.Height, b.Digest, r.state.index+uint64(len(entries))
	r.tip, r.log = b.Certificate, append(r.log, b)
	r.Counts.Blocks++
	if b.Checkpoint {
		r.askForSnapshot()
	}
	for _, id := range reads {
		if id == probeID && r.probing {
			r.probing = false
			r.terms.Prove(b.Height)
			r.out.Emit(rejoined{})
		} else {
			r.results.add(consensus.ReadAt{ID: id, Index: r.state.index}, 0)
		}
	}
}

func (r *Replica) emitResults() {
	s, emitted := &r.results, 0
	for _, next := range s.waiting {
		if c, ok := next.event.(consensus.Committed); ok {
			if s.unapplied.Full(0, next.bytes, maxUnapplied) {
				break
			}
			s.unapplied.Add(c.Index+uint64(len(c.Entries))-1, next.bytes)
		}
		r.out.Emit(next.event)
		s.bytes -= next.bytes
		emitted++
	}
	clear(s.waiting[:emitted])
	s.waiting = s.waiting[emitted:]
}

// Applied says how far the state machine is.
func (r *Replica) Applied(now time.Time, index uint64) {
	r.enter(now)
	r.results.unapplied.Applied(index)
}
