package paxos

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// FastSynodConfig configures a FastSynod.
type FastSynodConfig struct {
	ID        coterie.NodeID   // required; a node that only proposes need not be an acceptor
	Acceptors []coterie.NodeID // required; quorum.FastPaxos gives their quorums
	Seed      uint64           // required; must differ for each incarnation
	Timeout   time.Duration    // the timeout of the fast round and of the first classic round; default 100 ms
}

// FastSynod is for study: it is Fast Paxos (Lamport 2006). Use [Synod] to choose one value. Package epaxos, also for study,
// replicates a state machine without a leader.
//
// Round 0 is fast: each acceptor votes for the first value that it gets from any proposer. About three quarters of the
// acceptors choose a value in one round trip. After a collision or a timeout the proposer coordinates classic rounds. They
// need a majority and two more round trips.
//
// Its nodes choose one proposed value, under the fault model of a Synod, and emit [Chosen]. A node that misses the decision learns
// the value by a proposal of its own. It is a coterie.Core, and is not safe for concurrent use.
type FastSynod struct {
	synod *Synod // runs the classic rounds
	fast  quorum.System

	want  []byte    // not nil while this node waits for the fast round
	due   time.Time // the end of that wait
	votes votes     // the votes of the fast round

	ballot   Ballot // the classic round that this node coordinates
	promises votes
}

// votes holds the newest vote of each acceptor that has answered. The zero Proposal says that it has not voted.
type votes map[coterie.NodeID]Proposal

// fastRound is below every ballot of a Proposer, and above the zero Ballot.
var fastRound = Ballot{Node: "fast"}

// The messages of the fast round are format | kind | value.
const (
	fastPropose = 96
	fastVoted   = 97 // without a value if the acceptor has no vote of the fast round to report
)

// NewFastSynod returns the FastSynod of one node.
func NewFastSynod(cfg FastSynodConfig) (*FastSynod, error) {
	classic, fast := quorum.FastPaxos(cfg.Acceptors...)
	quorums, err := quorum.Symmetric(classic)
	shared := SynodConfig{ID: cfg.ID, Quorums: quorums, Seed: cfg.Seed, Timeout: cfg.Timeout}
	if err != nil {
		v := shared.faults()
		v.Add(fmt.Errorf("paxos: FastSynodConfig.Acceptors: %w", err))
		return nil, v.Err()
	}
	synod, err := NewSynod(shared)
	if err != nil {
		return nil, err
	}
	return &FastSynod{synod: synod, fast: fast, votes: votes{}, promises: votes{}}, nil
}

func encodeFast(kind byte, value []byte) []byte { return wire.AppendBytes([]byte{format, kind}, value) }

func isFast(payload []byte) bool {
	return len(payload) >= 2 && payload[0] == format && (payload[1] == fastPropose || payload[1] == fastVoted)
}

func decodeFast(payload []byte) ([]byte, error) {
	r := wire.NewReader(payload[2:])
	value := r.Bytes()
	if value == nil && payload[1] == fastPropose {
		r.Fail("an empty value")
	}
	return value, r.Done()
}

// Propose sends a copy of a value straight to the acceptors. The value must not be empty.
func (s *FastSynod) Propose(now time.Time, value []byte) error {
	if len(value) == 0 {
		return errors.New("paxos: the value is empty")
	}
	if _, chosen := s.synod.learner.Chosen(); chosen || s.synod.wants {
		return s.synod.Propose(now, value)
	}
	if s.want == nil {
		s.want = slices.Clone(value)
		s.due = now.Add(s.synod.cfg.Timeout)
		payload := encodeFast(fastPropose, value)
		for _, id := range s.fast.Nodes() {
			s.synod.out.Send(id, payload)
		}
	}
	return nil
}

// Step handles one message.
func (s *FastSynod) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	if !isFast(payload) {
		var m synodMessage
		// The Proposer alone could select a value that has lost the fast round, see votes.choose.
		if m.decode(payload) == nil && m.kind == synodPromise {
			s.handlePromise(from, m)
		}
		return s.synod.Step(now, from, payload)
	}
	value, err := decodeFast(payload)
	switch {
	case err != nil:
	case payload[1] == fastPropose:
		s.handlePropose(from, value)
	// The vote of a node that is not an acceptor could complete a fast quorum, whose value a coordinator would miss.
	case s.want != nil && !s.synod.told && s.fast.Has(from):
		s.handleVoted(now, from, value)
	}
	return err
}

func (s *FastSynod) handlePropose(from coterie.NodeID, value []byte) {
	acceptor := &s.synod.acceptor
	// An acceptor votes once in the fast round. With a second vote, two values could each get a fast quorum.
	if acceptor.promised.IsZero() {
		acceptor.Accept(Proposal{fastRound, value})
		s.synod.saveAcceptor()
	}
	var vote []byte
	// Votes of different rounds must not add up to a quorum, see Learner.Accepted.
	if acceptor.accepted.Ballot == fastRound {
		vote = acceptor.accepted.Value
	}
	s.synod.out.Send(from, encodeFast(fastVoted, vote))
}

func (s *FastSynod) handleVoted(now time.Time, from coterie.NodeID, value []byte) {
	vote := Proposal{fastRound, value}
	s.votes[from] = vote
	// A majority is not enough. Suppose that a and b vote for x, and c for y. A coordinator that hears b and c could choose y.
	if value != nil && s.votes.count(vote) >= s.fast.Smallest() {
		s.synod.learner.Learn(value)
		s.synod.chosen(value)
	} else if best := s.votes.choose(s.fast); best.Value == nil || !s.votes.mayHaveChosen(best, s.fast) {
		s.beginClassic(now)
	}
}

func (s *FastSynod) beginClassic(now time.Time) {
	_ = s.synod.Propose(now, s.want) // the value is not empty
	s.want = nil
}

// handlePromise replaces the Proposer's choice, which assumes one value in each round.
func (s *FastSynod) handlePromise(from coterie.NodeID, m synodMessage) {
	// A promise of an earlier ballot hides later votes, and a node that is not an acceptor distorts the count. Either could make choose
	// miss the chosen value.
	if m.ballot != s.synod.proposer.Ballot() || !s.fast.Has(from) {
		return
	}
	// The stored promises of an earlier ballot hide later votes too.
	if m.ballot != s.ballot {
		s.ballot = m.ballot
		s.promises = votes{}
	}
	s.promises[from] = Proposal{m.accepted, m.value}
	s.synod.proposer.highest = s.promises.choose(s.fast)
}

func (v votes) count(p Proposal) (n int) {
	for _, vote := range v {
		// The fast round has several values. If the votes for x counted for y too, both could seem chosen.
		if vote.Ballot == p.Ballot && bytes.Equal(vote.Value, p.Value) {
			n++
		}
	}
	return n
}

// mayHaveChosen reports whether the voters for p and the silent acceptors together are a fast quorum.
// The silent acceptors may all have voted for p. Without them, a coordinator could replace a chosen value; see choose.
func (v votes) mayHaveChosen(p Proposal, fast quorum.System) bool {
	return v.count(p)+fast.Len()-len(v) >= fast.Smallest()
}

// choose is the coordinator's rule. Only the highest round counts. In it, the value wins that a fast quorum may have chosen.
// The votes of a classic quorum leave at most one such value. Without such a value, any vote of that round is safe.
//
// Suppose that four of five acceptors choose x in the fast round, and a coordinator hears y, x and x. A proposal of y would get a
// second value chosen. For the highest round, see meta.outranks.
func (v votes) choose(fast quorum.System) (choice Proposal) {
	for _, id := range fast.Nodes() {
		if vote := v[id]; choice.Ballot.Less(vote.Ballot) || vote.Ballot == choice.Ballot && v.mayHaveChosen(vote, fast) {
			choice = vote
		}
	}
	return choice
}

// Replay restores one record.
func (s *FastSynod) Replay(record []byte) error { return s.synod.Replay(record) }

// Tick begins a classic round if the previous round has chosen nothing in time.
func (s *FastSynod) Tick(now time.Time) {
	if s.want != nil && !s.synod.told && !now.Before(s.due) {
		s.beginClassic(now)
	}
	s.synod.Tick(now)
}

// Ready ends a batch.
func (s *FastSynod) Ready() coterie.Ready {
	if s.want != nil && !s.synod.told {
		s.synod.out.Wake(s.due)
	}
	return s.synod.Ready()
}

// Describe returns a one-line summary of a message or record, for traces.
func (s *FastSynod) Describe(payload []byte) string {
	if !isFast(payload) {
		return s.synod.Describe(payload)
	}
	value, err := decodeFast(payload)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("%s value=%q", [...]string{"FastPropose", "FastVoted"}[payload[1]-fastPropose], value)
}
