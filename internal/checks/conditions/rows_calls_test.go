package conditions

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"testing"
	"time"
)

func TestRow13ClockJump(t *testing.T) { runRow(t, clockRow, true) }
func TestRow14EachNode(t *testing.T)  { runRow(t, callsRow, true) }
func TestRow15Close(t *testing.T)     { runRow(t, closeRow, true) }

var clockRow = row{
	13, "A clock that jumps", 0,
	"One clock jumps ahead by a month, and back.",
	"The other nodes go on meanwhile. Afterwards a lease of 10 s lasts between 9 s and 13 s.",
	always(scenario{"writes", wallClock, func(g *group) {
		g.jump(g.begin()[0])
	}}, scenario{"restart", wallClock | peers, func(g *group) {
		n := g.begin()[0]
		g.ahead.Store(&n)
		g.restart(n)
		g.jump(n)
		g.restart(n)
	}}, scenario{"lease", wallClock | leases, func(g *group) {
		n := g.begin()[0]
		g.jump(n)
		g.progress(maxWait, "back", n)
		if err := g.ask(n, func(ctx context.Context, at *node) error { return at.lease(ctx, "leased", 10*time.Second) }); err != nil {
			fail("no lease: %v", err)
		}
		defer g.busy(n)()
		time.Sleep(9 * time.Second)
		if view, err := g.fetch(n, "leased"); view["leased"] == "" {
			fail("a lease of 10 s has ended after 9 s: %v", err)
		}
		time.Sleep(4 * time.Second)
		if view, err := g.fetch(n, "leased"); view["leased"] != "" || err != nil {
			fail("a lease of 10 s has not ended after 13 s: %v", err)
		}
	}}),
}

// jump sets the clock of a node ahead for some writes. The other nodes must go on meanwhile.
func (g *group) jump(n id) {
	g.ahead.Store(&n)
	g.put(n, "ahead", tiny)
	g.progress(maxWait, "ahead", without(g.ids, n)...)
	time.Sleep(settle)
	g.ahead.Store(nil)
}

var callsRow = row{
	14, "Any node", 0,
	"Each call goes to each node, also on a channel of a `transport.Mux`.",
	"The first attempt succeeds, there or at the node that the error names.",
	always(
		scenario{"own transport", 0, (*group).eachCall},
		scenario{"shared transport", peers, func(g *group) { g.shared = true; g.eachCall() }},
	),
}

func (g *group) eachCall() {
	for _, n := range g.begin() {
		key := "at-" + string(n)
		if err := g.put(n, key, tiny); err != nil {
			fail("a write at %s: %v", n, err)
		}
		time.Sleep(settle)
		if err := each(g.ids, func(reader id) error { return g.shows(reader, key) }); err != nil {
			fail("a read: %v", err)
		}
		if err := g.shows(n, "unknown"); err != nil {
			fail("a read of an unknown key at %s returns %v", n, err)
		}
	}
	g.otherCalls()
}

var closeRow = row{
	15, "Close and cancel", 0,
	"A node closes while calls wait, or their context is done.",
	"All calls return within 15 s, and no goroutine stays.",
	always(scenario{"waiting calls", 0, func(g *group) {
		for _, n := range g.begin() {
			g.isolate(n)
		}
		for _, n := range g.ids {
			at := g.process(n).node
			open := launch(g.trial.ctx, at)
			time.Sleep(100 * time.Millisecond)
			open.Add(1)
			go func() { at.close(); open.Add(-1) }()
			allReturn(open, "Close")
			allReturn(launch(g.trial.ctx, at), "a call on a closed node")
			if g.put(n, "closed", tiny) == nil {
				fail("%s acknowledges a write after Close", n)
			}
		}
		g.heal()
		g.restart(g.ids...)
	}}, scenario{"ended context", 0, func(g *group) {
		n := g.begin()[0]
		g.isolate(n)
		ctx, cancel := context.WithCancelCause(g.trial.ctx)
		open := launch(ctx, g.process(n).node)
		time.Sleep(100 * time.Millisecond)
		cancel(errors.New("the caller has gone"))
		allReturn(open, "the end of the context")
		allReturn(launch(ctx, g.process(n).node), "a call with an ended context")
		g.heal()
	}}),
}

// launch starts each call of a node, and counts the calls that have not returned.
func launch(ctx context.Context, at *node) *atomic.Int32 {
	calls := map[string]func(context.Context) error{
		"write": func(ctx context.Context) error { return at.write(ctx, "waiting", []byte("value")) },
		"read":  func(ctx context.Context) error { _, err := at.read(ctx, "waiting"); return err },
	}
	if at.wait != nil {
		calls["wait"] = at.wait
	}
	maps.Copy(calls, at.calls)
	open := new(atomic.Int32)
	for _, f := range calls {
		open.Add(1)
		go func() { f(ctx); open.Add(-1) }()
	}
	return open
}

func allReturn(open *atomic.Int32, after string) {
	err := retry(15*time.Second, func() error {
		if open.Load() > 0 {
			return errors.New("calls still wait")
		}
		return nil
	})
	if err != nil {
		fail("%d calls still wait 15 s after %s", open.Load(), after)
	}
}
