package fleet

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

func TestAPurgeReachesANodeThatJoinsMeanwhile(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key, cleared := keysAt("a", 1, append(slices.Clone(everyone), "e")...)[0], false
	w.expect(key, "0", "a")
	w.database[key] = "1"
	w.Cut("c", "a")
	w.start("c", kindClear, "", "", func(Result) { cleared = true })
	w.run(lease / 100)
	w.add("e")
	w.expect(key, "0", "e")
	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return cleared }, 5*lease))
	w.expect(key, "1", "e")
}

func TestAReplyToAnEarlierAttemptEndsNoPurge(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key, cleared := w.keyAt("a"), false
	w.watched = nil // the copies differ until the purge ends
	w.expect(key, "0", "a")
	w.database[key] = "1"
	w.Cut("c", "a")
	w.start("c", kindClear, "", "", func(Result) { cleared = true })
	delayed := message{kind: kindReply, id: w.node("c").lastID}
	w.run(lease * 6 / 10) // beyond the quarantine of b
	w.expect(key, "0", "b")
	w.Heal()
	w.Cut("c", "b")
	require.NoError(t, w.RunUntil(func() bool { return w.state("a", key) == Invalid }, lease))
	w.run(lease / 20)
	w.Do("c", func(now time.Time, c coterie.Core) {
		require.NoError(t, c.Step(now, "b", delayed.append(w.node("b").header().encode())))
	})
	w.Heal()
	require.NoError(t, w.RunUntil(func() bool { return cleared }, 5*lease))
	w.expect(key, "1", "b")
}

func TestASetIsNotRepeatedAfterItsCallerWasExpelled(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{})
	key := w.keyAt("a")
	var old error
	w.Cut("a", "b")
	w.start("b", kindSet, key, "old", func(r Result) { old = r.Err })
	require.NoError(t, w.RunUntil(func() bool { return w.database[key] == "old" }, lease))
	w.write("c", kindSet, key, "new")
	w.cutOff["b"] = true
	require.NoError(t, w.RunUntil(func() bool { return len(w.node("a").list.nodes) == 3 }, 5*lease))
	clear(w.cutOff)
	w.Heal()
	w.run(5 * lease)
	w.expect(key, "new", "c")
	require.ErrorIs(t, old, coterie.ErrUnknownOutcome)
}

func TestATimedWriterReadsItsOwnWrite(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{Coherence: Timed, TTL: time.Minute})
	key := w.keyAt("a")
	w.expect(key, "0", "b")
	w.write("b", kindSet, key, "1")
	w.expect(key, "1", "b")
	w.write("a", kindSet, key, "2")
	w.expect(key, "2", "a")
	require.Equal(t, 1, w.loads[key], "the home keeps the value of its own write")
}

func TestAFallbackServesNoCopyFromBeforeTheNodesOwnWrite(t *testing.T) {
	w := newWorld(t, sim.Config{}, CoreConfig{FallbackAfter: lease / 5, Stale: 30 * lease})
	key := w.keyAt("a")
	w.expect(key, "0", "b")
	w.run(2 * lease)
	w.write("b", kindSet, key, "1")
	w.Cut("a", "b")
	r, _ := w.call("b", kindGet, key, "")
	require.ErrorIs(t, r.Err, ErrUnreachable)
}
