package chain

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

func kindsOf(all []message) (kinds []kind) {
	for _, m := range all {
		kinds = append(kinds, m.kind)
	}
	return kinds
}

// grant lets a core hold a lease from all others of its view.
func grant(t *testing.T, c *Core, now time.Time) {
	t.Helper()
	c.heartbeat.next = now
	c.Tick(now)
	for _, id := range c.others() {
		step(t, c, now, id, message{kind: kindBeat, term: c.term, echo: c.lease.round, seq: c.hist.last()})
	}
	settle(t, c)
}

// What a tail of an earlier view said does not answer a read in a later one: this node may have been left out between.
func TestReadAsksAgainInANewView(t *testing.T) {
	one := term{1, 1}
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}})
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: one, wrote: one, entries: entriesOf(2, one)})
	step(t, c, testEpoch, "c", message{kind: kindCommit, term: one, seq: 1})
	settle(t, c)
	c.Read(testEpoch, 7)
	require.Contains(t, kindsOf(decodeAll(t, settle(t, c))), kindQuery)
	step(t, c, testEpoch, "c", message{kind: kindVersion, term: one, round: c.reads.round, seq: 1})
	settle(t, c) // no lease yet
	next := View{Epoch: 2, Chain: []coterie.NodeID{"a", "b", "d"}}
	require.NoError(t, c.Configure(testEpoch, next))
	two := term{2, 1}
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: two, seq: 2, at: one, wrote: two, entries: []Entry{{}}})
	step(t, c, testEpoch, "d", message{kind: kindCommit, term: two, seq: 3})
	settle(t, c)
	grant(t, c, testEpoch.Add(5*time.Second))
	require.True(t, c.mayServe())
	require.Len(t, c.reads.waiting, 1)
	step(t, c, c.now, "d", message{kind: kindVersion, term: two, round: c.reads.round, seq: 3})
	require.Contains(t, c.Ready().Events, any(ReadAt{7, 3}))
}

// An Update fits only behind an entry of the term that it names. Behind another entry it would join two histories.
func TestUpdateBehindAnEntryOfAnotherTermIsRejected(t *testing.T) {
	one, two := term{1, 1}, term{1, 2}
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}})
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: one, wrote: one, entries: entriesOf(2, one)})
	settle(t, c)
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: two, seq: 2, at: two, wrote: two, entries: entriesOf(1, two)})
	require.EqualValues(t, 2, c.hist.last())
	require.Zero(t, c.matched)
	asksForRepair := func(m message) bool { return m.kind == kindBeat && m.want }
	require.True(t, slices.ContainsFunc(decodeAll(t, settle(t, c)), asksForRepair))
}

// A restarted tail has forgotten what it committed: it says nothing of it until it knows again.
func TestRestartedTailDoesNotAnswerQueries(t *testing.T) {
	one := term{1, 1}
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	c, err := NewCore(Config{ID: "b", View: v})
	require.NoError(t, err)
	require.NoError(t, c.Replay((&message{
		kind: kindState, node: "b", boot: 1, view: v, seq: 1, at: one, snapshot: Snapshot{Name: "s", Size: 1},
	}).encode()))
	require.NoError(t, c.Replay((&message{kind: kindUpdate, term: one, seq: 1, at: one, wrote: one, entries: entriesOf(2, one)}).encode()))
	c.Tick(testEpoch)
	meet(t, c)
	settle(t, c)
	query := message{kind: kindQuery, term: term{epoch: 1}, round: 1}
	step(t, c, testEpoch, "a", query)
	require.NotContains(t, kindsOf(decodeAll(t, settle(t, c))), kindVersion)
	step(t, c, testEpoch, "a", message{kind: kindBeat, term: one, seq: 3, stable: 3, committed: 2})
	step(t, c, testEpoch, "a", query)
	settle(t, c)
	step(t, c, testEpoch, "a", query)
	sent := decodeAll(t, settle(t, c))
	require.Equal(t, kindVersion, sent[0].kind)
	require.Equal(t, uint64(3), sent[0].seq)
}

// A node attests nothing in a view that it might not remember.
func TestViewIsDurableBeforeItCounts(t *testing.T) {
	one, two := term{1, 1}, term{2, 1}
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}})
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: one, wrote: one, entries: entriesOf(2, one)})
	settle(t, c)
	require.NoError(t, c.Configure(testEpoch, View{Epoch: 2, Chain: []coterie.NodeID{"a", "b", "d"}}))
	c.lease.hold = time.Time{} // nobody had a lease
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: two, seq: 2, at: one, wrote: two, entries: []Entry{{}}})
	ready := c.Ready()
	require.NotEmpty(t, ready.Save)
	require.NotContains(t, kindsOf(decodeAll(t, ready.Send)), kindStable)
	for _, e := range ready.Send {
		if e.To == "b" {
			require.NoError(t, c.Step(testEpoch, "b", e.Payload))
		}
	}
	require.Contains(t, kindsOf(decodeAll(t, c.Ready().Send)), kindStable)
}

// A node that lacks what was committed before it came leads nothing, whoever says so.
func TestNodeThatIsNotWholeDoesNotLead(t *testing.T) {
	c := begun(t, "c", View{})
	step(t, c, testEpoch, "b", message{kind: kindView, view: View{Epoch: 4, Chain: []coterie.NodeID{"c", "b"}}})
	settle(t, c)
	require.Zero(t, c.place)
	require.Zero(t, c.term.boot)
	require.Zero(t, c.hist.last())
}

// A learner has caught up when it has all that is committed on its disk.
func TestCaughtUpIsOnDisk(t *testing.T) {
	c := begun(t, "a", View{Epoch: 1, Chain: []coterie.NodeID{"a"}, Learners: []coterie.NodeID{"l"}})
	for range 3 {
		c.Propose(testEpoch, []byte("x=1"))
	}
	settle(t, c)
	require.Equal(t, uint64(4), c.committed)
	told := func(m message) bool {
		m.kind, m.term = kindBeat, c.term
		step(t, c, testEpoch, "l", m)
		return slices.Contains(c.Ready().Events, any(CaughtUp{Epoch: 1, ID: "l"}))
	}
	require.False(t, told(message{seq: 2, stable: 2}))
	require.False(t, told(message{seq: 4, stable: 3}))
	require.True(t, told(message{seq: 4, stable: 4}))
}

// A request that was lost on its way to the head is sent again, with its number, and not once it stands in the history.
func TestLostRequestIsSentAgain(t *testing.T) {
	one := term{1, 1}
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}})
	id := c.Propose(testEpoch, []byte("x=1"))
	requests := func(at time.Time) (n int) {
		c.Tick(at)
		for _, m := range decodeAll(t, settle(t, c)) {
			if m.kind == kindRequest {
				require.Equal(t, id, m.entries[0].ID)
				n++
			}
		}
		return n
	}
	require.Equal(t, 1, requests(testEpoch))
	require.Equal(t, 0, requests(testEpoch.Add(200*time.Millisecond)))
	require.Equal(t, 1, requests(testEpoch.Add(600*time.Millisecond)))
	entry := Entry{Origin: "b", Boot: 1, ID: id, Floor: id, Command: []byte("x=1")}
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: one, wrote: one, entries: []Entry{entry}})
	settle(t, c)
	require.Equal(t, 0, requests(testEpoch.Add(time.Minute)))
	require.Equal(t, id, c.requests.first) // still pending: it is not committed
}

func TestLongRequestIsSentAgainOnlyIfTheHeadLacksIt(t *testing.T) {
	one := term{1, 1}
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}})
	now := testEpoch
	before := c.lease.round
	c.Propose(now, make([]byte, 400<<10))
	copiesAfter := func(beat message) (n int) {
		beat.kind, beat.term = kindBeat, one
		step(t, c, now, "a", beat)
		now = now.Add(500 * time.Millisecond)
		c.Tick(now)
		for _, m := range decodeAll(t, settle(t, c)) {
			n += len(m.entries)
		}
		return n
	}
	require.Equal(t, 1, copiesAfter(message{}), "the original")
	require.Zero(t, copiesAfter(message{echo: before}), "it may be on the link")
	require.Zero(t, copiesAfter(message{echo: c.lease.round + 1, want: true}), "it waits at the head")
	require.Zero(t, copiesAfter(message{echo: c.lease.round, seq: 1}), "it may be the entry on its way")
	step(t, c, now, "a", message{kind: kindUpdate, term: one, wrote: one, entries: []Entry{{Origin: "a", Boot: 1, ID: 1, Floor: 1}}})
	require.Equal(t, 1, copiesAfter(message{echo: c.lease.round, seq: 2}), "a node that lags checks the older beat")
}

// What a head has taken and not yet written is not written in the name of another term.
func TestNothingIsAppendedAcrossAViewChange(t *testing.T) {
	c := begun(t, "a", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}})
	step(t, c, testEpoch, "b", message{kind: kindRequest, term: term{epoch: 1}, boot: 1, floor: 1, entries: []Entry{{ID: 1, Command: []byte("x=1")}}})
	require.NoError(t, c.Configure(testEpoch, View{Epoch: 2, Chain: []coterie.NodeID{"a", "b"}, Learners: []coterie.NodeID{"c"}}))
	for _, m := range decodeAll(t, settle(t, c)) {
		require.False(t, m.kind == kindUpdate && m.term.boot == 0, "%+v", m)
	}
	for _, e := range c.hist.between(c.hist.base, c.hist.last()) {
		require.NotZero(t, e.term.boot)
	}
}

// While others are answered nothing is sent twice, and one that is lost then is not waited for any longer than the first.
func TestLostRequestIsSentAgainSoonUnderLoad(t *testing.T) {
	one := term{1, 1}
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}})
	now, at := testEpoch, term{}
	sent := map[uint64]int{}
	round := func() {
		now = now.Add(50 * time.Millisecond)
		c.Tick(now)
		for _, m := range decodeAll(t, settle(t, c)) {
			for _, e := range m.entries {
				sent[e.ID]++
			}
		}
	}
	last := c.Propose(now, []byte("x=1"))
	for i := range uint64(400) {
		next := c.Propose(now, []byte("x=1")) // there is always one in progress
		round()
		step(t, c, now, "a", message{
			kind: kindUpdate, term: one, seq: i, at: at, wrote: one, entries: []Entry{{Origin: "b", Boot: 1, ID: last, Floor: last, Command: []byte("x=1")}},
		})
		settle(t, c)
		step(t, c, now, "a", message{kind: kindStable, term: one, seq: i + 1})
		settle(t, c)
		require.Equal(t, 1, sent[last])
		last, at = next, one
	}
	lost := now
	for sent[last] < 2 {
		round()
	}
	require.Less(t, now.Sub(lost), time.Second)
}

// While updates stand still, proposals that are rejected cost no memory, however many come; and one that waits for long
// does not let those that are done meanwhile pile up behind it.
func TestRejectedAndDoneRequestsAreForgotten(t *testing.T) {
	c, err := NewCore(Config{ID: "a", View: View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}, MaxPendingBytes: 1000})
	require.NoError(t, err)
	c.Tick(testEpoch)
	settle(t, c)
	rejected := func(id uint64) bool {
		for _, e := range c.Ready().Events {
			if r, ok := e.(Rejected); ok && r.ID == id {
				require.ErrorIs(t, r.Err, coterie.ErrOverloaded)
				return true
			}
		}
		return false
	}
	require.False(t, rejected(c.Propose(testEpoch, make([]byte, 500))))
	for range 1000 {
		require.True(t, rejected(c.Propose(testEpoch, make([]byte, 500))))
	}
	require.Len(t, c.requests.list, 1)
	require.False(t, rejected(c.Propose(testEpoch, nil)))
	for len(c.requests.list) < maxOpen {
		c.requests.list = append(c.requests.list, request{over: true})
	}
	require.True(t, rejected(c.Propose(testEpoch, nil)))
}

// A commit that the tail tells in a newer term is of a history that this node may not have.
func TestCommitIsOfItsTerm(t *testing.T) {
	one := term{1, 1}
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}})
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: one, wrote: one, entries: entriesOf(3, one)})
	settle(t, c)
	step(t, c, testEpoch, "c", message{kind: kindCommit, term: term{1, 2}, seq: 3})
	require.Zero(t, c.committed)
	step(t, c, testEpoch, "c", message{kind: kindCommit, term: one, seq: 3})
	require.Equal(t, uint64(3), c.committed)
}

// A snapshot that is fetched again, under the name it has at its sender, is not removed with what was left of a fetch that
// was given up.
func TestEachFetchWritesItsOwnFile(t *testing.T) {
	c := begun(t, "l", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}, Learners: []coterie.NodeID{"l"}})
	snapshot := Snapshot{Name: "s", Size: 1}
	fetch := func(epoch uint64, from coterie.NodeID) WriteChunk {
		t.Helper()
		step(t, c, testEpoch, from, message{kind: kindOffer, term: term{epoch: epoch}, seq: 5, at: term{1, 1}, snapshot: snapshot})
		step(t, c, testEpoch, from, message{kind: kindChunk, snapshot: Snapshot{Name: "s"}, data: []byte("x")})
		for _, e := range c.Ready().Events {
			if w, ok := e.(WriteChunk); ok {
				return w
			}
		}
		t.Fatal("nothing is written")
		return WriteChunk{}
	}
	old := fetch(1, "b")
	require.NoError(t, c.Configure(testEpoch, View{Epoch: 2, Chain: []coterie.NodeID{"a"}, Learners: []coterie.NodeID{"l"}}))
	c.ChunkWritten(testEpoch, old, nil)
	require.Contains(t, c.Ready().Events, any(Superseded{old.Snapshot.Name}))
	require.NotEqual(t, old.Snapshot.Name, fetch(2, "a").Snapshot.Name)
}

// A node that was promoted before it had all is given a snapshot by its predecessor, if the entries that it lacks are
// gone, and attests what that holds only when it is durable that it has it.
func TestSuccessorThatLacksTooMuchIsSentASnapshot(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	a, b := begun(t, "a", v), begun(t, "b", v)
	a.Propose(testEpoch, []byte("x=1"))
	settle(t, a)
	last := a.hist.last()
	step(t, a, testEpoch, "b", message{kind: kindCommit, term: a.term, seq: last})
	settle(t, a)
	require.True(t, a.Compact(testEpoch, last, Snapshot{Name: "s", Size: 1}))
	settle(t, a)

	step(t, a, testEpoch, "b", message{kind: kindBeat, term: a.term, want: true})
	offered := false
	for _, e := range settle(t, a) {
		offered = offered || decodeAll(t, []coterie.Envelope{e})[0].kind == kindOffer
		require.NoError(t, b.Step(testEpoch, "a", e.Payload))
	}
	require.True(t, offered)
	step(t, b, testEpoch, "a", message{kind: kindBeat, term: a.term})
	step(t, b, testEpoch, "a", message{kind: kindChunk, snapshot: Snapshot{Name: "s"}, data: []byte("x")})
	for _, e := range b.Ready().Events {
		if w, ok := e.(WriteChunk); ok {
			b.ChunkWritten(testEpoch, w, nil)
		}
	}
	require.Equal(t, last, b.matched)
	require.Zero(t, b.stable())
	settle(t, b)
	require.Equal(t, last, b.stable())
}

// A lease runs from when the round was asked that the others answer, not from the newest: they may answer late.
func TestLeaseRunsFromTheRoundThatIsAnswered(t *testing.T) {
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}})
	ask := func(at time.Time) uint64 {
		c.heartbeat.next = at
		c.Tick(at)
		settle(t, c)
		return c.lease.round
	}
	begin := testEpoch.Add(time.Second)
	first := ask(begin)
	ask(begin.Add(500 * time.Millisecond))
	step(t, c, begin.Add(600*time.Millisecond), "a", message{kind: kindBeat, term: term{1, 1}, echo: first})
	require.Equal(t, begin.Add(c.cfg.Lease), c.lease.until(c))
}

// Who waits for a read at a node that is left out of the chain is told.
func TestReadOfANodeLeftOutIsRejected(t *testing.T) {
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}})
	c.Read(testEpoch, 7)
	settle(t, c)
	step(t, c, testEpoch, "a", message{kind: kindView, view: View{Epoch: 2, Chain: []coterie.NodeID{"a", "c"}}})
	require.Contains(t, c.Ready().Events, any(Rejected{7, true, ErrNotMember}))
}
