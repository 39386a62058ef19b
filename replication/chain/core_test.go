package chain

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/gatetest"
)

// kinds lists what was sent, with its receiver.
func decodeAll(t *testing.T, sent []coterie.Envelope) (all []message) {
	t.Helper()
	for _, e := range sent {
		if greeting.Is(e.Payload) {
			continue
		}
		m, err := decode(e.Payload, nil)
		require.NoError(t, err)
		m.node = e.To
		all = append(all, m)
	}
	return all
}

func step(t *testing.T, c *Core, now time.Time, from coterie.NodeID, m message) {
	t.Helper()
	if gate := c.identity.gate; gate.Verdict(from) == greeting.Unjudged {
		gatetest.Meet(t, now, c.cfg.ID, c, gate, from)
	}
	require.NoError(t, c.Step(now, from, m.encode()))
}

func entriesOf(n int, t term) []Entry {
	var entries []Entry
	for i := range n {
		entries = append(entries, Entry{Origin: "a", Boot: 1, ID: uint64(i + 1), Command: []byte(fmt.Sprint("x=", i)), term: t})
	}
	return entries
}

// A node that knows of a new term passes on only what it knows to be of it: the follower takes all that it is sent in a
// term for that term's history, and would vouch for what the head has not.
func TestOnlyWhatIsOfTheTermIsPassedOn(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}}
	c := begun(t, "b", v)
	old, young := term{1, 1}, term{1, 2}
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: old, wrote: old, entries: entriesOf(3, old)})
	step(t, c, testEpoch, "c", message{kind: kindCommit, term: old, seq: 2})
	settle(t, c)
	require.Equal(t, uint64(2), c.committed)
	step(t, c, testEpoch, "a", message{kind: kindBeat, term: young, seq: 2}) // the head was restarted, and lost the third
	for range 2 {
		step(t, c, testEpoch.Add(time.Second), "c", message{kind: kindBeat, term: young, seq: 1, want: true})
	}
	updates := 0
	for _, m := range decodeAll(t, settle(t, c)) {
		if m.kind == kindUpdate {
			updates++
			require.LessOrEqual(t, m.seq+uint64(len(m.entries)), uint64(2), "%+v", m)
		}
	}
	require.Positive(t, updates)
}

// What is not on disk is passed on, and not vouched for.
func TestUpdateGoesDownWhileItIsWritten(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}}
	c := begun(t, "b", v)
	one := term{1, 1}
	m := message{kind: kindUpdate, term: one, wrote: one, entries: entriesOf(3, one)}
	step(t, c, testEpoch, "a", m)
	ready := c.Ready()
	require.Len(t, ready.Save, 1)
	require.Equal(t, m.encode(), ready.Save[0]) // the record is the message
	var self []byte
	passed := 0
	for _, e := range ready.Send {
		sent := decodeAll(t, []coterie.Envelope{e})[0]
		require.NotEqual(t, kindStable, sent.kind)
		switch {
		case sent.kind == kindUpdate:
			require.True(t, e.Early)
			require.Equal(t, coterie.NodeID("c"), e.To)
			require.Equal(t, m.encode(), e.Payload) // so is what is passed on
			passed++
		case e.To == "b":
			require.False(t, e.Early)
			self = e.Payload
		}
	}
	require.Equal(t, 1, passed)
	require.NoError(t, c.Step(testEpoch, "b", self))
	sent := decodeAll(t, c.Ready().Send)
	require.Equal(t, kindStable, sent[0].kind)
	require.Equal(t, uint64(3), sent[0].seq)
	require.Equal(t, coterie.NodeID("c"), sent[0].node)
}

// A gap that lasts is told to the predecessor. An Update that comes twice or late changes nothing.
func TestGapsAndRepeats(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	c := begun(t, "b", v)
	one := term{1, 1}
	all := entriesOf(4, one)
	part := func(from, to int) message {
		m := message{kind: kindUpdate, term: one, seq: uint64(from), wrote: one, entries: all[from:to]}
		if from > 0 {
			m.at = one
		}
		return m
	}
	step(t, c, testEpoch, "a", part(2, 4))
	require.Zero(t, c.hist.last())
	require.Empty(t, decodeAll(t, settle(t, c)))
	c.Tick(testEpoch.Add(c.gapTimeout()))
	sent := decodeAll(t, settle(t, c))
	require.Equal(t, kindBeat, sent[len(sent)-1].kind)
	require.True(t, sent[len(sent)-1].want)
	step(t, c, testEpoch, "a", part(0, 2))
	require.Equal(t, uint64(4), c.hist.last())
	require.True(t, c.gap.since.IsZero())
	step(t, c, testEpoch, "a", part(0, 2))
	step(t, c, testEpoch, "a", part(1, 4))
	step(t, c, testEpoch, "a", part(0, 1))
	settle(t, c)
	require.Equal(t, uint64(4), c.hist.last())
	require.Equal(t, uint64(4), c.matched)
	require.NoError(t, c.check())
	step(t, c, testEpoch, "z", part(0, 4)) // nobody's predecessor
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: term{1, 0}, seq: 0, entries: all[:1]})
	require.Equal(t, uint64(4), c.hist.last())
}

// In a chain without an identity, a Stable names no boot.
func TestCommitWaitsForNoBeatInAChainWithoutIdentity(t *testing.T) {
	core, now := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}), term{1, 2}
	step(t, core, testEpoch, "a", message{kind: kindUpdate, term: now, wrote: now, entries: entriesOf(2, now)})
	step(t, core, testEpoch, "a", message{kind: kindBeat, term: now, round: 2<<32 + 1, seq: 2, stable: 1})
	settle(t, core)
	require.Equal(t, uint64(1), core.committed)
	step(t, core, testEpoch, "a", message{kind: kindStable, term: now, seq: 2})
	settle(t, core)
	require.Equal(t, uint64(2), core.committed)
}

// The bytes that a node holds are bounded: what is beyond waits at its predecessor, or is rejected by the head.
func TestHistoryIsBounded(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	core := begunWith(t, Config{ID: "b", View: v, SnapshotBytes: 1000, MaxLogBytes: 2000})
	one := term{1, 1}
	all := entriesOf(100, one)
	for i := range all {
		m := message{kind: kindUpdate, term: one, seq: uint64(i), at: one, wrote: one, entries: all[i : i+1]}
		if i == 0 {
			m.at = term{}
		}
		step(t, core, testEpoch, "a", m)
	}
	require.LessOrEqual(t, core.hist.bytes, 2000)
	step(t, core, testEpoch, "a", message{kind: kindStable, term: one, seq: 100})
	settle(t, core)
	last := core.hist.last()
	require.Equal(t, last, core.committed)
	core.Compact(testEpoch, last, Snapshot{Name: "s", Size: 1})
	settle(t, core)
	require.Zero(t, core.hist.bytes)
	step(t, core, testEpoch, "a", message{kind: kindUpdate, term: one, seq: last, at: one, wrote: one, entries: all[last : last+1]})
	require.Greater(t, core.hist.last(), last)

	// A batch for which there will be no more room than now is taken: no snapshot is due that would make it.
	core = begunWith(t, Config{ID: "b", View: v, SnapshotBytes: 1000, MaxLogBytes: 2000})
	step(t, core, testEpoch, "a", message{kind: kindUpdate, term: one, wrote: one, entries: all[:1]})
	long := []Entry{{Origin: "a", Boot: 1, ID: 2, Command: make([]byte, 900)}, {Origin: "a", Boot: 1, ID: 3, Command: make([]byte, 900)}, {Origin: "a", Boot: 1, ID: 4, Command: make([]byte, 900)}}
	step(t, core, testEpoch, "a", message{kind: kindUpdate, term: one, seq: 1, at: one, wrote: one, entries: long})
	require.Equal(t, uint64(4), core.hist.last())

	head := begunWith(t, Config{ID: "a", View: v, MaxPendingBytes: 1000, MaxCommandBytes: 100})
	for i := range 100 { // nobody commits
		step(t, head, testEpoch, "b", message{
			kind: kindRequest, term: term{epoch: 1}, boot: 1, floor: 1, entries: []Entry{{ID: uint64(i + 1), Command: make([]byte, 50)}},
		})
		settle(t, head)
	}
	require.LessOrEqual(t, head.sent, 1000)
	step(t, head, testEpoch, "b", message{kind: kindRequest, term: term{epoch: 1}, boot: 1, entries: []Entry{{ID: 1, Command: make([]byte, 101)}}})
	head.Propose(testEpoch, make([]byte, 50))
	found := false
	for _, e := range head.Ready().Events {
		if r, ok := e.(Rejected); ok {
			require.ErrorIs(t, r.Err, coterie.ErrOverloaded)
			found = true
		}
	}
	require.True(t, found)
}

// A checkpoint that was torn by a crash leaves the history that stood before it.
func TestTornCheckpoint(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	c := begun(t, "b", v)
	var journal [][]byte
	one := term{1, 1}
	journal = append(journal, c.state().encode())
	for i := range 3 {
		m := message{kind: kindUpdate, term: one, seq: uint64(i), wrote: one, time: int64(i), entries: entriesOf(3, one)[i : i+1]}
		if i > 0 {
			m.at = one
		}
		step(t, c, testEpoch, "a", m)
		ready := c.Ready()
		journal = append(journal, ready.Save...)
	}
	c.checkpoint() // of a state, the directory and three updates, for their times differ
	again := c.Ready().Save
	require.Len(t, again, 5)
	for n := range len(again) + 1 {
		restarted, err := NewCore(Config{ID: "b"})
		require.NoError(t, err)
		for _, record := range append(append([][]byte(nil), journal...), again[:n]...) {
			require.NoError(t, restarted.Replay(record))
		}
		require.Equal(t, uint64(3), restarted.hist.last(), "with %d records of the checkpoint", n)
		require.NoError(t, restarted.check())
	}
	whole, err := NewCore(Config{ID: "b"}) // a journal that forgot all before the checkpoint, or a part of it
	require.NoError(t, err)
	for _, record := range append(append([][]byte(nil), journal[2:]...), again...) {
		require.NoError(t, whole.Replay(record))
	}
	require.Equal(t, uint64(3), whole.hist.last())
}

// The log's time never goes back, whatever the head's clock does.
func TestTimeNeverGoesBack(t *testing.T) {
	wall := testEpoch
	c, err := NewCore(Config{ID: "a", View: View{Epoch: 1, Chain: []coterie.NodeID{"a"}}, Clock: func() time.Time { return wall }})
	require.NoError(t, err)
	c.Tick(testEpoch)
	settle(t, c)
	var before int64
	for i := range 10 {
		wall = testEpoch.Add(time.Duration(i%3) * time.Hour)
		c.Propose(testEpoch, []byte("x=1"))
		settle(t, c)
		now := c.hist.at(c.hist.last()).Time
		require.GreaterOrEqual(t, now, before)
		before = now
	}
	require.Equal(t, testEpoch.Add(2*time.Hour).UnixNano(), before)
}

// A lease that a restarted node is given is of its current incarnation: an echo of a round of before is not taken for it.
func TestRoundsOfTwoLivesDiffer(t *testing.T) {
	v := View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	c := begun(t, "b", v)
	first := c.lease.round
	state := c.state().encode()
	again, err := NewCore(Config{ID: "b"})
	require.NoError(t, err)
	require.NoError(t, again.Replay(state))
	again.Tick(testEpoch)
	meet(t, again)
	require.Zero(t, again.lease.round) // the count of the start is not durable yet
	settle(t, again)
	again.Tick(testEpoch.Add(time.Second))
	require.Greater(t, again.lease.round, first+1<<31)
	step(t, again, testEpoch.Add(time.Second), "a", message{kind: kindBeat, term: term{1, 1}, echo: first})
	require.Empty(t, again.lease.held)
	step(t, again, testEpoch.Add(time.Second), "a", message{kind: kindBeat, term: term{1, 1}, echo: again.lease.round})
	require.Len(t, again.lease.held, 1)
}

// TestRestartAfterTwoCheckpointsInARow: the second checkpoint keeps the record of the first, but not the entries that only the
// first needed. The journal may begin at any record up to the oldest kept one.
func TestRestartAfterTwoCheckpointsInARow(t *testing.T) {
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}})
	c.identity.directory = greeting.Directory{Group: 7, Disk: 1, Starts: 1, Incarnations: []greeting.ID{1}}
	var journal [][]byte
	one, all := term{1, 1}, entriesOf(2*markEvery, term{1, 1})
	for i := range all {
		m := message{kind: kindUpdate, group: 7, term: one, seq: uint64(i), wrote: one, entries: all[i : i+1]}
		if i > 0 {
			m.at = one
		}
		step(t, c, testEpoch, "a", m)
		journal = append(journal, c.Ready().Save...)
	}
	last, keep := uint64(len(all)), 0
	for _, seq := range []uint64{10, last - 1} {
		c.hist.trim(seq)
		c.checkpoint()
		ready := c.Ready()
		journal, keep = append(journal, ready.Save...), ready.Keep
	}
	require.Less(t, keep, len(journal)-10)
	for first := range len(journal) - keep + 1 {
		restarted, err := NewCore(Config{ID: "b"})
		require.NoError(t, err)
		for _, record := range journal[first:] {
			require.NoError(t, restarted.Replay(record))
		}
		require.False(t, restarted.journal.torn, "from record %d", first)
		require.Equal(t, []uint64{last - 1, last}, []uint64{restarted.hist.base, restarted.hist.last()})
	}
}

// Late Updates overtake a snapshot that is being fetched. The node has confirmed the entries behind the snapshot, so they stay.
func TestFetchedSnapshotKeepsALongerHistory(t *testing.T) {
	c := begun(t, "b", View{Epoch: 1, Chain: []coterie.NodeID{"a", "b", "c"}})
	one, snapshot := term{1, 1}, Snapshot{Name: "s", Size: 1}
	step(t, c, testEpoch, "a", message{kind: kindOffer, term: term{epoch: 1}, seq: 3, at: one, snapshot: snapshot})
	step(t, c, testEpoch, "a", message{kind: kindChunk, snapshot: Snapshot{Name: "s"}, data: []byte("s")})
	events := c.Ready().Events
	write, ok := events[len(events)-1].(WriteChunk)
	require.True(t, ok, "%v", events)
	step(t, c, testEpoch, "a", message{kind: kindUpdate, term: one, wrote: one, entries: entriesOf(5, one)})
	settle(t, c)
	require.EqualValues(t, 5, c.stable())

	c.ChunkWritten(testEpoch, write, nil)
	require.EqualValues(t, 5, c.stable())
	require.Contains(t, c.Ready().Events, any(Superseded{write.Snapshot.Name}))
}

// The learner has committed entry 5 of epoch 1. The chain is in epoch 3.
func TestWhichMessagesProveALoss(t *testing.T) {
	older, own, newer := term{1, 1}, term{1, 2}, term{3, 1}
	entries := []Entry{{}}
	for name, test := range map[string]struct {
		from coterie.NodeID
		m    message
		lost bool
	}{
		"short head":            {"a", message{kind: kindBeat, term: newer, seq: 4}, true},
		"long head":             {"a", message{kind: kindBeat, term: newer, seq: 6}, false},
		"head without a term":   {"a", message{kind: kindBeat, term: term{epoch: 3}, seq: 4}, false},
		"tail that catches up":  {"b", message{kind: kindBeat, term: newer, seq: 4}, false},
		"new term at the entry": {"b", message{kind: kindUpdate, term: newer, seq: 4, at: own, wrote: newer, entries: entries}, true},
		"new term behind it":    {"b", message{kind: kindUpdate, term: newer, seq: 5, at: own, wrote: newer, entries: entries}, false},
		"old term at the entry": {"b", message{kind: kindUpdate, term: newer, seq: 5, at: older, wrote: newer, entries: entries}, true},
		"earlier entries":       {"b", message{kind: kindUpdate, term: newer, seq: 2, at: older, wrote: own, entries: entries}, false},
		"other snapshot":        {"b", message{kind: kindOffer, term: term{epoch: 3}, seq: 5, at: newer}, true},
		"later snapshot":        {"b", message{kind: kindOffer, term: term{epoch: 3}, seq: 6, at: newer}, false},
	} {
		c := begun(t, "c", viewOf(3, "ab", "c"))
		c.hist, c.committed = history{base: 5, baseTerm: own}, 5
		test.m.group = 1
		require.Equal(t, test.lost, c.provesLoss(test.from, &test.m), name)
	}
}
