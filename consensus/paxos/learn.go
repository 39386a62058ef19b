package paxos

import "github.com/coterie-go/coterie"

// notice is a leader's statement that all slots through a slot are chosen. The leader has proposed one value for each slot
// in its ballot. A node that has accepted a value in that ballot therefore holds the chosen value.
type notice struct {
	ballot  Ballot
	through uint64
}

// covers reports whether a value that is accepted in the slot and the ballot is chosen.
//
// Suppose that only c accepts x in ballot 1, and that a and b choose y in ballot 2. Then c hears that the slot is chosen.
// If c did not compare the ballots, it would apply x.
func (n *notice) covers(slot uint64, ballot Ballot) bool {
	return slot <= n.through && ballot == n.ballot
}

// follow forgets the notice of another ballot.
//
// Suppose that c holds x from ballot 1, and the leader of ballot 2 reports the slot as chosen. Under the old ballot, c would apply x.
func (n *notice) follow(ballot Ballot) {
	if ballot != n.ballot {
		*n = notice{ballot: ballot}
	}
}

func (n *notice) reset() { *n = notice{} }

// extend raises the notice, and marks the newly covered slots of the log as chosen. It skips the slots through after.
func (n *notice) extend(log *slotLog, after, through uint64) {
	// A slot after through may lack its quorum, and a later ballot could replace its value.
	for i := max(n.through, after) + 1; i <= min(through, log.last()); i++ {
		// A value of an earlier ballot may differ from the chosen value, see covers.
		if s, _ := log.at(i); s.state == accepted && log.ballot(s.ballot) == n.ballot {
			s.choose()
		}
	}
	n.through = max(n.through, through)
}

// learnFromLeader notes that all slots through the given slot are chosen, according to the leader of a ballot.
func (s *server) learnFromLeader(from coterie.NodeID, ballot Ballot, through uint64) {
	s.state.told.follow(ballot)
	s.state.told.extend(&s.state.log, s.state.chosen, through)
	s.advance()
	s.fetcher.noteChosen(from, through)
}

// handleChosen learns a run of chosen values, and asks for the next.
func (s *server) handleChosen(from coterie.NodeID, m *message, payload []byte) {
	last := m.last()
	if last <= s.state.chosen || m.count == 0 {
		return // the run brings nothing new
	}
	// The replay would take the record of a distant run for a sign of compaction, and drop the slots before it; see replayRun.
	if m.first > s.state.chosen+1 {
		s.fetcher.noteGap(from)
		return
	}
	if s.state.lead != nil && s.state.lead.deposedBy(m) {
		s.becomeFollower("")
	}
	for i := range m.entries {
		if n := m.first + uint64(i); n > s.state.chosen {
			v := m.value(i)
			s.state.learnValue(n, &v)
		}
	}
	s.state.save(payload, last)
	s.state.metrics.Learned += last - s.state.chosen
	s.book.setSource(from)
	s.advance()
	s.fetcher.noteChosen(from, m.chosen)
	if s.fetcher.lacksSlots() {
		s.fetcher.paceQuestions(from, m.chosen)
	}
}

// advance finds out how far all slots are chosen.
func (s *server) advance() {
	before := s.state.chosen
	for {
		e := s.state.takeChosen()
		if e == nil {
			break
		}
		// A node that skipped a configuration would count the wrong quorums, see countVotes. So would a node that took a command for one.
		if e.Internal && len(e.Command) > 0 {
			s.adoptChosen(s.state.chosen, e.Command)
		}
	}
	if s.state.chosen == before {
		return
	}
	for _, conf := range s.state.confs {
		if conf.from > before+1 && conf.from <= s.state.chosen+1 {
			s.state.saveState() // the former members may be gone after a restart
			if s.state.lead != nil {
				s.state.lead.rebuildPeers() // an older configuration has ended
			}
			s.state.outer.peersChanged()
			break
		}
	}
	s.fetcher.stopIfCaughtUp()
	if s.state.lead != nil {
		s.state.lead.skipChosen()
		s.settle()
	}
}
