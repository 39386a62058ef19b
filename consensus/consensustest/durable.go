package consensustest

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing/iotest"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
)

// durable is a state machine with a disk of its own.
type durable struct {
	coterie.StateMachine
	consensus.Durable
}

func durableOf(m coterie.StateMachine) durable { return durable{m, replica.FindDurable(m)} }

// receiptOf stands for the receipt of a batch.
func receiptOf(index uint64) []byte { return fmt.Appendf(nil, "\x00\xffreceipt %d", index) }

// endBatch ends a batch at an index, if the state machine has batches.
func (c *check) endBatch(m coterie.StateMachine, index uint64) {
	c.t.Helper()
	if b, ok := coterie.As[consensus.Batcher](m); ok {
		var receipt []byte
		if c.cfg.Crash != nil {
			receipt = receiptOf(index)
		}
		c.must(b.EndBatch(index, receipt), "EndBatch with index %d", index)
	}
}

func (c *check) must(err error, format string, args ...any) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("consensustest: %s: %v", fmt.Sprintf(format, args...), err)
	}
}

// The mistakes that batches and crashes show.
const (
	dependsOnBatch = "a result depends on the batches. Apply must see the earlier changes of its batch"
	notAtReceipt   = "after a crash the state does not match the last receipt. " +
		"Store the changes of a batch and its receipt in one atomic write, in EndBatch"
	cannotRepeat = "Restore cannot be repeated after a crash. It must delete any state that is there, and SyncBatches must make it durable"
)

// longBatch applies all entries in one batch.
func (c *check) longBatch() {
	c.t.Helper()
	const who = "a replica that gets all entries in one batch"
	m := c.cfg.New()
	for i := range c.entries {
		c.reject(dependsOnBatch, c.expect(who, m, i))
	}
	c.endBatch(m, c.base+uint64(len(c.entries)))
	c.reject(dependsOnBatch, c.answers(who, m, len(c.entries)))
}

// history is the calls that a durable state machine has got.
type history struct {
	durable
	applied  int       // entries
	ended    []uint64  // the indexes of the batches
	synced   uint64    // the index of the last batch before the last sync
	syncedAt int       // the entries that were applied at the last sync
	released [2]uint64 // the arguments of the last two syncs; the deletions of the last sync need not be durable
}

// step makes the next call, and returns its name, or "" after the last one. A batch has two entries. A sync follows each
// third entry, so every other sync comes within a batch.
func (c *check) step(h *history) (name string) {
	c.t.Helper()
	index := c.base + uint64(h.applied)
	switch {
	case h.applied > 0 && !slices.Contains(h.ended, index) && (h.applied%2 == 0 || h.applied == len(c.entries)):
		c.endBatch(h.StateMachine, index)
		h.ended = append(h.ended, index)
		return fmt.Sprintf("EndBatch at entry %d", h.applied)
	case h.applied%3 == 0 && h.syncedAt < h.applied:
		c.must(h.SyncBatches(h.synced), "SyncBatches after entry %d", h.applied)
		h.released, h.synced, h.syncedAt = [2]uint64{h.released[1], h.synced}, slices.Max(h.ended), h.applied
		return fmt.Sprintf("SyncBatches after entry %d", h.applied)
	case h.applied < len(c.entries):
		c.reject(dependsOnBatch, c.expect("a replica with batches of two entries", h.StateMachine, h.applied))
		h.applied++
		return fmt.Sprintf("Apply of entry %d", h.applied)
	}
	return ""
}

// crashes crashes a replica after each call in turn. The replica must go on from its last receipt.
func (c *check) crashes() {
	c.t.Helper()
	for steps := 1; ; steps++ {
		h, last := &history{durable: durableOf(c.cfg.New())}, ""
		for range steps {
			if last = c.step(h); last == "" {
				return
			}
		}
		who := "a replica that crashed after " + last
		h.durable = durableOf(c.cfg.Crash(h.StateMachine))
		c.reject(notAtReceipt, c.follow(who, h.StateMachine, c.receipts(who, h)))
	}
}

// receipts checks the stored receipts, and returns the number of entries that they cover.
func (c *check) receipts(who string, h *history) (entries int) {
	c.t.Helper()
	got, err := h.Receipts()
	c.must(err, "Receipts of %s", who)
	var want [][]byte
	for _, index := range h.ended {
		receipt := receiptOf(index)
		there := slices.ContainsFunc(got, func(b []byte) bool { return bytes.Equal(b, receipt) })
		if index >= h.released[1] && (index <= h.synced || len(want) < len(got)) || index >= h.released[0] && index < h.released[1] && there {
			want, entries = append(want, receipt), int(index-c.base)
		}
	}
	if !slices.EqualFunc(got, want, bytes.Equal) {
		c.t.Fatalf("consensustest: %s has the receipts %q; it needs %q: each synced one from index %d on, by index, and no older one",
			who, got, want, h.released[1])
	}
	return entries
}

var errCrash = errors.New("consensustest: the node crashes")

type brokenWriter struct{}

func (brokenWriter) Write([]byte) (int, error) { return 0, errCrash }

// interruptedRestores crashes a replica in a Restore, and after one. The replica has half of the entries, and the snapshot has all.
func (c *check) interruptedRestores() {
	c.t.Helper()
	source, index := c.cfg.New(), c.base+uint64(len(c.entries))
	c.reject(notDeterministic, c.advance("another replica", source, 0, len(c.entries)))
	var snapshot bytes.Buffer
	write, err := replica.SnapshotOf(source)
	c.must(err, "Snapshot")
	c.must(write(&snapshot), "the function of Snapshot")
	write, err = replica.SnapshotOf(source)
	c.must(err, "Snapshot")
	if write(brokenWriter{}) == nil && snapshot.Len() > 0 {
		c.t.Fatalf("consensustest: the function of Snapshot hides the error of its writer. It must return that error")
	}
	for quarter := range 5 {
		h := &history{durable: durableOf(c.cfg.New())}
		half := len(c.entries) / 2
		c.reject(notDeterministic, c.advance("another replica", h.StateMachine, 0, half))
		for _, e := range c.entries[:half] {
			h.ended = append(h.ended, e.Index)
		}
		h.ended, h.synced = append(h.ended, index), index
		c.must(h.EndBatch(index, []byte("replaced later")), "EndBatch without entries")
		c.must(h.SyncBatches(0), "SyncBatches")
		part := bytes.NewReader(snapshot.Bytes()[:snapshot.Len()*quarter/4])
		if err := h.Restore(io.MultiReader(part, iotest.ErrReader(errCrash))); err == nil && part.Size() < int64(snapshot.Len()) {
			c.t.Fatalf("consensustest: Restore hides the error of its reader, after %d of %d bytes. It must return that error",
				part.Size(), snapshot.Len())
		}
		who := fmt.Sprintf("a replica that repeated a Restore after a crash at byte %d of %d", part.Size(), snapshot.Len())
		h.durable = durableOf(c.cfg.Crash(h.StateMachine))
		c.must(h.Restore(io.MultiReader(bytes.NewReader(snapshot.Bytes()))), "Restore of %s", who)
		c.must(h.SyncBatches(0), "SyncBatches")
		h.durable = durableOf(c.cfg.Crash(h.StateMachine))
		if got, err := h.Receipts(); err != nil || len(got) != len(h.ended) {
			c.t.Fatalf("consensustest: %s has %d of its %d receipts, error %v; Restore must not touch them", who, len(got), len(h.ended), err)
		}
		c.endBatch(h.StateMachine, index)
		c.receipts(who, h)
		c.reject(cannotRepeat, c.answers(who, h.StateMachine, len(c.entries)))
	}
}
