package paxos

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/quorum"
)

// SynodConfig configures a Synod.
type SynodConfig struct {
	ID      coterie.NodeID   // required
	Quorums quorum.ReadWrite // required; its nodes are the acceptors; reads are phase 1, writes phase 2
	// Learners are sent the value once, when this node learns it. The acceptors get it too. A learner that
	// misses the value may call Read.
	Learners []coterie.NodeID
	Seed     uint64 // required; must differ for each incarnation; seeds the backoff between ballots
	// Timeout is how long the first ballot may take. It doubles with each failed ballot. The pause before the
	// next ballot doubles too, with random jitter. While no quorum responds, both double only three times.
	// Default 100 ms.
	Timeout time.Duration
}

// Synod is single-decree Paxos (Lamport 1998, §2; 2001, §2): its nodes choose one value, which never changes. Every node
// may propose, and every node learns the value. The nodes of the quorums are acceptors and need a durable journal. It
// is a coterie.Core.
//
// A Synod is not safe for concurrent use.
type Synod struct {
	cfg      SynodConfig
	rand     rand.PCG
	out      coterie.Outbox
	acceptor Acceptor
	proposer *Proposer
	learner  *Learner
	nodes    []coterie.NodeID // acceptors and learners

	want  []byte // the value that this node proposes
	wants bool   // a ballot is wanted, for want or for a read
	busy  bool   // a ballot is in progress
	due   time.Time
	retry retries
	told  bool // Chosen was emitted
	reads bool // a Read waits
	late  bool // a Read began after the current ballot, so the ballot's result may be stale for it
	saves int
}

// Chosen is an event of a Synod: this value is chosen.
type Chosen struct {
	Value []byte
}

// Unchosen is an event of a Synod, a result of Read: no value was chosen before the Read began.
type Unchosen struct{}

// faults checks the fields that a FastSynodConfig has too.
func (cfg SynodConfig) faults() *valid.Faults {
	v := valid.New("paxos: SynodConfig.")
	v.Refuse(cfg.ID == "", "ID is empty")
	v.Refuse(cfg.Seed == 0, "Seed is 0")
	v.Refuse(cfg.Timeout < 0, "Timeout %v is negative", cfg.Timeout)
	return v
}

// NewSynod returns the Synod of one node.
func NewSynod(cfg SynodConfig) (*Synod, error) {
	v := cfg.faults()
	v.Refuse(len(cfg.Quorums.Nodes()) == 0, "Quorums has no nodes")
	if err := v.Err(); err != nil {
		return nil, err
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = 100 * time.Millisecond
	}
	s := &Synod{
		cfg: cfg, proposer: NewProposer(cfg.ID, cfg.Quorums), learner: NewLearner(cfg.Quorums),
		nodes: cfg.Quorums.Nodes(),
	}
	for _, id := range append(slices.Clone(cfg.Learners), cfg.ID) {
		if !slices.Contains(s.nodes, id) {
			s.nodes = append(s.nodes, id)
		}
	}
	s.rand.Seed(cfg.Seed, 0x73796e6f64)
	return s, nil
}

// The messages of a Synod, and its record, are format | kind | ballot | kind's own.
type synodKind byte

const (
	synodPrepare  synodKind = iota + 64 // 1a
	synodPromise                        // 1b: ballot, the proposal accepted before
	synodAccept                         // 2a: value
	synodAccepted                       // 2b: value
	synodRejected                       // the ballot that was promised instead
	synodChosen                         // value
	synodState                          // record: promised, the proposal accepted
	synodBegun                          // record: this ballot is used
)

type synodMessage struct {
	kind     synodKind
	ballot   Ballot
	accepted Ballot
	value    []byte
}

func (m *synodMessage) encode() []byte {
	b := appendBallot([]byte{format, byte(m.kind)}, m.ballot)
	switch m.kind {
	case synodPromise, synodState:
		b = wire.AppendBytes(appendBallot(b, m.accepted), m.value)
	case synodAccept, synodAccepted, synodChosen:
		b = wire.AppendBytes(b, m.value)
	case synodPrepare, synodRejected, synodBegun:
	}
	return b
}

func (m *synodMessage) decode(payload []byte) error {
	r := wire.NewReader(payload)
	// A payload of a newer format could decode as another promise or value, and a second value could be chosen.
	if _, err := r.Format(format, "paxos synod message"); err != nil {
		return err
	}
	m.kind = synodKind(r.Byte())
	m.ballot = readBallot(&r, Ballot{})
	switch m.kind {
	case synodPrepare, synodRejected, synodBegun:
	case synodPromise, synodState:
		m.accepted = readBallot(&r, Ballot{})
		m.value = r.Bytes()
	case synodAccept, synodAccepted, synodChosen:
		m.value = r.Bytes()
	default:
		r.Fail("unknown kind %d", m.kind)
	}
	// A promise that is cut short would report no value, and could hide the chosen one.
	return r.Done()
}

// Replay restores the acceptor's state, or a ballot that was begun.
func (s *Synod) Replay(record []byte) error {
	var m synodMessage
	// A skipped record may hold a promise or a vote. Without it, the acceptor could help to choose a second value.
	if err := m.decode(record); err != nil {
		return err
	}
	switch m.kind {
	// An acceptor that forgot its promise or its vote could help to choose a second value, see Acceptor.Accept.
	case synodState:
		s.acceptor.Restore(m.ballot, Proposal{m.accepted, m.value})
		s.proposer.After(m.ballot)
	// A ballot that is used again could get a second value, see Proposer.After.
	case synodBegun:
		s.proposer.After(m.ballot)
	case synodChosen:
		s.learner.Learn(m.value)
	case synodPrepare, synodPromise, synodAccept, synodAccepted, synodRejected:
		return fmt.Errorf("%w: kind %d is not a record", wire.ErrMalformed, m.kind)
	}
	return nil
}

// Propose asks for a value to be chosen. Chosen reports the chosen value, which may be another value. It rejects an empty value.
// Propose copies the value.
func (s *Synod) Propose(now time.Time, value []byte) error {
	// An empty value decodes as none. A Read would report Unchosen although it is chosen, see phase2.
	if len(value) == 0 {
		return errors.New("paxos: the value is empty")
	}
	s.want = slices.Clone(value)
	s.wants = true
	s.begin(now)
	return nil
}

// Read asks whether a value is chosen, linearizably: the result is Chosen or Unchosen. A value that some acceptor has
// accepted is brought to a quorum before it is reported. Otherwise one Read could see it and a later one not (CASSANDRA-12126).
//
// Unchosen comes only from a ballot that began after the newest Read. So wait for each result before you poll again.
func (s *Synod) Read(now time.Time) {
	s.late = s.busy
	s.reads = true
	s.wants = true
	s.begin(now)
}

// begin starts a ballot unless one is in progress.
func (s *Synod) begin(now time.Time) {
	if value, ok := s.learner.Chosen(); ok {
		s.chosen(value)
		return
	}
	if s.busy {
		return
	}
	s.busy = true
	s.late = false
	s.due = now.Add(s.retry.timeout(s.cfg.Timeout))
	s.proposer.After(Ballot{Round: s.proposer.Ballot().Round + s.retry.skippedRounds(s.want != nil)})
	b := s.proposer.Begin(s.want)
	// The ballot must never be used again, also if none of the acceptors is this node.
	s.save(synodMessage{kind: synodBegun, ballot: b})
	s.sendAcceptors(synodMessage{kind: synodPrepare, ballot: b})
}

func (s *Synod) save(m synodMessage) {
	s.out.Save(m.encode())
	s.saves++
	if s.saves%64 == 0 {
		// The two records below replace all earlier records. Without either, a restart could get a second value chosen; see Replay.
		promised, accepted := s.acceptor.State()
		state := synodMessage{kind: synodState, ballot: promised, accepted: accepted.Ballot, value: accepted.Value}
		begun := synodMessage{kind: synodBegun, ballot: s.proposer.Ballot()}
		s.out.Save(state.encode())
		s.out.Save(begun.encode())
		s.out.Keep(2)
	}
}

func (s *Synod) sendAcceptors(m synodMessage) {
	payload := m.encode()
	for _, id := range s.cfg.Quorums.Nodes() {
		s.out.Send(id, payload)
	}
}

// Step handles one message.
func (s *Synod) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	var m synodMessage
	if err := m.decode(payload); err != nil {
		return err
	}
	switch m.kind {
	case synodPrepare:
		// Two proposers in one ballot could give it two values, and their votes would add up.
		if m.ballot.Node != from {
			return fmt.Errorf("paxos: %s prepares ballot %v, which belongs to another node", from, m.ballot)
		}
		s.handlePrepare(from, m)
	case synodPromise:
		s.retry.noteResponse(s.cfg.Quorums.Set(from), false)
		if proposal, ready := s.proposer.Promise(from, m.ballot, Proposal{m.accepted, m.value}); ready {
			s.phase2(now, proposal)
		}
	case synodAccept:
		// The ballot could get a second value, as above.
		if m.ballot.Node != from {
			return fmt.Errorf("paxos: %s proposes in ballot %v, which belongs to another node", from, m.ballot)
		}
		s.handleAccept(from, m)
	case synodAccepted:
		if s.learner.Accepted(from, Proposal{m.ballot, m.value}) {
			s.chosen(m.value)
		}
	case synodRejected:
		// The next ballot is higher. It begins after a pause, so that two competing proposers do not stop each other
		// forever.
		s.retry.noteResponse(s.cfg.Quorums.Set(from), true)
		s.proposer.After(m.ballot)
	case synodChosen:
		if _, known := s.learner.Chosen(); !known {
			s.learner.Learn(m.value)
			s.chosen(m.value)
		}
	case synodState, synodBegun:
		return fmt.Errorf("%w: kind %d is a record, not a message", wire.ErrMalformed, m.kind)
	}
	return nil
}

func (s *Synod) handlePrepare(from coterie.NodeID, m synodMessage) {
	if value, ok := s.learner.Chosen(); ok {
		response := synodMessage{kind: synodChosen, value: value}
		s.out.Send(from, response.encode())
		return
	}
	accepted, ok := s.acceptor.Prepare(m.ballot)
	if !ok {
		s.reject(from)
		return
	}
	s.saveAcceptor()
	response := synodMessage{kind: synodPromise, ballot: m.ballot, accepted: accepted.Ballot, value: accepted.Value}
	s.out.Send(from, response.encode())
}

func (s *Synod) handleAccept(from coterie.NodeID, m synodMessage) {
	if value, ok := s.learner.Chosen(); ok {
		response := synodMessage{kind: synodChosen, value: value}
		s.out.Send(from, response.encode())
		return
	}
	if !s.acceptor.Accept(Proposal{m.ballot, m.value}) {
		s.reject(from)
		return
	}
	s.saveAcceptor()
	response := synodMessage{kind: synodAccepted, ballot: m.ballot, value: m.value}
	s.out.Send(from, response.encode())
}

func (s *Synod) reject(from coterie.NodeID) {
	promised, _ := s.acceptor.State()
	response := synodMessage{kind: synodRejected, ballot: promised}
	s.out.Send(from, response.encode())
}

func (s *Synod) saveAcceptor() {
	promised, accepted := s.acceptor.State()
	s.save(synodMessage{kind: synodState, ballot: promised, accepted: accepted.Ballot, value: accepted.Value})
}

// phase2 proposes, or ends a read that found nothing.
func (s *Synod) phase2(now time.Time, p Proposal) {
	// Suppose that the empty promises are delayed, another node gets x chosen, and then a Read begins. Unchosen would be stale.
	if p.Value == nil && s.late {
		s.busy = false
		s.begin(now)
		return
	}
	// A reported value may be chosen already, so Unchosen would be stale for it; see Read.
	if p.Value == nil {
		s.busy = false
		s.wants = s.want != nil
		s.retry = retries{}
		if s.reads {
			s.reads = false
			s.out.Emit(Unchosen{})
		}
		return
	}
	s.sendAcceptors(synodMessage{kind: synodAccept, ballot: p.Ballot, value: p.Value})
}

// chosen saves the value and sends it to the other nodes, once. It emits Chosen the first time, and whenever a call waits.
func (s *Synod) chosen(value []byte) {
	if !s.told {
		m := synodMessage{kind: synodChosen, value: value}
		payload := m.encode()
		s.out.Save(payload)
		for _, id := range s.nodes {
			if id != s.cfg.ID {
				s.out.Send(id, payload)
			}
		}
	}
	if !s.told || s.reads || s.wants {
		s.out.Emit(Chosen{value})
	}
	s.told = true
	s.reads = false
	s.wants = false
	s.busy = false
}

// Tick begins the next ballot if the last ballot has failed.
func (s *Synod) Tick(now time.Time) {
	if value, ok := s.learner.Chosen(); ok && !s.told {
		s.told = true
		s.out.Emit(Chosen{value})
	}
	if !s.wants || now.Before(s.due) {
		return
	}
	if s.busy {
		s.busy = false
		s.retry.fail(s.cfg.Quorums)
		s.due = now.Add(time.Duration(s.rand.Uint64() % uint64(2*s.retry.timeout(s.cfg.Timeout))))
		return
	}
	s.begin(now)
}

// Ready ends a batch.
func (s *Synod) Ready() coterie.Ready {
	if s.wants {
		s.out.Wake(s.due)
	}
	return s.out.Take()
}

// Describe returns a one-line summary of a message or record, for traces.
func (s *Synod) Describe(payload []byte) string {
	var m synodMessage
	if err := m.decode(payload); err != nil {
		return err.Error()
	}
	names := [...]string{"Prepare", "Promise", "Accept", "Accepted", "Refused", "Chosen", "State", "Begun"}
	return fmt.Sprintf("%s %v accepted=%v value=%q", names[m.kind-synodPrepare], m.ballot, m.accepted, m.value)
}
