package coordinator

import (
	"cmp"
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

	mu    sync.Mutex                      // guards the fields below
	nodes map[coterie.NodeID]*participant // the participants with a call or a missing response
}

// NewAdmission takes Config.MaxOpen and Config.PrepareTimeout.
func NewAdmission(limit int, timeout time.Duration) *Admission {
	return &Admission{limit: limit, timeout: timeout, nodes: map[coterie.NodeID]*participant{}}
}

// participant is the use that the calls make of one node.
type participant struct {
	calls  int
	since  time.Time // the begin of the wait for its response; zero if it has answered
	needed time.Time // the last begin or end of a call with the participant
	vote   bool      // a vote is missing; a node can name its incarnation while its resource hangs
}

// node returns the entry of a participant, and makes it if necessary.
func (a *Admission) node(n coterie.NodeID) *participant {
	p := a.nodes[n]
	if p == nil {
		p = new(participant)
		a.nodes[n] = p
	}
	return p
}

// endWait ends the wait for a participant's response.
func (a *Admission) endWait(n coterie.NodeID, p *participant) {
	p.since, p.vote = time.Time{}, false
	if p.calls == 0 {
		delete(a.nodes, n)
	}
}

// Enter counts a call, or returns coterie.ErrOverloaded.
func (a *Admission) Enter(participants []coterie.NodeID) error {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	var silent, full error
	share := max(1, a.limit/silentShare)
	for _, n := range participants {
		p := a.nodes[n]
		if p == nil {
			continue
		}
		switch {
		case p.since.IsZero():
		case now.Sub(p.needed) > 2*a.timeout:
			a.endWait(n, p) // an aborted transaction needs no vote, so a pause proves nothing
		case silent == nil && p.calls >= share && now.Sub(p.since) >= a.timeout:
			silent = fmt.Errorf("participant %q has not answered for %v, so its limit is %d instead of Config.MaxOpen: %w",
				n, now.Sub(p.since).Round(time.Millisecond), share, coterie.ErrOverloaded)
		}
		p.needed = now
		if full == nil && p.calls >= a.limit {
			full = overloaded(n, p.calls)
		}
	}
	if err := cmp.Or(silent, full); err != nil {
		return err
	}
	for _, n := range participants {
		a.node(n).calls++
	}
	return nil
}

// Leave ends a call that has entered.
func (a *Admission) Leave(participants []coterie.NodeID) {
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, n := range participants {
		p := a.nodes[n]
		p.calls--
		p.needed = now
		// After an early abort no vote is due. So a wait that has ended in time with the last call proves nothing.
		if p.calls == 0 && (p.since.IsZero() || p.vote && now.Sub(p.since) < a.timeout) {
			a.endWait(n, p)
		}
	}
}

// Await notes that the participants must name their incarnations, or vote.
func (a *Admission) Await(vote bool, participants ...coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, n := range participants {
		p := a.node(n)
		if p.since.IsZero() {
			p.since = time.Now()
			p.needed = p.since
		}
		p.vote = p.vote || vote
	}
}

// Heard notes that a participant has named its incarnation, or has voted.
func (a *Admission) Heard(vote bool, n coterie.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if p := a.nodes[n]; p != nil && (vote || !p.vote) {
		a.endWait(n, p)
	}
}
