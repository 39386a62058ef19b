package epaxos

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
)

// The members of a script.
const (
	p1 = iota
	p2
	p3
	p4
	p5
)

var firstOfP1 = instanceID{p1, 1}

// script runs Cores by a fixed schedule. Time stands still, and a message arrives only when the test says so.
// Only handshakes arrive at once.
type script struct {
	t        testing.TB
	cores    []*Core
	journals [][][]byte
	newest   map[route][]byte
	lastID   uint64
}

type route struct {
	from, to int
	kind     kind
}

func newScript(tb testing.TB, members int) *script {
	tb.Helper()
	s := &script{t: tb, cores: make([]*Core, members), journals: make([][][]byte, members), newest: map[route][]byte{}}
	for member := range members {
		s.restart(member)
	}
	return s
}

func (s *script) restart(member int) {
	c, err := NewCore(Config{ID: coterie.NodeID(rune('a' + member)), Peers: peersOf(len(s.cores)), StateMachine: newRegisters(), Seed: 1})
	require.NoError(s.t, err)
	s.cores[member] = c
	for _, record := range s.journals[member] {
		require.NoError(s.t, c.Replay(record))
	}
	c.Tick(time.Time{})
	s.flush(member)
}

func (s *script) flush(member int) {
	ready := s.cores[member].Ready()
	s.journals[member] = append(s.journals[member], ready.Save...)
	for _, e := range slices.Clone(ready.Send) { // the response to a handshake leads to the next Ready
		to := int(e.To[0] - 'a')
		if payload, _ := part.Unwrap(e.Payload); !greeting.Is(payload) {
			s.newest[route{member, to, kind(payload[1])}] = e.Payload
		} else if s.cores[to] != nil {
			require.NoError(s.t, s.cores[to].Step(time.Time{}, s.cores[member].cfg.ID, payload))
			s.flush(to)
		}
	}
}

// forge gives p1 a payload as a message of p2.
func (s *script) forge(payload []byte) error {
	return s.cores[p1].Step(time.Time{}, "b", s.cores[p2].roster.Wrap(payload))
}

// deliver delivers the newest message of a kind to each receiver, if there is one.
func (s *script) deliver(from int, k kind, receivers ...int) {
	for _, to := range receivers {
		if payload := s.newest[route{from, to, k}]; payload != nil {
			require.NoError(s.t, s.cores[to].Step(time.Time{}, s.cores[from].cfg.ID, payload))
			s.flush(to)
		}
	}
}

// exchange delivers a request to the members, and their responses.
func (s *script) exchange(from int, k kind, members ...int) {
	for _, member := range members {
		s.deliver(from, k, member)
		s.deliver(member, k+1, from)
	}
}

func (s *script) propose(member int, command string) {
	s.lastID++
	s.cores[member].Propose(time.Time{}, s.lastID, []byte(command))
	s.flush(member)
}

func (s *script) prepare(member int, id instanceID, quorum ...int) {
	s.cores[member].startRecovery(s.cores[member].findOrAdd(id))
	s.flush(member)
	s.exchange(member, kindRecover, quorum...)
	s.exchange(member, kindValidate, quorum...)
}

// finish runs a whole recovery, and returns the committed dependencies.
func (s *script) finish(member int, id instanceID, quorum ...int) vector {
	s.prepare(member, id, quorum...)
	s.exchange(member, kindAccept, quorum...)
	return s.decision(member, id)
}

func (s *script) decision(member int, id instanceID) vector {
	in := s.cores[member].findCommitted(id)
	require.NotNil(s.t, in, "not committed")
	return in.deps
}

// The schedule is from arXiv 1906.10917 (efficient/epaxos#20). The marked step is added: without it both recoveries of EPaxos*
// choose a no-op. The restart is for imdea-software/swiftpaxos#3.
func TestSutraCounterexampleNeedsTwoDurableBallots(t *testing.T) {
	s := newScript(t, 3)
	s.propose(p3, "x1")
	s.propose(p1, "x2")
	s.exchange(p1, kindPreAccept, p3)
	s.deliver(p1, kindAccept, p1) // added
	s.prepare(p3, firstOfP1, p2, p3)
	s.deliver(p3, kindAccept, p3)
	chosen := s.finish(p2, firstOfP1, p1, p2)
	require.Equal(t, vector{0, 0, 1}, chosen)
	s.prepare(p1, firstOfP1, p3)
	s.restart(p3)
	require.Equal(t, chosen, s.finish(p1, firstOfP1, p3, p1))
}

func TestPromiseSurvivesARestart(t *testing.T) {
	s := newScript(t, 3)
	s.propose(p1, "x")
	s.prepare(p3, firstOfP1, p2, p3)
	s.restart(p2)
	s.exchange(p1, kindPreAccept, p2)
	require.Nil(t, s.cores[p1].findCommitted(firstOfP1))
}

// overtake lets only p2 see the command of p1. A conflicting command of p5 commits without it.
func (s *script) overtake() {
	s.propose(p1, "x1")
	s.deliver(p1, kindPreAccept, p2)
	s.propose(p5, "x5")
	s.exchange(p5, kindPreAccept, p3, p4)
	require.False(s.t, s.decision(p5, instanceID{p5, 1}).has(firstOfP1))
}

// See efficient/epaxos#29.
func TestRecoveryNeverAdoptsIncompleteDependencies(t *testing.T) {
	for _, informed := range [][]int{nil, {p3, p4}} {
		s := newScript(t, 5)
		s.overtake()
		s.deliver(p5, kindCommit, informed...)
		require.Nil(t, s.finish(p2, firstOfP1, p2, p3, p4), "only a no-op is safe")
	}
}

func TestBarrierStandsForACompactedRival(t *testing.T) {
	s := newScript(t, 5)
	s.overtake()
	s.deliver(p5, kindCommit, p3, p4)
	for _, c := range s.cores {
		c.cfg.SnapshotBytes = 1
	}
	s.flush(p5)
	s.exchange(p5, kindPreAccept, p3, p4)
	s.deliver(p5, kindCommit, p3, p4)
	for _, member := range []int{p3, p4} {
		s.cores[member].Compact(time.Time{}, consensus.Snapshot{Name: "s", Size: 1}, nil)
		s.flush(member)
		s.restart(member)
		require.Nil(t, s.cores[member].find(instanceID{p5, 1}))
	}
	require.Nil(t, s.finish(p2, firstOfP1, p2, p3, p4))
}

func TestRecoveryWaitsForARivalAndKeepsTheFastCommit(t *testing.T) {
	s := newScript(t, 3)
	s.propose(p3, "x3")
	s.propose(p1, "x1")
	s.exchange(p1, kindPreAccept, p2, p3)
	s.prepare(p2, firstOfP1, p2, p3)
	require.Len(t, s.cores[p2].waiting, 1)
	s.exchange(p3, kindPreAccept, p2)
	s.exchange(p3, kindAccept, p2, p3)
	s.deliver(p3, kindCommit, p2)
	s.exchange(p2, kindAccept, p2, p3)
	require.Equal(t, s.decision(p1, firstOfP1), s.decision(p2, firstOfP1))
}

func TestRecoveriesOfTwoRivalsDoNotDeadlock(t *testing.T) {
	s := newScript(t, 5)
	s.overtake()
	fast := instanceID{p5, 1}
	s.prepare(p3, fast, p2, p3, p4)
	require.Len(t, s.cores[p3].waiting, 1)
	require.Nil(t, s.finish(p2, firstOfP1, p2, p3, p4))
	s.deliver(p2, kindCommit, p3)
	s.exchange(p3, kindAccept, p2, p3, p4)
	require.Equal(t, s.decision(p5, fast), s.decision(p3, fast))
}

func TestWaitingMessageEndsTheWaitOfARival(t *testing.T) {
	s := newScript(t, 5)
	s.propose(p1, "x1")
	s.deliver(p1, kindPreAccept, p2)
	s.propose(p5, "x5")
	s.deliver(p5, kindPreAccept, p3, p4)
	s.prepare(p2, firstOfP1, p2, p3, p5)
	s.prepare(p3, instanceID{p5, 1}, p2, p3, p4)
	require.Len(t, s.cores[p2].waiting, 1)
	s.deliver(p3, kindWaiting, p2)
	s.exchange(p2, kindAccept, p2, p3, p4)
	require.Nil(t, s.decision(p2, firstOfP1))
}

// See efficient/epaxos#27.
func TestExecutedCommandIsDurablyCommitted(t *testing.T) {
	s := newScript(t, 3)
	s.propose(p1, "x")
	require.Zero(t, s.cores[p1].Metrics().Executed)
	s.exchange(p1, kindPreAccept, p2)
	require.EqualValues(t, 1, s.cores[p1].Metrics().Executed)
	require.Zero(t, s.cores[p2].Metrics().Executed)
	s.restart(p1)
	s.prepare(p3, firstOfP1, p1, p3)
	s.exchange(p3, kindAccept, p1, p3)
	s.deliver(p1, kindCommit, p3)
	require.NotNil(t, s.decision(p3, firstOfP1), "the executed command became a no-op")
}

func TestOneSenderFillsBoundedMemory(t *testing.T) {
	s := newScript(t, 3)
	c := s.cores[p1]
	for number := range uint64(2 * maxAhead) {
		m := message{kind: kindCommit, id: instanceID{p2, number + 2}}
		require.NoError(t, s.forge(m.encode()))
	}
	require.Equal(t, maxAhead-1, c.Metrics().Instances)
}

func TestRepeatedAndForeignVotesDoNotCount(t *testing.T) {
	s := newScript(t, 5)
	s.propose(p1, "x")
	s.exchange(p1, kindPreAccept, p2, p2, p2)
	vote := s.newest[route{p2, p1, kindPreAcceptOK}]
	require.ErrorContains(t, s.cores[p1].Step(time.Time{}, "stranger", vote), "not among the members")
	require.Nil(t, s.cores[p1].findCommitted(firstOfP1))
}

// If p5 ignored its cancelled command, p1 could commit fast. A recovery by p2, p3 and p4 would then choose a no-op.
func TestCancelledCommandStillPreventsTheFastPath(t *testing.T) {
	s := newScript(t, 5)
	s.propose(p5, "x5")
	s.deliver(p5, kindPreAccept, p4)
	require.Nil(t, s.finish(p5, instanceID{p5, 1}, p3, p4, p5))
	s.propose(p1, "x1")
	s.exchange(p1, kindPreAccept, p2, p5)
	require.Nil(t, s.cores[p1].findCommitted(firstOfP1))
	require.Nil(t, s.finish(p2, firstOfP1, p2, p3, p4))
}
