// Package pace decides when the node that orders the commands of a group should gather them, instead of writing each
// command to its log at once.
//
// One sync serves all commands that are written together. Without gathering, clients that wait for their responses fall
// into groups. While the commands of one group are being written, the commands of the next group come and wait for the
// next sync. If the node gathers all commands until the batch in progress is committed, it answers all clients at once
// and gets their next commands together. This makes fewer and larger batches, and fewer syncs and messages on every
// node.
package pace

import "time"

// Pace measures how soon batches are committed. It gathers only while batches are committed soon, in comparison with
// the node's own disk. Where the network takes most of the time, no command waits for another. The zero value is ready
// to use, and begins by not gathering.
type Pace struct {
	prompt  bool // the last batch that was measured was committed soon
	yielded bool // the commands that wait have waited for a batch that told of commits

	upTo   uint64        // the last entry of the batch that is being measured; 0 if none is
	begun  time.Time     // when it was appended
	synced time.Time     // when it was on this disk; zero if it is not
	took   time.Duration // until then
}

const (
	promptSyncs = 2        // so many times as long as its own sync took the node waits after it for the commit
	gatherBytes = 64 << 10 // a batch of so much gains little by growing
)

// Appended records a new batch and the index of its last entry.
func (p *Pace) Appended(now time.Time, last uint64) {
	if p.upTo == 0 { // else another one is being measured
		p.upTo, p.begun, p.synced = last, now, time.Time{}
	}
}

// Saved records that the entries up to an index are on this node's disk.
func (p *Pace) Saved(now time.Time, index uint64) {
	if p.upTo > 0 && p.synced.IsZero() && index >= p.upTo {
		p.synced, p.took = now, now.Sub(p.begun)
	}
}

// Committed records that the entries up to an index are committed.
func (p *Pace) Committed(now time.Time, index uint64) {
	if p.upTo > 0 && index >= p.upTo {
		p.prompt = !p.synced.IsZero() && !now.After(p.Deadline())
		p.upTo = 0
	}
}

// Deadline is the time until which commands wait at most. It is zero while the node's own sync is in progress, because
// the end of the sync is reported anyway.
func (p *Pace) Deadline() time.Time {
	if p.synced.IsZero() {
		return time.Time{}
	}
	return p.synced.Add(promptSyncs * p.took)
}

// Gathers reports whether commands of so many bytes, which have come and are not appended yet, should wait. If the
// current Ready reports commits to the application, the commands wait for the next Ready, which the caller must make
// follow at once. The reason is that the events of a Ready leave when its records are durable. Clients that wait for
// these commits would also wait for the sync of the new entries, and send their next commands late. If it reports no
// commits, the commands wait for the batch in progress, until Deadline.
func (p *Pace) Gathers(now time.Time, tells bool, bytes int) bool {
	if p.yielded = tells && !p.yielded; p.yielded {
		return true
	}
	if p.prompt && p.upTo > 0 && !p.synced.IsZero() && !now.Before(p.Deadline()) {
		p.prompt = false // a message was lost, or a node is slow
	}
	return p.prompt && p.upTo > 0 && bytes < gatherBytes
}
