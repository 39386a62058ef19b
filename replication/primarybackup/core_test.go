package primarybackup

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/gatetest"
)

var time0 = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

type fataler interface {
	Helper()
	Fatalf(format string, args ...any)
}

func mustCore(t fataler, id coterie.NodeID, cfg Config) *Core {
	t.Helper()
	cfg.ID = id
	c, err := NewCore(cfg)
	if err != nil {
		t.Fatalf("%v", err)
	}
	return c
}

func TestConfigNamesTheFault(t *testing.T) {
	for want, cfg := range map[string]Config{
		"ID is required":      {},
		"Heartbeat":           {ID: "a", Heartbeat: -1},
		"Window.Records":      {ID: "a", Window: Window{Records: -1}},
		"Initial: View.Acks":  {ID: "a", Initial: View{Primary: "a", Mode: SemiSync, Acks: 1}},
		"names a node twice":  {ID: "a", Initial: View{Primary: "a", Backups: []coterie.NodeID{"a"}}},
		"Initial.Epoch":       {ID: "a", Initial: View{Primary: "a", Epoch: 2}},
		"View.Mode is 7":      {ID: "a", Initial: View{Primary: "a", Mode: 7}},
		"only SemiSync":       {ID: "a", Initial: View{Primary: "a", Acks: 1}},
		"has an empty id":     {ID: "a", Initial: View{Primary: "a", Learners: []coterie.NodeID{""}}},
		"View.MinBackups":     {ID: "a", Initial: View{Primary: "a", MinBackups: -2}},
		"MaxUnapplied is neg": {ID: "a", MaxUnapplied: -1},
	} {
		_, err := NewCore(cfg)
		require.ErrorContains(t, err, want)
	}
}

func (m *message) encode() []byte { return m.append(nil) }

// lab drives one core by hand.
type lab struct {
	t    *testing.T
	id   coterie.NodeID
	cfg  Config
	core *Core
	now  time.Time
	disk [][]byte
}

func newLab(t *testing.T, id coterie.NodeID, cfg Config) *lab {
	t.Helper()
	l := &lab{t: t, id: id, cfg: cfg, now: time0}
	l.start()
	return l
}

func (l *lab) start() {
	l.boot()
	l.ready()
}

// boot begins an incarnation, and leaves its first batch to the caller.
func (l *lab) boot() {
	l.core = mustCore(l.t, l.id, l.cfg)
	for _, record := range l.disk {
		require.NoError(l.t, l.core.Replay(record))
	}
	l.core.Tick(l.now)
}

// ready performs what is to be saved; mail to oneself is left to the caller.
func (l *lab) ready() coterie.Ready {
	r := l.core.Ready()
	l.disk = append(l.disk, r.Save...)
	if r.Keep > 0 {
		l.disk = l.disk[len(l.disk)-min(r.Keep, len(l.disk)):]
	}
	require.NoError(l.t, l.core.check())
	return r
}

func (l *lab) step(from coterie.NodeID, m message) coterie.Ready {
	l.t.Helper()
	if gate := l.core.identity.gate; gate.Verdict(from) == greeting.Unjudged {
		gatetest.Meet(l.t, l.now, l.id, l.core, gate, from)
	}
	require.NoError(l.t, l.core.Step(l.now, from, m.encode()))
	l.core.identity.named = true // the entry with the identity would shift the indexes that the tests name
	return l.ready()
}

// tick lets a second go by, and returns what the core then does.
func (l *lab) tick() coterie.Ready {
	l.now = l.now.Add(time.Second)
	l.core.Tick(l.now)
	return l.ready()
}

// acks has some nodes confirm all through an index, the primary too if it is among them.
func (l *lab) acks(index uint64, from ...coterie.NodeID) {
	l.t.Helper()
	for _, id := range from {
		if id == l.id {
			l.step(id, message{kind: kindSaved, term: l.core.term, index: index})
		} else {
			l.step(id, message{kind: kindAck, term: l.core.term, index: index, round: 1})
		}
	}
}

func (l *lab) propose(n int) {
	for id := range uint64(n) {
		l.core.Propose(l.now, id+1, 0, []byte("x"))
	}
	l.ready()
}

func sent(t *testing.T, r coterie.Ready, to coterie.NodeID) (messages []message) {
	t.Helper()
	for _, e := range r.Send {
		if e.To == to && !greeting.Is(e.Payload) {
			payload, _ := greeting.Unwrap(e.Payload)
			m, err := decode(payload)
			require.NoError(t, err)
			messages = append(messages, m)
		}
	}
	return messages
}

func events[E any](r coterie.Ready) (of []E) {
	for _, e := range r.Events {
		if e, ok := e.(E); ok {
			of = append(of, e)
		}
	}
	return of
}

var trio = View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b", "c"}}

// A promise outlives a crash: an acknowledgement to the old primary would not be known to whoever counted the seal.
func TestSealSurvivesRestart(t *testing.T) {
	l := newLab(t, "c", Config{Initial: trio, Manual: true})
	require.Equal(t, []message{{kind: kindSealed, sealed: 2}}, sent(t, l.step("b", message{kind: kindSeal, sealed: 2}), "b"))
	l.start()
	r := l.step("a", message{kind: kindAppend, term: Term{1, 1}, view: trio, entries: []Entry{{Term: Term{1, 1}, Internal: true}}})
	require.Equal(t, []message{{kind: kindRejected, sealed: 2, view: trio}}, sent(t, r, "a"))
	require.Empty(t, r.Save)
	r = l.step("c", message{kind: kindSealed, sealed: 2}) // mail of a candidacy that a crash ended
	require.Empty(t, r.Send)
}

// A primary that restarts is of a new term, for it may have lost what it has sent; and nobody hears of a term before it
// is durable.
func TestRestartedPrimaryIsOfANewTerm(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	var before Term
	for range 3 {
		require.Empty(t, sent(t, l.ready(), "b"))
		l.core.Propose(l.now, 7, 0, []byte("x"))
		require.Empty(t, sent(t, l.ready(), "b"))
		_, last := l.core.Last()
		require.Greater(t, last.Start, before.Start)
		before = last
		r := l.step("a", message{kind: kindSaved, term: last, index: l.core.lead.floor})
		require.NotEmpty(t, sent(t, r, "b"))
		require.Equal(t, last, sent(t, r, "b")[0].term)
		require.Equal(t, trio, sent(t, r, "b")[0].view)
		l.start()
	}
}

// Early appends leave before they are durable, and no copy counts before it is, the primary's least of all.
func TestOwnCopyCountsWhenItIsDurable(t *testing.T) {
	for _, mode := range []Mode{Sync, Async} {
		t.Run(mode.String(), func(t *testing.T) {
			v := trio
			v.Mode = mode
			l := newLab(t, "a", Config{Initial: v, Manual: true})
			term := Term{1, 1}
			l.step("a", message{kind: kindSaved, term: term, index: 1})
			for _, id := range v.Backups {
				l.step(id, message{kind: kindAck, term: term, index: 1, round: 1})
			}
			require.EqualValues(t, 1, l.core.Committed())
			l.core.Propose(l.now, 7, 0, []byte("x"))
			r := l.ready()
			require.Len(t, sent(t, r, "b"), 1)
			require.True(t, r.Send[len(r.Send)-1].Early)
			require.Equal(t, r.Save[0], r.Send[len(r.Send)-1].Payload, "the record is the message")
			for _, id := range v.Backups {
				r = l.step(id, message{kind: kindAck, term: term, index: 2, round: 1})
				require.Empty(t, events[Committed](r))
			}
			r = l.step("a", message{kind: kindSaved, term: term, index: 2})
			require.Len(t, events[Committed](r), 1)
			require.EqualValues(t, 7, events[Committed](r)[0].Entries[0].ID)
		})
	}
}

// What is proposed while a write is in progress shares the next sync of every node, and comes after the responses to it.
func TestProposalsShareASync(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	term := Term{1, 1}
	id := uint64(0)
	propose := func() coterie.Ready {
		id++
		l.core.Propose(l.now, id, 0, []byte("x"))
		return l.ready()
	}
	commit := func(index uint64) (r coterie.Ready) {
		l.now = l.now.Add(time.Millisecond)
		l.step("a", message{kind: kindSaved, term: term, index: index})
		for _, id := range trio.Backups {
			r = l.step(id, message{kind: kindAck, term: term, index: index, round: 1})
		}
		return r
	}
	require.Len(t, events[Committed](commit(1)), 1)
	for index := uint64(2); index < 20; index += 4 {
		require.Len(t, propose().Save, 1)
		for range 3 {
			require.Empty(t, propose().Save, "one is in progress")
		}
		r := commit(index)
		require.Len(t, events[Committed](r), 1)
		require.Empty(t, r.Save, "the responses do not wait for another sync")
		own := sent(t, r, "a")
		require.Len(t, own, 1, "which follows at once")
		r = l.step("a", own[0])
		require.Len(t, r.Save, 1)
		require.Len(t, sent(t, r, "b")[0].entries, 3)
		commit(index + 3)
	}
	// A backup that does not answer is not waited for.
	propose()
	l.step("a", message{kind: kindSaved, term: term, index: l.core.log.last()})
	l.now = l.now.Add(time.Second)
	require.Len(t, propose().Save, 1)
	require.Len(t, propose().Save, 1)
}

// A response of a previous term says nothing, whatever it says: it was true of another log.
func TestResponsesOfAFormerTermAreIgnored(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	l.start()
	l.step("a", message{kind: kindSaved, term: Term{1, 2}, index: 2})
	for _, id := range trio.Backups {
		l.step(id, message{kind: kindAck, term: Term{1, 1}, index: 2, round: 1})
	}
	l.step("a", message{kind: kindSaved, term: Term{1, 1}, index: 2})
	require.Zero(t, l.core.Committed())
}

// Votes for a response are nodes, not messages: one backup that repeats itself is one.
func TestRepeatedAnswersCountOnce(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	l.step("a", message{kind: kindSaved, term: Term{1, 1}, index: 1})
	for range 5 {
		l.step("b", message{kind: kindAck, term: Term{1, 1}, index: 1, round: 1})
	}
	require.Zero(t, l.core.Committed())
	l.core.Read(l.now, 9)
	round := sent(t, l.ready(), "b")[0].round
	for range 5 {
		l.step("b", message{kind: kindAck, term: Term{1, 1}, index: 1, round: round})
	}
	require.Empty(t, events[ReadAt](l.step("c", message{kind: kindAck, term: Term{1, 1}, index: 1, round: round - 1})), "of an earlier round")
	r := l.step("c", message{kind: kindAck, term: Term{1, 1}, index: 1, round: round})
	require.Equal(t, []ReadAt{{9, 1}}, events[ReadAt](r))
}

// What the master was asked for may have been decided, also if the primary crashed before it heard.
func TestQuestionToTheMasterSurvivesRestart(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio})
	require.NoError(t, l.core.Adopt(l.now, trio))
	l.ready()
	commit := func(start, index uint64, from ...coterie.NodeID) {
		t.Helper()
		l.step("a", message{kind: kindSaved, term: Term{1, start}, index: index})
		for _, id := range from {
			l.step(id, message{kind: kindAck, term: Term{1, start}, index: index, round: 1})
		}
	}
	commit(1, 1, "b", "c")
	l.core.Liveness(l.now, "c", coterie.Dead)
	l.now = l.now.Add(time.Second)
	l.core.Tick(l.now)
	asked := events[Wanted](l.ready())
	require.Len(t, asked, 1)
	require.Equal(t, []coterie.NodeID{"b"}, asked[0].Change.View.Backups)
	require.True(t, asked[0].Change.Prepared)
	l.start()
	require.Equal(t, asked[0].Change.View, l.core.lead.pending)
	commit(2, 2, "c")
	require.Zero(t, l.core.Committed(), "the view in which c does not count may be in force")
	l.core.Declined(l.now, asked[0].Change)
	l.ready()
	l.start()
	require.Zero(t, l.core.lead.pending.Epoch)
}

// With a Master an operator's view goes through it, or not at all.
func TestInstallWithAMaster(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio})
	require.ErrorIs(t, l.core.Install(l.now, trio), coterie.ErrNotLeader)
	require.NoError(t, l.core.Adopt(l.now, trio))
	l.ready()
	require.ErrorIs(t, l.core.Install(l.now, View{Epoch: 2, Primary: "b"}), coterie.ErrNotLeader)
	require.NoError(t, l.core.Install(l.now, View{Epoch: 2, Primary: "a", Backups: trio.Backups, Learners: []coterie.NodeID{"d"}}))
	l.now = l.now.Add(time.Second)
	l.core.Tick(l.now)
	require.Len(t, events[Wanted](l.ready()), 1)
	require.ErrorIs(t, l.core.Install(l.now, View{Epoch: 2, Primary: "a"}), coterie.ErrOverloaded)
	require.ErrorIs(t, l.core.Adopt(l.now, View{Epoch: 1, Primary: "c"}), ErrOldView)
}

// A detector that is wrong costs nothing while the primary is heard.
func TestPrimaryThatIsHeardIsNotReplaced(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio})
	require.NoError(t, l.core.Adopt(l.now, trio))
	l.core.Liveness(l.now, "a", coterie.Dead)
	l.ready()
	for range 100 {
		l.now = l.now.Add(40 * time.Millisecond)
		l.step("a", message{kind: kindAppend, term: Term{1, 1}})
		l.core.Tick(l.now)
		require.Empty(t, sent(t, l.ready(), "c"))
	}
	l.now = l.now.Add(time.Second)
	l.core.Tick(l.now)
	require.Equal(t, []message{{kind: kindSeal, sealed: 2}}, sent(t, l.ready(), "c"))
}

// A slow state machine holds the primary up, and what waits is bounded by bytes.
func TestSlowStateMachineIsWaitedFor(t *testing.T) {
	l := newLab(t, "b", Config{Initial: trio, Manual: true, MaxUnapplied: 10})
	term := Term{1, 1}
	entry := func() []Entry { return []Entry{{Term: term, Command: []byte("12345")}} }
	handed := 0
	for i := range uint64(20) {
		r := l.step("a", message{kind: kindAppend, term: term, index: l.core.log.last(), at: l.core.log.lastTerm(), commit: i + 1, entries: entry()})
		for _, e := range events[Committed](r) {
			handed += len(e.Entries)
		}
	}
	require.Equal(t, 2, handed)
	require.EqualValues(t, 5, l.core.log.last(), "twice as much as may be unapplied, and what makes it more")
	l.core.Applied(l.now, 2)
	require.Len(t, events[Committed](l.ready()), 1)
}

// A node that rejects whatever it is sent is asked at the pace of beats, not at that of its responses.
func TestStubbornNodeIsAskedAtThePaceOfBeats(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	l.step("a", message{kind: kindSaved, term: Term{1, 1}, index: 1})
	asked := 0
	for range 10 {
		l.now = l.now.Add(l.core.cfg.Heartbeat)
		l.core.Tick(l.now)
		for out := sent(t, l.ready(), "b"); len(out) > 0 && asked < 1000; asked++ {
			rejection := message{kind: kindAck, term: Term{1, 1}, status: compacted, index: 100, rejected: out[0].index, round: out[0].round}
			out = sent(t, l.step("b", rejection), "b")
		}
	}
	require.LessOrEqual(t, asked, 11)
}

func TestForgottenReadIsNotKept(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	for id := range uint64(3) {
		l.core.Read(l.now, id+1)
	}
	l.core.forgetRead(2)
	require.Len(t, l.core.lead.reads, 2)
	require.EqualValues(t, 3, l.core.lead.reads[1].id)
}

// A node that has diverged takes a snapshot that is older than its own, and keeps its log behind that snapshot, though its
// journal had forgotten it. The node may be the next primary. The current one replaces the entry that differs.
func TestOlderSnapshotBringsItsEntriesAlong(t *testing.T) {
	async := trio
	async.Mode = Async
	l := newLab(t, "b", Config{Initial: async, Manual: true})
	old, next := Term{1, 1}, Term{2, 1}
	var entries []Entry
	for i := range 8 {
		entries = append(entries, Entry{Term: old, Command: []byte{byte('0' + i)}})
	}
	for i := range entries {
		at := Term{}
		if i > 0 {
			at = old
		}
		l.step("a", message{kind: kindAppend, term: old, index: uint64(i), at: at, commit: 8, entries: entries[i : i+1]})
	}
	l.core.Applied(l.now, 8)
	l.core.Compact(l.now, Meta{Name: "own", Index: 6, Term: old})
	l.ready()

	async.Epoch, async.Primary, async.Backups = 2, "c", []coterie.NodeID{"a", "b"}
	lost := []Entry{{Term: next, Internal: true}}
	r := l.step("c", message{kind: kindAppend, term: next, index: 7, at: old, view: async, entries: lost})
	require.Equal(t, diverged, sent(t, r, "c")[0].status)
	chunk := message{kind: kindInstall, term: next, index: 7, meta: Meta{Name: "older", Index: 3, Term: old, Size: 1}, data: []byte("s")}
	require.Empty(t, events[WriteChunk](l.step("c", chunk)), "what is counted is not known yet")
	require.Equal(t, taken, sent(t, l.step("c", message{kind: kindAppend, term: next, index: 7, at: old}), "c")[0].status)
	writes := events[WriteChunk](l.step("c", chunk))
	require.Len(t, writes, 1)
	l.core.ChunkWritten(l.now, writes[0].ID, errors.New("no space left on device"))
	require.Empty(t, l.ready().Send, "it is tried again in time, not at once")
	writes = events[WriteChunk](l.step("c", chunk))
	require.Len(t, writes, 1)
	l.core.ChunkWritten(l.now, writes[0].ID, nil)
	require.Equal(t, []Superseded{{"own"}}, events[Superseded](l.ready()))

	for range 2 { // as it runs, and after a restart
		require.EqualValues(t, 3, l.core.Committed())
		last, at := l.core.Last()
		require.EqualValues(t, 8, last)
		require.Equal(t, old, at)
		require.Equal(t, []byte("6"), l.core.log.at(7).Command)
		l.start()
	}
	r = l.step("c", message{kind: kindAppend, term: next, index: 7, at: old, commit: 8, entries: lost})
	require.Equal(t, taken, sent(t, r, "c")[0].status)
	require.EqualValues(t, 8, l.core.Committed())
	require.Equal(t, next, l.core.log.at(8).Term)
}

// As in Raft (Ongaro and Ousterhout 2014, §5.4.2), an entry of a previous term is committed by one of this term only.
func TestEntriesOfAFormerTermCommitWithOneOfThisTerm(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	l.core.Propose(l.now, 7, 0, []byte("x"))
	l.ready()
	l.start()
	l.step("a", message{kind: kindSaved, term: l.core.term, index: 3})
	for _, id := range trio.Backups {
		l.step(id, message{kind: kindAck, term: l.core.term, index: 2, round: 1})
	}
	require.Zero(t, l.core.Committed())
	for _, id := range trio.Backups {
		l.step(id, message{kind: kindAck, term: l.core.term, index: 3, round: 1})
	}
	require.EqualValues(t, 3, l.core.Committed())
}

// What was proposed in the batch in which the primary is deposed was sent to nobody: it will not happen, and the log in
// memory is that of the journal.
func TestProposedInTheBatchOfTheFall(t *testing.T) {
	l := newLab(t, "a", Config{Initial: trio, Manual: true})
	l.core.Propose(l.now, 7, 0, []byte("sent"))
	l.ready()
	l.core.Propose(l.now, 8, 0, []byte("not sent"))
	r := l.step("b", message{kind: kindView, view: View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a"}}})
	rejected := events[Rejected](r)
	require.Len(t, rejected, 2)
	require.EqualValues(t, 8, rejected[0].ID)
	require.ErrorIs(t, rejected[0].Err, coterie.ErrNotLeader)
	require.NotErrorIs(t, rejected[0].Err, coterie.ErrUnknownOutcome)
	require.EqualValues(t, 7, rejected[1].ID)
	require.ErrorIs(t, rejected[1].Err, coterie.ErrUnknownOutcome)
	require.ErrorIs(t, rejected[1].Err, ErrFenced)
	last, _ := l.core.Last()
	l.start()
	again, _ := l.core.Last()
	require.Equal(t, again, last)
}

// The last copy takes no writes alone, unless the view says so.
func TestLastCopyWaitsForAnother(t *testing.T) {
	for least, want := range map[int]View{
		0:  {Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a"}},
		-1: {Epoch: 2, Primary: "b", Learners: []coterie.NodeID{"a"}, MinBackups: -1},
	} {
		l := newLab(t, "b", Config{})
		require.NoError(t, l.core.Adopt(l.now, View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b"}, MinBackups: least}))
		l.core.Liveness(l.now, "a", coterie.Dead)
		l.now = l.now.Add(time.Second)
		l.core.Tick(l.now)
		l.ready()
		wanted := events[Wanted](l.step("b", message{kind: kindSealed, sealed: 2}))
		require.Len(t, wanted, 1)
		require.True(t, want.equal(&wanted[0].Change.View), wanted[0].Change.View)
		require.Equal(t, []Position{{Node: "b", Epoch: 2}}, wanted[0].Change.Seals)
	}
}

// The primary always has more commands than its limit, and the backup acknowledges each flight after a round trip.
func TestFlightsGrowToMaxInflightBytes(t *testing.T) {
	const mib = 1 << 20
	command := make([]byte, mib)
	for setting, want := range map[int]int{0: 8 * mib, 2 * mib: 2 * mib, 16 * mib: 16 * mib} {
		pair := View{Primary: "a", Backups: []coterie.NodeID{"b"}}
		l := newLab(t, "a", Config{Initial: pair, Manual: true, MaxInflightBytes: setting})
		acked := l.core.lead.floor
		l.acks(acked, "a", "b")
		l.core.lead.peers[0].probe() // the setting must outlast a lost message
		for id := range uint64(4*want/mib - 1) {
			l.core.Propose(l.now, id+1, 0, command)
		}
		largest := 0
		for flight := sent(t, l.ready(), "b"); len(flight) > 0; {
			entries := 0
			for _, m := range flight {
				entries += len(m.entries)
			}
			largest = max(largest, entries*mib)
			acked += uint64(entries)
			l.now = l.now.Add(20 * time.Millisecond)
			flight = sent(t, l.step("b", message{kind: kindAck, term: l.core.term, index: acked, round: 1}), "b")
		}
		require.Equal(t, want, largest, "MaxInflightBytes %d", setting)
	}
}
