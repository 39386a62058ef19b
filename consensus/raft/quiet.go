package raft

import (
	"time"

	"github.com/coterie-go/coterie"
)

// quietMode stretches all time-outs of an idle group by quietFactor.
//
//	          enters                                   leaves
//	leader    after Config.QuiesceAfter without work   when there is work (noteWork), or when it steps down
//	follower  by a heartbeat that says so              by another append, by work (noteWork), or when it loses its leader
type quietMode struct{ quiet bool }

const quietFactor = 32

func (q *quietMode) setQuiet(quiet bool) { q.quiet = quiet }

// patience returns the length of the time-out d in the present mode.
func (q *quietMode) patience(d time.Duration) time.Duration {
	if q.quiet {
		return d * quietFactor
	}
	return d
}

// noteWork notes that there is something to do in the group, and wakes the group if it was quiet.
func (s *server) noteWork() {
	if s.lead != nil {
		s.lead.noteWork()
	} else {
		s.ask.wakeLeader()
	}
}

// Liveness passes a failure detector's report on a peer to the Core. A quiesced follower whose leader is suspected expects a
// heartbeat at once. A quiesced leader wakes.
func (c *Core) Liveness(now time.Time, id coterie.NodeID, l coterie.Liveness) {
	c.enter(now)
	leaderSuspected := id == c.state.leader && l != coterie.Alive
	if c.server.lead != nil || leaderSuspected {
		c.server.noteWork()
	}
}
