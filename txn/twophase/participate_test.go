package twophase

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

// askForVote gives p the Prepare of coordinator c for the members p and q.
func askForVote(t *testing.T, p *Core, id txn.ID) {
	t.Helper()
	require.NoError(t, tell(p, "c", message{kind: kindPrepare, id: id, members: []coterie.NodeID{"p", "q"}}))
}

// decide gives p the decision of coordinator c.
func decide(t *testing.T, p *Core, id txn.ID, o outcome) {
	t.Helper()
	require.NoError(t, tell(p, "c", message{kind: kindDecision, id: id, outcome: o}))
}

// commitAt takes a transaction through p until the resource has committed. The acknowledgement then waits.
func commitAt(t *testing.T, p *Core, id txn.ID) {
	t.Helper()
	askForVote(t, p, id)
	require.NoError(t, p.Voted(testEpoch, id, txn.Yes, ""))
	decide(t, p, id, committed)
	require.NoError(t, p.Settled(testEpoch, id))
}

func TestAcknowledgementSharesTheNextForcedWrite(t *testing.T) {
	p := startedCore(t, "p")
	vote(t, p, "c/1/1")
	decide(t, p, "c/1/1", committed)
	require.NoError(t, p.Settled(testEpoch, "c/1/1"))
	askForVote(t, p, "c/1/2")
	require.NotContains(t, effects(p), "Ack")
	require.NoError(t, p.Voted(testEpoch, "c/1/2", txn.Yes, ""))
	require.Equal(t, "2 saved, c: Vote c/1/2 yes, c: Ack c/1/1", effects(p))
}

func TestWaitingAcknowledgementsAreBounded(t *testing.T) {
	p := startedCore(t, "p")
	var ids []txn.ID
	for seq := range uint64(maxLazy + 1) {
		ids = append(ids, makeID("c", position{1, seq + 1}))
		vote(t, p, ids[seq])
	}
	for _, id := range ids {
		require.Empty(t, p.Ready().Send)
		decide(t, p, id, committed)
		require.NoError(t, p.Settled(testEpoch, id))
	}
	require.Len(t, p.Ready().Send, len(ids))
}

// Each call tells the core the time, so a busy node does not depend on Tick.
func TestDueAcknowledgementLeavesWithAnyCall(t *testing.T) {
	due := testEpoch.Add(linger)
	for name, call := range map[string]func(*Core) error{
		"Step":    func(p *Core) error { return p.Step(due, "q", (&message{kind: kindInquire, id: "p/1/1"}).encode()) },
		"Begin":   func(p *Core) error { _, err := p.Begin(due, []coterie.NodeID{"q"}); return err },
		"Prepare": func(p *Core) error { return p.Prepare(due, "p/1/1") },
		"Abort":   func(p *Core) error { return p.Abort(due, "p/1/1", "") },
		"Enlist":  func(p *Core) error { return p.Enlist(due, "c/1/4") },
		"Recover": func(p *Core) error { p.Recover(due, nil); return nil },
		"Voted":   func(p *Core) error { return p.Voted(due, "c/1/2", txn.ReadOnly, "") },
		"Settled": func(p *Core) error { return p.Settled(due, "c/1/3") },
	} {
		p := startedCore(t, "p")
		_, err := p.Begin(testEpoch, []coterie.NodeID{"q"})
		require.NoError(t, err)
		vote(t, p, "c/1/1")
		decide(t, p, "c/1/1", committed)
		require.NoError(t, p.Settled(testEpoch, "c/1/1"))
		askForVote(t, p, "c/1/2")
		decide(t, p, "c/1/3", aborted)
		require.NotContains(t, effects(p), "Ack")
		require.NoError(t, call(p), name)
		require.Contains(t, effects(p), "c: Ack c/1/1", name)
	}
}

func TestSettledIsTakenOnlyOnceAndOnlyAfterTheDecision(t *testing.T) {
	p := startedCore(t, "p")
	vote(t, p, "c/1/1")
	require.ErrorIs(t, p.Settled(testEpoch, "c/1/1"), txn.ErrUnknown)
	decide(t, p, "c/1/1", committed)
	require.NoError(t, p.Settled(testEpoch, "c/1/1"))
	require.ErrorIs(t, p.Settled(testEpoch, "c/1/1"), txn.ErrUnknown)
	require.Equal(t, Committed, p.Status().Taking[0].Phase)
}

func TestPartThatVotedNoTellsAPeerOnceTheCoordinatorHasAborted(t *testing.T) {
	p := startedCore(t, "p")
	askForVote(t, p, "c/1/1")
	require.NoError(t, p.Voted(testEpoch, "c/1/1", txn.No, ""))
	p.Ready()
	inquiry := message{kind: kindInquire, id: "c/1/1", peer: true}
	require.NoError(t, tell(p, "q", inquiry))
	require.Equal(t, "0 saved", effects(p))
	decide(t, p, "c/1/1", aborted)
	require.NoError(t, tell(p, "q", inquiry))
	require.Equal(t, "0 saved, q: Answer c/1/1 aborted", effects(p))
}

// The part is not in doubt, so it does not trouble the other participants.
func TestPartRejectedWhileVotingAsksOnlyItsCoordinatorAndEnds(t *testing.T) {
	p := startedCore(t, "p")
	askForVote(t, p, "c/1/1")
	require.NoError(t, tell(p, "q", message{kind: kindInquire, id: "c/1/1", peer: true}))
	require.NoError(t, p.Voted(testEpoch, "c/1/1", txn.Yes, ""))
	require.NoError(t, p.Settled(testEpoch, "c/1/1"))
	for range 3 {
		p.Tick(p.Ready().Wake)
		require.Equal(t, "0 saved, c: Inquire c/1/1", effects(p))
	}
	decide(t, p, "c/1/1", aborted)
	require.Empty(t, p.Status().Taking)
}

func TestOnlyTheCoordinatorPostponesAnInquiry(t *testing.T) {
	p := startedCore(t, "p")
	vote(t, p, "c/1/1")
	inquiry := p.Ready().Wake
	const delay = 300 * time.Millisecond
	undecided := (&message{kind: kindResponse, id: "c/1/1", outcome: pending}).encode()
	require.NoError(t, p.Step(testEpoch.Add(delay), "q", undecided))
	require.Equal(t, inquiry, p.Ready().Wake)
	require.NoError(t, p.Step(testEpoch.Add(delay), "c", undecided))
	require.Equal(t, inquiry.Add(delay), p.Ready().Wake)
}

func TestAbortOfARejectedPartWaitsForItsPrepare(t *testing.T) {
	p := startedCore(t, "p")
	askForVote(t, p, "c/1/1")
	require.NoError(t, tell(p, "q", message{kind: kindInquire, id: "c/1/1", peer: true}))
	require.False(t, p.drained())
	decide(t, p, "c/1/1", aborted)
	require.NotContains(t, effects(p), "AbortAsked")
	require.NoError(t, p.Voted(testEpoch, "c/1/1", txn.Yes, ""))
	require.Contains(t, effects(p), "AbortAsked")
}

func TestClosingPartAcknowledgesAtOnceAndAbortsNoReadOnlyVote(t *testing.T) {
	p := startedCore(t, "p")
	askForVote(t, p, "c/1/1")
	require.NoError(t, p.Voted(testEpoch, "c/1/1", txn.Yes, ""))
	askForVote(t, p, "c/1/2")
	p.beginClose(testEpoch)
	require.NoError(t, p.Voted(testEpoch, "c/1/2", txn.ReadOnly, ""))
	require.NotContains(t, effects(p), "AbortAsked")
	require.ErrorIs(t, tell(p, "c", message{kind: kindDecision, id: "c/1/2", outcome: committed}), txn.ErrContradiction)

	decide(t, p, "c/1/1", committed)
	require.NoError(t, p.Settled(testEpoch, "c/1/1"))
	require.Contains(t, effects(p), "c: Ack c/1/1")
}

func TestRecoveredPartCountsFromItsRecovery(t *testing.T) {
	p, later := startedCore(t, "p"), testEpoch.Add(time.Hour)
	p.recoverShared(later, []txn.ID{"c/1/1"}, nil)
	require.Equal(t, later, p.Status().Taking[0].Since)
}
