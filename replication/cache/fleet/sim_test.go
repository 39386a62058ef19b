package fleet

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// storm runs clients through all faults, and then checks that the fleet works again.
func storm(t *testing.T, seed uint64, trace *sim.Trace, cfg CoreConfig, client func(w *world, id coterie.NodeID, key string)) {
	t.Helper()
	const length, drift = 12 * lease, 49_000
	if seed%3 == 0 {
		cfg.MaxBytes = 300 // one entry
	}
	link := sim.Link{Latency: sim.Exponential(time.Millisecond, 5*time.Millisecond), Loss: 0.03, Duplicate: 0.1, Reorder: 0.2}
	w := newWorld(t, sim.Config{Seed: seed, Trace: trace, Link: link, MaxDrift: drift}, cfg)
	w.watched = []string{"x", "y", "z"}
	if seed%4 < 2 { // each value waits for the mark of the value before it
		w.window = 1
		for _, id := range everyone {
			w.node(id).links.maxWindow = w.window
		}
	}
	random := rand.New(rand.NewPCG(seed, 0))
	upTo := func(d time.Duration) time.Duration { return time.Duration(random.Int64N(int64(d))) }
	anyNode := func() coterie.NodeID { return everyone[random.IntN(len(everyone))] }
	end := w.Elapsed() + length
	w.jobTime = func() time.Duration {
		if random.IntN(100) == 0 && w.Elapsed() < end {
			return upTo(3 * lease)
		}
		return upTo(10 * time.Millisecond)
	}
	w.renewTime = w.jobTime
	for range 2 {
		id, at := anyNode(), upTo(length-3*lease)
		w.After(at, func() { w.cutOff[id] = true })
		w.After(at+upTo(3*lease), func() { w.cutOff[id] = false })
	}
	for incarnation := range uint64(4) { // visitors that leave before any node has seen them
		w.After(upTo(length), func() {
			visitor := report{process: process{"visitor", incarnation + 1}, lease: lease, coherence: cfg.Coherence}
			w.master.state.renew(visitor)
			visitor.leaving = true
			w.master.state.renew(visitor)
		})
	}
	for range 600 {
		w.After(upTo(length), func() { client(w, anyNode(), w.watched[random.IntN(3)]) })
	}
	require.NoError(t, w.Apply(sim.DrawSchedule(seed, sim.Limits{
		Nodes: everyone, Length: length, MaxDrift: drift, MaxRate: 0.5,
		Kinds: []sim.FaultKind{sim.FaultCrash, sim.FaultPause, sim.FaultPartition, sim.FaultCut, sim.FaultLink, sim.FaultDrift},
	})))
	w.run(length + 6*lease) // Play would reset the wall clocks, which the invariant reads as the time of the cores
	idle := func() bool {
		open := 0
		for _, id := range everyone {
			c := w.node(id)
			open += len(c.calls.open) + len(c.calls.attempts) + len(c.calls.probes) + len(c.reading) + len(c.lines) + len(c.waiting.requests)
			open += len(c.calls.budget.accounts) + len(c.waiting.budget.accounts) + c.rights.orphans + int(c.directory.bytes)
			open += len(c.links.replies) + int(c.links.replyBytes)
		}
		return open == 0
	}
	require.NoError(t, w.RunUntil(idle, 30*lease), "all calls end and leave nothing behind")
	w.write("a", kindSet, "last", "1")
	if cfg.FallbackAfter == 0 { // the links still lose messages, so a Get may fall back
		w.expect("last", "1", everyone...)
	}
}

func checkLinearizable(t *testing.T, seed uint64, trace *sim.Trace) {
	t.Helper()
	var history consistency.Recorder[consistency.Access[string], consistency.Answer[string]]
	cfg, calls, responses := CoreConfig{Coherence: Coherence(seed % 2)}, 0, 0
	if seed%5 == 0 {
		cfg.TTL, cfg.Stale = lease/3, lease
	}
	history.Now = func() time.Time { return time.Unix(0, 0) } // the order of the events is enough
	storm(t, seed, trace, cfg, func(w *world, id coterie.NodeID, key string) {
		op, access := kindGet, consistency.Access[string]{Key: key}
		switch calls++; {
		case calls%23 == 0:
			w.start(id, kindDelete+kind(calls%3), key, "", func(Result) {})
			return
		case calls%5 == 0:
			op, access.Kind, access.Value = kindSet, consistency.Write, strconv.Itoa(calls)
		}
		number := history.Invoke(calls, access)
		w.start(id, op, key, access.Value, func(r Result) {
			if r.Err != nil {
				require.ErrorIs(t, r.Err, coterie.ErrUnknownOutcome)
				return
			}
			responses++
			history.Return(number, consistency.Answer[string]{Value: string(r.Value)})
		})
	})
	result, err := consistency.Linearizable(t.Context(), history.History(), consistency.Register("0"))
	require.NoError(t, err)
	require.Equal(t, consistency.Holds, result.Verdict, result)
	require.Greater(t, responses, 50)
}

func TestWritesAreLinearizableUnderFaults(t *testing.T) {
	simtest.Seeds(t, testsize.N(6, 2000), func(t *testing.T, seed uint64) { checkLinearizable(t, seed, nil) })
}

func TestTheCoreIsDeterministic(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { checkLinearizable(t, 3, trace) })
}

// checkFreshness changes the database beside the fleet. After retire has called done, no new Get may see an older value.
func checkFreshness(t *testing.T, seed uint64, cfg CoreConfig, retire func(w *world, id coterie.NodeID, key string, done func())) {
	t.Helper()
	calls, retired := 0, map[string]int{}
	storm(t, seed, nil, cfg, func(w *world, id coterie.NodeID, key string) {
		calls++
		if version := calls; version%12 == 0 {
			w.database[key] = strconv.Itoa(version)
			retire(w, id, key, func() { retired[key] = max(retired[key], version) })
			return
		}
		oldestAllowed := retired[key]
		w.start(id, kindGet, key, "", func(r Result) {
			if errors.Is(r.Err, ErrUnreachable) {
				return
			}
			version, err := strconv.Atoi(string(r.Value))
			require.NoError(t, err)
			require.GreaterOrEqual(t, version, oldestAllowed)
		})
	})
	require.NotEmpty(t, retired)
}

func TestNoGetAfterADeleteReturnsAnOlderValue(t *testing.T) {
	simtest.Seeds(t, testsize.N(6, 2000), func(t *testing.T, seed uint64) {
		checkFreshness(t, seed, CoreConfig{Coherence: Coherence(seed % 2)}, func(w *world, id coterie.NodeID, key string, done func()) {
			op := []kind{kindDelete, kindDelete, kindDeleteTag, kindDeleteTag, kindClear}[w.Rand().IntN(5)]
			w.start(id, op, key, "", func(r Result) {
				require.NoError(t, r.Err)
				done()
			})
		})
	})
}

func TestAFallbackIsNeverStalerThanStale(t *testing.T) {
	simtest.Seeds(t, testsize.N(5, 2000), func(t *testing.T, seed uint64) {
		cfg := CoreConfig{Coherence: Coherence(seed % 2), FallbackAfter: lease / 10, Stale: lease}
		checkFreshness(t, seed, cfg, func(w *world, id coterie.NodeID, key string, done func()) {
			w.start(id, kindDelete, key, "", func(Result) { w.After(cfg.Stale, done) })
		})
	})
}

func TestTimedIsNeverStalerThanItsTTL(t *testing.T) {
	simtest.Seeds(t, testsize.N(10, 2000), func(t *testing.T, seed uint64) {
		checkFreshness(t, seed, CoreConfig{Coherence: Timed, TTL: lease / 2}, func(w *world, id coterie.NodeID, _ string, done func()) {
			w.lists[id] = everyone[w.Rand().IntN(3):]
			w.After(lease/2, done)
		})
	})
}
