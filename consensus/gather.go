package consensus

import (
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
)

// gatherer delays a batch of proposals until the callers of the earlier batches have returned.
//
// Without it, the batch that has grown during one sync would begin the next sync at once. The host passes on no commit during a
// sync, so each caller would wait for two or three syncs, and each sync would serve only a part of the callers.
//
// The wait lasts at most as long as the last sync, so it can pay only where the peers answer within that time. After several
// waits in vain, only an occasional batch waits.
//
// Invariant: each hold that returns true is followed by exactly one call of resume.
type gatherer struct {
	resume func() // makes the host offer the batch again
	timer  *time.Timer

	entered atomic.Uint64 // the callers whose proposals have entered a batch
	left    atomic.Uint64 // the callers that have returned
	awaited atomic.Uint64 // the callers that had entered when the last batch was taken
	holding atomic.Bool

	// Only the host's goroutine uses these fields.
	lastSync time.Duration
	waited   bool // the present batch has had its wait
	misses   int  // the batches since the last wait that ended in time, if a wait has not
}

const (
	// minSharedSync is the shortest sync that is worth a wait. To wake the callers of a batch takes about as long.
	minSharedSync = 100 * time.Microsecond
	// maxGatherWait bounds the wait after a sync that has hung.
	maxGatherWait = 10 * time.Millisecond
	// After maxMisses waits in vain, one of retryEvery batches waits.
	maxMisses  = 4
	retryEvery = 32
)

// enter notes a caller whose proposal is in the batch. Any goroutine may call enter, leave and release.
func (g *gatherer) enter() { g.entered.Add(1) }

// leave notes that such a caller returns.
func (g *gatherer) leave() {
	if g.left.Add(1) >= g.awaited.Load() {
		g.release()
	}
}

// release ends the wait, if there is one.
func (g *gatherer) release() {
	if g.holding.Load() && g.holding.Swap(false) {
		g.resume()
	}
}

func (g *gatherer) allBack() bool { return g.left.Load() >= g.awaited.Load() }

// hold reports whether the batch must wait. Otherwise the caller takes the batch now.
func (g *gatherer) hold() bool {
	switch {
	case g.waited:
		g.endWait()
	case g.lastSync < minSharedSync || g.allBack():
	case g.misses >= maxMisses && g.misses%retryEvery != 0:
		g.misses++
	default:
		g.beginWait()
		return true
	}
	g.awaited.Store(g.entered.Load())
	return false
}

func (g *gatherer) beginWait() {
	g.waited = true
	g.holding.Store(true)
	if limit := min(g.lastSync, maxGatherWait); g.timer == nil {
		g.timer = time.AfterFunc(limit, g.release)
	} else {
		g.timer.Reset(limit)
	}
	if g.allBack() { // the last caller may have left before holding was set
		g.release()
	}
}

func (g *gatherer) endWait() {
	g.waited = false
	g.timer.Stop()
	if g.allBack() {
		g.misses = 0
	} else {
		g.misses++
	}
}

// timedJournal tells a gatherer how long each sync takes.
type timedJournal struct {
	coterie.Journal
	meter *meter
	took  *time.Duration
}

func (j timedJournal) Append(records ...[]byte) error {
	begun := j.meter.now()
	err := j.Journal.Append(records...)
	*j.took = j.meter.now() - begun
	return err
}
