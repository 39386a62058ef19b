package fleet

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/transport/sim"
)

func TestAnExclusiveOrModifiedCopyIsTheOnlyOne(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{HotAfter: 2})
	key := w.keyAt("a")
	states := func() string { return w.state("a", key).String() + " " + w.state("b", key).String() }
	w.expect(key, "0", "b")
	require.Equal(t, "exclusive invalid", states(), "the key is not hot yet")
	w.expect(key, "0", "b")
	require.Equal(t, "shared shared", states())
	w.start("c", kindSet, key, "1", func(Result) {})
	require.NoError(t, w.RunUntil(func() bool { return states() == "modified invalid" }, lease/10))
	require.NoError(t, w.RunUntil(func() bool { return states() == "exclusive invalid" }, lease/10))
}

func TestANewHomeWaitsOneLeaseBeforeItsFirstWrite(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	joined := w.Elapsed()
	w.add("e")
	w.run(lease / 10)
	moved, stayed := w.keyAt("e"), w.keyAt("a")
	w.expect(moved, "0", everyone...)
	w.write("b", kindSet, stayed, "1")
	require.Less(t, w.Elapsed()-joined, lease/4, "reads and other keys do not wait")
	w.write("b", kindSet, moved, "1")
	require.GreaterOrEqual(t, w.Elapsed()-joined, lease)
}

func TestAHomeThatIsCutOffGrantsNoLeaseBeyondItsTerm(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	w.cutOff["a"] = true
	w.run(lease / 2)
	w.expect(key, "0", "b")
	require.Equal(t, Shared, w.state("b", key))
	require.Equal(t, Invalid, w.node("b").State(w.node("a").termEnd, key))
	require.Equal(t, Invalid, w.node("a").State(w.Now().Add(lease/2), key))
}

// The log's clock can jump, so the master may expel a node whose term still runs.
func TestAnExpelledHomeKeepsItsTerm(t *testing.T) {
	for _, op := range []kind{kindGet, kindDelete, kindClear} {
		w := newWorld(t, sim.Config{}, CoreConfig{})
		key := w.keyAt("a")
		w.expect(key, "0", everyone...)
		w.cutOff["a"] = true
		w.run(lease / 100)
		w.master.state.seats[0].silence = 2 * lease
		require.NoError(t, w.RunUntil(func() bool { return len(w.node("b").list.nodes) == 3 }, lease))
		require.Equal(t, Shared, w.state("a", key))
		w.write("b", op, key, "")
		require.Equal(t, Invalid, w.state("a", key))
	}
}

func TestAnUnseenVisitorMakesEveryKeyNewOnlyIfItCouldWrite(t *testing.T) {
	for name, c := range map[string]struct {
		outage   time.Duration // of the master, before the visit
		expelled bool
		loads    int
	}{"it leaves": {0, false, 1}, "it is expelled": {0, true, 2}, "the term has ended": {2 * lease, false, 2}} {
		w := newWorld(t, sim.Config{}, CoreConfig{})
		key := w.keyAt("a")
		w.expect(key, "0", "a")
		for _, id := range everyone {
			w.cutOff[id] = true
		}
		w.run(lease/100 + c.outage)
		visitor, s := report{process: process{"e", 1}, lease: lease}, &w.master.state
		s.renew(visitor)
		if visitor.leaving = true; c.expelled {
			s.seats[len(everyone)].silence = 2 * lease
			s.expel()
		}
		s.renew(visitor)
		clear(w.cutOff)
		w.run(lease / 2)
		w.expect(key, "0", "a")
		require.Equal(t, c.loads, w.loads[key], name)
	}
}

func TestADeadSharerDelaysAWriteByOneLeaseAtMost(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	w.expect(key, "0", "b")
	w.Crash("b")
	took := w.write("c", kindSet, key, "1")
	require.Greater(t, took, lease/2)
	require.LessOrEqual(t, took, lease)
}

// See mailgun/groupcache#72.
func TestDifferentNodeListsNeverWaitForEachOther(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{Coherence: Timed, TTL: time.Minute})
	key := w.keyAt("a")
	for _, w.lists["b"] = range [][]coterie.NodeID{{"c"}, {"d"}} {
		w.run(lease)
		for w.node("b").Home(key) == "b" {
			key = w.keyAt("a")
		}
		w.expect(key, "0", "b")
		require.Zero(t, w.node("a").Metrics().Loads, "the asked node answers, although its own list names a")
	}
}

func TestAnOlderEpochIsRejected(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	w.cutOff["b"] = true
	w.add("e")
	w.run(lease / 10)
	key, answered := w.keyAt("a"), false
	w.start("b", kindGet, key, "", func(Result) { answered = true })
	w.run(lease / 10)
	require.NotZero(t, w.node("a").Metrics().Refused)
	require.False(t, answered)
	w.cutOff["b"] = false
	require.NoError(t, w.RunUntil(func() bool { return answered }, lease/2))
}

// See groupcache/groupcache-go#11.
func TestSetAndDeleteReachHotCopies(t *testing.T) {
	for coherence, want := range map[Coherence]struct {
		state    State
		messages int
	}{Invalidate: {Invalid, 2 + 3*2}, Update: {Shared, 2 + 3*4}} {
		for _, op := range []kind{kindSet, kindDelete} {
			w := newWorld(t, sim.Config{}, CoreConfig{Coherence: coherence})
			key, sent := w.keyAt("a"), 0
			w.expect(key, "0", everyone...)
			w.database[key] = "1"
			w.write("b", op, key, "1")
			w.run(lease / 10)
			require.Equal(t, want.state, w.state("c", key))
			require.Equal(t, want.messages, w.writeMessages())
			w.expect(key, "1", everyone...)
			for range maxUnread + 2 {
				sent = w.writeMessages()
				w.write("b", op, key, "2")
				w.run(lease / 10)
			}
			require.Equal(t, 2, w.writeMessages()-sent, "unread copies cost nothing in the end")
		}
	}
}

// See groupcache/groupcache-go#17.
func TestDeletingATagOrAllIsOneMessageToEachProcess(t *testing.T) {
	for op, untagged := range map[kind]State{kindDeleteTag: Shared, kindClear: Invalid} {
		w := newWorld(t, sim.Config{}, CoreConfig{})
		key, other := w.keyAt("a"), w.keyAt("b")
		w.expect(key, "0", everyone...)
		w.expect(other, "0", everyone...)
		w.database[key] = "1"
		sent := w.Stats().Sent
		w.write("c", op, key, "")
		require.EqualValues(t, 3+3, w.Stats().Sent-sent, "three requests and their responses")
		require.Equal(t, untagged, w.state("d", other))
		w.expect(key, "1", everyone...)
	}
}

func TestAPurgedNodeKeepsNoCopyFromAnUnpurgedHome(t *testing.T) {
	for _, delay := range []time.Duration{lease / 10, lease * 6 / 10} { // within and beyond the quarantine
		w := newWorld(t, sim.Config{}, CoreConfig{})
		key := w.keyAt("a")
		w.expect(key, "0", "a")
		w.database[key] = "1"
		w.Cut("c", "a")
		w.After(delay, func() { w.start("b", kindGet, key, "", func(Result) { w.Heal() }) })
		w.write("c", kindDeleteTag, key, "")
		w.expect(key, "1", "b")
	}
}

func TestTheKeysOfADeadHomeAreLoadedOnce(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	keys, stayed := []string{w.keyAt("a"), w.keyAt("a"), w.keyAt("a")}, w.keyAt("b")
	w.expect(stayed, "0", "c")
	w.Crash("a")
	before, responses := w.node("b").list.ring, 0
	for _, key := range keys {
		for _, id := range everyone[1:] {
			w.start(id, kindGet, key, "", func(Result) { responses++ })
		}
	}
	require.NoError(t, w.RunUntil(func() bool { return responses == 9 }, lease*5/2))
	for _, key := range keys {
		require.Equal(t, before.LocateN(key, 2)[1], w.node("b").Home(key))
		require.Equal(t, 1, w.loads[key])
	}
	w.expect(stayed, "0", "c")
	require.Equal(t, 1, w.loads[stayed])
}

func TestAnOutageOfTheMasterLosesNoValues(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	w.expect(key, "0", "b")
	for _, id := range everyone {
		w.cutOff[id] = true
	}
	w.run(5 * lease)
	clear(w.cutOff)
	w.expect(key, "0", "b")
	require.Equal(t, 1, w.loads[key])
}

func TestTheFleetFormsAgainAfterTheMasterLosesItsLog(t *testing.T) {
	for _, backup := range []bool{false, true} {
		w := newWorld(t, sim.Config{}, CoreConfig{})
		key := w.keyAt("a")
		w.expect(key, "0", everyone...)
		if w.master.state.epoch--; !backup {
			w.master = Master{}
		}
		w.run(2 * lease)
		w.write("b", kindSet, key, "1")
		w.expect(key, "1", everyone...)
	}
}

func TestALongLoadEndsBeforeTheNewHomeLoads(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	w.jobTime = func() time.Duration { return lease / 4 }
	for key := range 30 {
		w.start("a", kindGet, strconv.Itoa(key), "", func(Result) {})
	}
	w.run(lease / 100)
	w.add("e")
	w.run(lease * 4 / 10)
	require.NotEmpty(t, w.node("e").lines)
	for _, l := range w.node("e").lines {
		require.Nil(t, l.job)
	}
}

func TestARepeatedSetOverwritesNoNewerValue(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key, b := w.keyAt("a"), w.node("b")
	for _, id := range []uint64{1, 2, 1} {
		m := message{kind: kindSet, id: id, oldestWrite: id, key: key, value: []byte{'0' + byte(id)}}
		w.Do("a", func(now time.Time, c coterie.Core) {
			require.NoError(t, c.Step(now, "b", m.append(header{b.fleet, b.epoch, b.self.incarnation}.encode())))
		})
		w.run(lease / 10)
	}
	w.expect(key, "2", "c")
}

func TestASetIsNotRepeatedAtTheNextHome(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	w.Cut("a", "b")
	w.After(lease/10, func() { w.start("c", kindSet, key, "2", func(Result) { w.Crash("a") }) })
	r, _ := w.call("b", kindSet, key, "1")
	require.ErrorIs(t, r.Err, coterie.ErrUnknownOutcome)
	w.expect(key, "2", "b")
}

// The home stores a Set, and its reply is lost. The home restarts, and the key moves to a new node.
func TestASetIsNotRepeatedAfterARestartOfItsHome(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	five := append(slices.Clone(everyone), "e")
	keys := keysAt("e", 100, five...)
	key := keys[slices.IndexFunc(keys, func(key string) bool { return w.node("a").Home(key) == "a" })]
	var old *Result
	w.Cut("a", "b")
	w.start("b", kindSet, key, "old", func(r Result) { old = &r })
	require.NoError(t, w.RunUntil(func() bool { return w.database[key] == "old" }, lease))
	w.Crash("a")
	w.Restart("a")
	w.add("e")
	w.run(lease / 10)
	w.start("e", kindSet, key, "new", func(r Result) { require.NoError(t, r.Err) })
	w.Heal()
	w.run(5 * lease)
	w.expect(key, "new", "c")
	require.NotNil(t, old)
	require.ErrorIs(t, old.Err, coterie.ErrUnknownOutcome)
}

func TestAGrantOfAnotherEpochLeavesNoCopy(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	require.NoError(t, w.SetLink("a", "b", sim.Link{Latency: sim.Fixed(lease / 3)}))
	w.After(lease/50, func() { w.master.state.epoch += 2 }) // a node came and went
	w.expect(key, "0", "b")
	require.Equal(t, Invalid, w.state("b", key))
}

func TestTimedSendsNothingAtAWriteAndAsksByVersion(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{Coherence: Timed, TTL: lease})
	key, large := w.keyAt("a"), strings.Repeat("x", 5000)
	w.expect(key, "0", everyone...)
	sent := w.Stats().Sent
	w.write("a", kindSet, key, large)
	require.Equal(t, sent, w.Stats().Sent)
	w.expect(key, "0", "b")
	for range 3 {
		w.run(lease)
		w.expect(key, large, "b")
	}
	require.Less(t, int(w.Stats().Bytes), 2*len(large))
}

func TestStaleMissingAndLargeValues(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{TTL: lease, Stale: 5 * lease, NotFoundTTL: lease})
	key, missing, large := w.keyAt("a"), w.keyAt("a"), w.keyAt("a")
	w.expect(key, "0", "b")
	w.database = map[string]string{key: "1", missing: "missing", large: strings.Repeat("x", 1<<16)}
	w.run(2 * lease)
	w.jobTime = func() time.Duration { return lease / 10 }
	w.expect(key, "0", everyone...)
	w.run(lease / 2)
	w.expect(key, "1", everyone...)
	w.expect(large, w.database[large], "b")
	for _, id := range everyone {
		r, _ := w.call(id, kindGet, missing, "")
		require.ErrorIs(t, r.Err, cache.ErrNotFound)
	}
	w.run(8 * lease)
	require.Equal(t, map[string]int{key: 2, missing: 1, large: 1}, w.loads)
	m := w.node("a").Metrics()
	require.Equal(t, []uint64{4, 1, 2}, []uint64{m.StaleAnswers, m.TooLarge, m.EvictedByExpiry})
	require.Zero(t, m.Bytes)
}

func TestAFullDirectoryGrantsNoLease(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	w.node("a").directory.limit = 1
	w.expect(key, "0", "b", "c")
	require.Equal(t, []State{Shared, Invalid}, []State{w.state("b", key), w.state("c", key)})
}

func TestOpenCallsAreBounded(t *testing.T) {
	c, err := NewCore(CoreConfig{ID: "a", Seed: 1, MaxBytes: 1})
	require.NoError(t, err)
	value := make([]byte, maxValueBytes)
	for range maxPendingBytes/maxValueBytes + 1 {
		c.Set(epochStart, "", value, nil)
	}
	events := c.Ready().Events
	require.Len(t, events, 1)
	require.ErrorIs(t, events[0].(Result).Err, coterie.ErrOverloaded)
}

func TestAHomeWithoutAStoreRejectsASetThatNeedsOne(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	w.node("a").cfg.Stores = false
	r, _ := w.call("b", kindSet, key, "1")
	require.ErrorContains(t, r.Err, "at a: this home has no Config.Store")
	w.expect(key, "0", everyone...)
}

func TestATimedClearEndsOverASlowLink(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{Coherence: Timed, TTL: time.Minute})
	key := w.keyAt("a")
	w.expect(key, "0", everyone...)
	require.NoError(t, w.SetLink("a", "b", sim.Link{Latency: sim.Fixed(lease)}))
	w.database[key] = "1"
	w.write("b", kindClear, "", "")
	w.expect(key, "1", everyone...)
}
