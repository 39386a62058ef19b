package paxos

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// Ballot numbers a proposal. "Different proposers choose their numbers from disjoint sets" (Lamport 2001, §2.2): a
// proposer's own name is part of it. The zero Ballot is less than any that is used.
type Ballot struct {
	Round uint64         `metric:"gauge"`
	Node  coterie.NodeID `metric:"-"`
}

// Compare orders ballots by round, then by node: -1, 0 or +1.
func (b Ballot) Compare(other Ballot) int {
	if b.Round != other.Round {
		return cmp.Compare(b.Round, other.Round)
	}
	// Suppose that 2.a and 2.b compared as equal. An acceptor that has promised one would vote in both, and two values could be chosen.
	return cmp.Compare(b.Node, other.Node)
}

// Less reports whether b comes before other.
func (b Ballot) Less(other Ballot) bool { return b.Compare(other) < 0 }

// IsZero reports whether b is the zero Ballot, in which no node proposes.
func (b Ballot) IsZero() bool { return b == Ballot{} }

// String formats the ballot as round.node, such as "7.a".
func (b Ballot) String() string { return fmt.Sprintf("%d.%s", b.Round, b.Node) }

func appendBallot(b []byte, v Ballot) []byte {
	return wire.AppendString(wire.AppendUvarint(b, v.Round), v.Node)
}

// readBallot reads a ballot. If its node equals like.Node, it shares that string, so that the common case does not allocate.
func readBallot(r *wire.Reader, like Ballot) Ballot {
	round := readNumber(r)
	node := r.Bytes()
	if string(node) == string(like.Node) {
		return Ballot{round, like.Node}
	}
	return Ballot{round, coterie.NodeID(node)}
}

// maxNumber bounds every slot and round from outside, so that no sum of two overflows.
const maxNumber = 1 << 62

func readNumber(r *wire.Reader) uint64 {
	v := r.Uvarint()
	// After an overflow, a proposer would use a low ballot again. That ballot could get two values, whose votes would add up.
	if v > maxNumber {
		r.Fail("number %d out of range", v)
	}
	return v
}

// Proposal is a ballot and the value proposed in it. A ballot has one value only.
type Proposal struct {
	Ballot Ballot
	Value  []byte // must not be changed
}

// Acceptor is the role that promises ballots and accepts proposals (Lamport 2001, §2.2). Persist its State before you send a
// response, and call Restore after a crash. The zero Acceptor is ready to use. It is not safe for concurrent use.
type Acceptor struct {
	promised Ballot
	accepted Proposal
}

// Restore loads the state that a previous incarnation has saved.
func (a *Acceptor) Restore(promised Ballot, accepted Proposal) {
	a.promised = promised
	a.accepted = accepted
}

// State returns the state that must be durable: the highest ballot promised, and the newest proposal accepted. The
// ballot of that proposal is zero if none was accepted.
func (a *Acceptor) State() (promised Ballot, accepted Proposal) { return a.promised, a.accepted }

// Prepare handles phase 1a. Unless it has promised a higher ballot, the acceptor promises to accept nothing lower than b. It
// then returns the highest proposal that it has accepted. Prepare is idempotent.
func (a *Acceptor) Prepare(b Ballot) (accepted Proposal, ok bool) {
	// Suppose that a late Prepare of ballot 1 lowers a promise of ballot 2. Each ballot could then choose its own value.
	if b.Less(a.promised) || b.IsZero() {
		return Proposal{}, false
	}
	a.promised = b
	return a.accepted, true
}

// Accept handles phase 2a: the proposal is accepted unless a higher ballot was promised (P1a).
func (a *Acceptor) Accept(p Proposal) bool {
	// Suppose that this acceptor has reported no value to ballot 2, which proposes y. With a vote for x in ballot 1,
	// both could be chosen.
	// A vote in the zero Ballot would read as no vote, and stay hidden from phase 1.
	if p.Ballot.Less(a.promised) || p.Ballot.IsZero() {
		return false
	}
	a.promised = p.Ballot
	a.accepted = p
	return true
}

// Proposer is the role that gets a value chosen (Lamport 2001, §2.2). Every phase 1 quorum must meet every phase 2
// quorum (Howard, Malkhi and Spiegelman 2016). It needs no disk, as long as it never uses a ballot twice. The rounds of
// Begin only go up. After a restart, call After with a ballot whose round is at least as high as any round used before.
// It is not safe for concurrent use.
type Proposer struct {
	id       coterie.NodeID
	quorums  quorum.ReadWrite
	round    uint64 // the highest round that the proposer has seen
	own      []byte // the value to propose if no promise reports a value
	promises quorum.Tally
	highest  Proposal // the highest proposal that a promise has reported
	proposal Proposal // the proposal of phase 2; its ballot is zero in phase 1
}

// NewProposer returns a Proposer whose ballots carry id.
func NewProposer(id coterie.NodeID, quorums quorum.ReadWrite) *Proposer {
	return &Proposer{id: id, quorums: quorums}
}

// After makes the proposer use only ballots of higher rounds than b. Call it with the last ballot from before a
// restart, and with the ballot of a rejection.
// A ballot that is used twice could get two values, whose votes would add up.
func (p *Proposer) After(b Ballot) { p.round = max(p.round, b.Round) }

// Begin starts phase 1 of a new ballot. Send the ballot to the acceptors as Prepare. The proposer tries to get value
// chosen. With a nil value it only discovers an existing value.
func (p *Proposer) Begin(value []byte) Ballot {
	p.round++
	b := Ballot{p.round, p.id}
	p.own = value
	p.highest = Proposal{}
	p.proposal = Proposal{}
	p.promises = quorum.NewTally(p.quorums.Read(), b.Round)
	return b
}

// Ballot returns the current ballot.
func (p *Proposer) Ballot() Ballot { return Ballot{p.round, p.id} }

// Promise counts an acceptor's promise. When a quorum has promised, it returns the proposal of phase 2a, once. Its
// Value is "the value of the highest-numbered proposal among the responses", or the proposer's own value if there is
// none. The Value is nil if both are missing: then nothing has been chosen, nor can be in a lower ballot. Promises are
// counted by acceptor and ballot, so duplicate and late promises are harmless.
func (p *Proposer) Promise(from coterie.NodeID, b Ballot, accepted Proposal) (proposal Proposal, ready bool) {
	// A promise of an earlier ballot would hide the values accepted since. A promise after the quorum could give the
	// ballot a second value.
	if b != p.Ballot() || p.promises.Outcome() != quorum.Pending {
		return Proposal{}, false
	}
	// Suppose that only a accepts x in ballot 1, and b and c choose y in ballot 2. A proposal of x would replace the chosen value.
	if p.highest.Ballot.Less(accepted.Ballot) {
		p.highest = accepted
	}
	// Fewer promises could all come from acceptors that have missed a chosen value.
	if p.promises.Add(from, true) != quorum.Won {
		return Proposal{}, false
	}
	p.proposal = Proposal{p.Ballot(), p.own}
	// The reported value may be chosen already. The proposer's own value would be a second one.
	if !p.highest.Ballot.IsZero() {
		p.proposal.Value = p.highest.Value
	}
	return p.proposal, true
}

// Proposal returns the proposal of the current ballot; its Ballot is zero during phase 1.
func (p *Proposer) Proposal() Proposal { return p.proposal }

// Learner is the role that discovers the chosen value (Lamport 2001, §2.3): a value that a quorum has accepted in one
// ballot. It is not safe for concurrent use.
type Learner struct {
	quorums quorum.ReadWrite
	ballots map[Ballot]*quorum.Tally // the ballots that are being counted, at most maxBallots
	newest  Ballot
	value   []byte
	chosen  bool
}

// NewLearner returns a Learner.
func NewLearner(quorums quorum.ReadWrite) *Learner {
	return &Learner{quorums: quorums, ballots: map[Ballot]*quorum.Tally{}}
}

// maxBallots is how many ballots a Learner counts at a time. If it drops a ballot too early, a later ballot brings the
// value again.
const maxBallots = 16

// Accepted records an acceptor's vote for a proposal, and reports whether that shows a value to be chosen.
func (l *Learner) Accepted(from coterie.NodeID, p Proposal) (chosen bool) {
	// The zero ballot says that the acceptor has accepted nothing. A quorum of such reports would choose a value that nobody proposed.
	if l.chosen || p.Ballot.IsZero() {
		return false
	}
	// Each ballot has its own tally. Suppose that a accepts x in ballot 1, c accepts y in ballot 2, and b accepts x in ballot 3. A
	// majority holds x, but ballot 4 may hear a and c, and choose y.
	t := l.ballots[p.Ballot]
	if t == nil {
		if len(l.ballots) >= maxBallots {
			if p.Ballot.Less(l.newest) {
				return false
			}
			clear(l.ballots)
		}
		tally := quorum.NewTally(l.quorums.Write(), p.Ballot.Round)
		t = &tally
		l.ballots[p.Ballot] = t
		if l.newest.Less(p.Ballot) {
			l.newest = p.Ballot
		}
	}
	// With fewer votes, a later ballot could miss the value in phase 1, and choose another one.
	if t.Add(from, true) != quorum.Won {
		return false
	}
	l.Learn(p.Value)
	return true
}

// Learn takes a chosen value from another learner.
func (l *Learner) Learn(value []byte) {
	l.chosen = true
	l.value = slices.Clip(value) // callers share the value, and may append to it
	l.ballots = nil
}

// Chosen returns the chosen value, if it is known.
func (l *Learner) Chosen() (value []byte, ok bool) { return l.value, l.chosen }

// UnmarshalJSON returns an error, because JSON does not hold the whole state.
// An acceptor that was restored from JSON would break its promises.
func (a *Acceptor) UnmarshalJSON([]byte) error { return wire.RefuseJSON(a) }
