package simtest_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// scripted is a core that takes the effects of each second from a function.
type scripted struct {
	ticker
	tick func(s step)
	step step
}

// step is one Tick of node a.
type step struct {
	*coterie.Outbox
	trace *sim.Trace
	run   int // 1 or 2; it stands for the real time, global randomness or map order
	tick  int // from 1
}

func (c *scripted) Tick(now time.Time) {
	c.now = now
	c.step.tick++
	c.tick(c.step)
}

// described hides all bytes of a payload from the trace.
type described struct{ *scripted }

func (described) Describe([]byte) string { return "message" }

// script is a run of ten seconds.
type script struct {
	describes bool
	tick      func(s step)
}

// failure returns the message with which RequireDeterministic rejects the script, or "".
func (s script) failure(t *testing.T) string {
	t.Helper()
	run := 0
	return testkit.Failure(t, func(standIn *testkit.StandIn) {
		simtest.RequireDeterministic(standIn, func(trace *sim.Trace) {
			run++
			core := &scripted{tick: s.tick}
			core.step = step{Outbox: &core.Outbox, trace: trace, run: run}
			var a coterie.Core = core
			if s.describes {
				a = described{core}
			}
			w, err := sim.New(sim.Config{Seed: 1, Trace: trace})
			require.NoError(t, err)
			require.NoError(t, w.Add("a", sim.Node{New: func(uint64) (coterie.Core, sim.App) { return a, nil }}))
			require.NoError(t, w.Add("b", sim.Node{New: func(uint64) (coterie.Core, sim.App) { return &ticker{}, nil }}))
			require.NoError(t, w.Run(9500*time.Millisecond))
		})
	})
}

// inTick returns the number of the run in one tick, and 0 in all other ticks.
func (s step) inTick(tick int) int {
	if s.tick == tick {
		return s.run
	}
	return 0
}

// marked returns a payload of dots with a digit at an offset.
func marked(size, offset, digit int) []byte {
	payload := bytes.Repeat([]byte("."), size)
	payload[offset] = byte('0' + digit)
	return payload
}

func TestRequireDeterministicRejectsRunsThatDiffer(t *testing.T) {
	reused := make([]byte, 100)
	for _, c := range []struct {
		name, message string
		describes     bool
		tick          func(s step)
	}{
		{"first byte", "differ in line", false, func(s step) { s.Send("b", marked(100, 0, s.run)) }},
		{"size", "differ in line", false, func(s step) { s.Send("b", make([]byte, 100+s.run)) }},
		{"event", "differ in line", false, func(s step) { s.Emit(s.run) }},
		{"byte 25", "message 1, from a to b at 0s; they differ at offset 24. From offset 0:\n" +
			`"........................1"` + "\n" + `"........................2"`, false, func(s step) { s.Send("b", marked(25, 24, s.run)) }},
		{"middle of a large message", "offset 50000", false, func(s step) { s.Send("b", marked(100_000, 50_000, s.run)) }},
		{"hidden by Describe", "different bytes in message 1", true, func(s step) { s.Send("b", marked(1, 0, s.run)) }},
		{"message to itself", "from a to a", false, func(s step) { s.Send("a", marked(100, 99, s.run)) }},
		{"dropped from the trace", "different bytes in message 1", false, func(s step) {
			s.trace.Limit = 5
			s.Send("b", marked(100, 99, s.inTick(1)))
		}},
		{"overwritten later", "different bytes in message 1", false, func(s step) {
			copy(reused, marked(100, 99, s.inTick(1)))
			s.Send("b", reused)
		}},
		{"after many megabytes", "different bytes in message 10", false, func(s step) {
			s.Send("b", marked(2<<20, 99, s.inTick(10)))
		}},
		{"one run goes on", "one the beginning of the other", false, func(s step) {
			if s.run == 2 {
				s.Emit("more")
			}
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.Contains(t, script{c.describes, c.tick}.failure(t), c.message)
		})
	}
}

func TestRequireDeterministicAcceptsEqualRuns(t *testing.T) {
	for name, tick := range map[string]func(s step){
		"equal messages":       func(s step) { s.Send("b", marked(100, 99, s.tick)) },
		"events with pointers": func(s step) { s.Emit(struct{ p *int }{new(s.tick)}) },
		"records in map order": func(s step) { s.Save([]byte([]string{"x y", "y x"}[s.run-1])) },
	} {
		t.Run(name, func(t *testing.T) { require.Empty(t, script{tick: tick}.failure(t)) })
	}
}

func TestRequireDeterministicRejectsAnUnusedTrace(t *testing.T) {
	message := testkit.Failure(t, func(s *testkit.StandIn) { simtest.RequireDeterministic(s, func(*sim.Trace) {}) })
	require.Contains(t, message, "the trace is empty")
}
