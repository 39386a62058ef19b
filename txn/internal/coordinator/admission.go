package coordinator

import (
	"fmt"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

// silentShare divides Config.MaxOpen for a silent participant. The rest of the places stays free at its partners.
const silentShare = 16

// Admission bounds the calls of Run. A call takes a place of each of its participants. So the calls that wait for one
// silent participant would take all places of its partners, if they had the same limit. It is safe for concurrent use.
type Admission struct {
	limit   int           // Config.MaxOpen
	timeout time.Duration // Config.PrepareTimeout

	mu    sync.Mutex // guards the fields below
	open  Load
	waits map[coterie.NodeID]wait // of the participants that have not answered
}

// NewAdmission takes Config.MaxOpen and Config.PrepareTimeout.
func NewAdmission(limit int, timeout time.Duration) *Admission {
	return &Admission{limit: limit, timeout: timeout, waits: map[coterie.NodeID]wait{}}
}

// wait is the time for which a participant has not answered.
type wait struct {
	since  time.Time
	needed time.Time // the last begin or end of a call with the participant
	vote   bool      // a vote is missing; a node can name its incarnation while its resource hangs
}

// Enter counts a call, or returns coterie.ErrOverloaded.
func (a *Admission) Enter(participants []coterie.NodeID) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	var silent []coterie.NodeID
	for _, n := range participants {
		if w, ok := a.waits[n]; ok && time.Since(w.needed) > 2*a.timeout {
			delete(a.waits, n) // an aborted transaction needs no vote, so a pause proves nothing
		} else if ok && time.Since(w.since) >= a.timeout {
			silent = append(silent, n)
		}
	}
	a.need(participants)
	limit := max(1, a.limit/silentShare)
	for _, n := range silent {
		if a.open.Check([]coterie.NodeID{n}, limit) != nil {
			return fmt.Errorf("participant %q has not answered for %v, so its limit is %d instead of Config.MaxOpen: %w",
				n, time.Since(a.waits[n].since).Round(time.Millisecond), limit, coterie.ErrOverloaded)
		}
	}
	err := a.open.Check(participants, a.limit)
	if err == nil {
		a.open.Add(participants...)
	}
	return err
}

// Leave ends a call that has entered.
func (a *Admission) Leave(participants []coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.open.Remove(participants...)
	a.need(participants)
	for _, n := range participants {
		// After an early abort no vote is due. So a wait that has ended in time with the last call proves nothing.
		if w := a.waits[n]; w.vote && time.Since(w.since) < a.timeout && a.open.Check([]coterie.NodeID{n}, 1) == nil {
			delete(a.waits, n)
		}
	}
}

func (a *Admission) need(participants []coterie.NodeID) {
	for _, n := range participants {
		if w, ok := a.waits[n]; ok {
			w.needed = time.Now()
			a.waits[n] = w
		}
	}
}

// Await notes that the participants must name their incarnations, or vote.
func (a *Admission) Await(vote bool, participants ...coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, n := range participants {
		w, ok := a.waits[n]
		if !ok {
			now := time.Now()
			w = wait{since: now, needed: now}
		}
		w.vote = w.vote || vote
		a.waits[n] = w
	}
}

// Heard notes that a participant has named its incarnation, or has voted.
func (a *Admission) Heard(vote bool, n coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if vote || !a.waits[n].vote {
		delete(a.waits, n)
	}
}
