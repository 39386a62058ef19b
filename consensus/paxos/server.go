package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// server is Multi-Paxos as in Paxos Made Simple (Lamport 2001). It changes the node's role, and hands each message to its part.
//
//	phase 1a          server.prepare                               phase1.go
//	phase 1b          server.handlePrepare                         acceptor.go
//	the value (P2c)   reports.valueFor                             candidacy.go
//	phase 2a          leadership.propose                           phase2.go
//	phase 2b (P1a)    server.handleAccept                          acceptor.go
//	chosen values     leadership.countVotes, notice.covers         phase2.go, learn.go
//	new members       server.adoptChosen, leadership.proposable    reconfigure.go, phase2.go
//	reads and leases  leadership.read, acceptor.owesLease          read.go, acceptor.go
type server struct {
	*state
	acceptor acceptor
	fetcher  fetcher
	supplier supplier
	reads    forwardedReads
	book     book
}

func newServer(st *state, cfg *Config) server {
	return server{
		state:    st,
		acceptor: acceptor{state: st},
		fetcher:  fetcher{state: st, due: never},
		supplier: newSupplier(st, cfg),
		book:     newBook(cfg.Voters),
	}
}

// restore sets the volatile state after the replay.
func (s *server) restore() {
	s.supplier.spool.noteSnapshot(s.base.snapshot)
	s.endReplay()
	// The state machine would otherwise apply the log without the writes in the snapshot.
	if s.base.snapshot.Name != "" {
		s.out.Emit(consensus.Installed{Index: s.base.slot, Snapshot: s.base.snapshot})
	}
	s.reads = forwardedReads{state: s.state, ask: part.NewQuestions(s.rand.Uint64())}
	s.configured()
	s.advance()
	if s.cfg.driven {
		s.book.locateAll(s.now, &s.out, s.confs)
	}
}

// beginFollowing starts the election timer of a new incarnation.
func (s *server) beginFollowing() {
	s.becomeFollower("")
	// With other members, an early ballot could break a lease that rests on this node; see assumeLeaderAtStart.
	// A leader that has handed over to this node may have such a lease too.
	followed := !s.promised.IsZero() && s.promised.Node != s.cfg.ID
	if ids := s.memberIDs(); len(ids) == 1 && ids[0] == s.cfg.ID && !followed {
		s.timer.fireAt(s.now) // no other node can lead
	}
}

// step hands a message that counts to its part of the protocol.
func (s *server) step(from coterie.NodeID, m *message, payload []byte) {
	s.seeRound(m.ballot)
	switch m.kind {
	case kindPrepare:
		s.handlePrepare(from, m)
	case kindPromise:
		s.handlePromise(from, m)
	case kindAccept:
		s.handleAccept(from, m, payload)
	case kindAccepted:
		s.handleAccepted(from, m)
	case kindRefused:
		s.handleRefused(from, m)
	case kindLearn:
		s.supplier.handleLearn(from, m)
	case kindChosen:
		s.handleChosen(from, m, payload)
	case kindSnapshot:
		s.handleSnapshot(from, m)
	case kindRead:
		s.handleRead(from, m)
	case kindReadReply:
		s.handleReadReply(m)
	case kindState, kindBase, kindFolder, kindDiskRestored, kindSurvey, kindSurveyReply: // records, and messages of the outer layer
	}
}

func (s *server) tick() {
	switch {
	case s.lead != nil:
		s.lead.tick()
	// A candidate promises its own ballot. An earlier campaign could break the lease that rests on this node, see owesLease.
	case s.now >= s.timer.due:
		s.campaign()
	case s.candidacy != nil:
		s.candidacy.repeatPrepare()
	}
	s.fetcher.tick()
	s.supplier.tick()
	s.reads.tick()
}

// flush ends a batch.
func (s *server) flush() {
	if s.lead != nil {
		s.lead.propose()
	}
	if s.acceptor.ack.due {
		s.acceptor.flushAck()
	}
	s.reads.flush()
	// After a restart without this record, the node could accept a lower ballot, see state.promise.
	if s.records.promiseUnsaved {
		s.saveState()
	}
	s.metrics.Committed += s.delivery.emit(&s.out, &s.log, s.chosen, s.cfg.MaxUnapplied)
	s.flushBook()
	s.delivery.emitLeader(&s.out, consensus.Leader{ID: s.leader, Term: s.promised.Round})
}

// due returns when the next tick has work.
func (s *server) due() instant {
	at := s.timer.due
	switch {
	case s.lead != nil:
		at = min(s.lead.beatDue, s.lead.contact.Until)
	case s.candidacy != nil:
		at = min(at, s.candidacy.retry)
	}
	return min(at, s.reads.ask.Due, s.fetcher.due, s.supplier.snapshots.due())
}

// becomeFollower gives up whatever ballot this node had. Proposals that were never sent are taken back. Proposals that
// were sent and are not chosen yet have an unknown outcome.
func (s *server) becomeFollower(leader coterie.NodeID) {
	l := s.lead
	s.setFollower(leader)
	if l != nil {
		s.timer.noteContact(l.contact.At)
		l.stepDown()
		s.supplier.spool.tend()
	}
	s.timer.randomize(s.now, &s.rand)
}

// resign ends a leadership that lacks a quorum.
func (s *server) resign() {
	s.metrics.Resigned++
	s.becomeFollower("")
}

// heardLeader notes a message of the leader.
func (s *server) heardLeader(from coterie.NodeID) {
	// The answer grants a lease. If this node went on with its poll, or still exempted the former leader, it could break
	// the lease; see owesLease.
	if s.leader != from || s.candidacy != nil {
		s.becomeFollower(from)
	}
	s.timer.hearLeader(s.now)
	if s.timer.leaderLasts() {
		s.noteWorkingLeader()
	}
	s.supplier.spool.tend() // a follower has no Ticks
}

// becomeLeader begins phase 2.
func (s *server) becomeLeader() {
	s.setLeader(newLeadership(s.state))
	s.timer.stop()
	s.fetcher.recv.end()
	s.metrics.Elections++
	s.lead.rebuildPeers()
	s.outer.elected()
}
