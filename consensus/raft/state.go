package raft

import "github.com/coterie-go/coterie"

// State is the state of a node in its term: follower, candidate or leader (§5.1).
type State uint8

// StateRole is the old name of [State].
//
// Deprecated: use [State].
type StateRole = State

// The states of a node. A PreCandidate checks whether it could win an election before it increments its term (thesis §9.6).
const (
	Follower State = iota
	PreCandidate
	Candidate
	Leader
)

// String returns "follower", "pre-candidate", "candidate" or "leader".
func (r State) String() string {
	return [...]string{"follower", "pre-candidate", "candidate", "leader"}[r]
}

// state is the box "State" of figure 2, without the leader's share, which is the tracker. All parts read it. Only the methods of
// state, termState and logState change it. No term in the log exceeds the node's term.
type state struct {
	env
	termState
	logState

	mayLead bool // see findSelf
	witness bool // this node holds no data

	journal journal
	folder  *folder // the outer layer's share of each base record
}

func newState(cfg Config, f *folder) *state {
	s := &state{env: env{cfg: cfg.settings()}, folder: f}
	s.logState = logState{env: &s.env, base: base{members: cfg.bootstrap()}} // a record may replace the base
	s.rand.Seed(cfg.Seed, 0x72616674)
	return s
}

// findSelf finds the role of this node in its configuration. admitted is the answer of questions.admitsAsLeader.
// See lacksCommands and campaign for the writes that a witness or a lost disk would lose.
func (s *state) findSelf(admitted bool) {
	s.witness = s.conf.isWitness(s.cfg.ID) || s.lacksCommands()
	s.mayLead = admitted && !s.witness && s.electable()
}

// termState is a node's place in its term (§5.1). The term only grows, and each term has at most one vote.
type termState struct {
	term    uint64         // currentTerm
	vote    coterie.NodeID // votedFor
	unsaved bool           // the term or the vote is in no record yet
	role    State
	leader  coterie.NodeID // "" if no leader is known
}

// enterTerm begins a later term, in which the node has not voted.
func (t *termState) enterTerm(term uint64) {
	t.term = term
	t.vote = ""
	t.unsaved = true
}

// votedForOther reports whether the vote of this term is spent (§5.2).
//
// Suppose that a and c campaign in term 2, and each has its own vote. If b voted for both, the term would have two leaders.
func (t *termState) votedForOther(candidate coterie.NodeID) bool {
	return t.vote != "" && t.vote != candidate
}

// voteFor spends the vote of this term, unless it is spent already. See votedForOther for the two leaders.
func (t *termState) voteFor(candidate coterie.NodeID) {
	if t.vote == "" {
		t.vote = candidate
		t.unsaved = true
	}
}

func (t *termState) setRole(role State, leader coterie.NodeID) {
	t.role = role
	t.leader = leader
}

// restoreTerm takes the term and the vote from a record.
func (t *termState) restoreTerm(term uint64, vote coterie.NodeID) {
	t.term = term
	t.vote = vote
}

func (t *termState) markSaved() { t.unsaved = false }

func (t *termState) notLeader() error { return &coterie.NotLeaderError{Leader: t.leader} }
