package conditions

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// timeout is the default timeout of the protocols in this file.
const timeout = time.Second

// Row 3 waits 15 s, and looks only at the nodes that the fault does not touch. These protocols promise more.
func TestPartialLinks(t *testing.T) {
	if testsize.Race() {
		t.Skip("many signatures; the rows run these Nodes under the race detector")
	}
	scenarios := []scenario{
		withoutLink("cut", func(g *group, leader, n id) { g.drop(leader, n); g.drop(n, leader) }),
		withoutLink("from the leader", func(g *group, leader, n id) { g.drop(leader, n) }),
		withoutLink("to the leader", func(g *group, leader, n id) { g.drop(n, leader) }),
		besideCut("beside a cut link", 1),
		besideCut("beside another cut link", 2),
		besideDeaf("deaf leader", 0),
		besideDeaf("deaf follower", 1),
	}
	for i, a := range []*adapter{&pbftAdapter, &hotstuffAdapter, &tendermintAdapter, &epaxosAdapter} {
		t.Run(a.shortName(), func(t *testing.T) {
			t.Parallel()
			for k, s := range scenarios {
				t.Run(s.name, func(t *testing.T) {
					sample(t, a, i+k)
					if fault := play(t, a, s, 0); fault != "" {
						t.Error(fault)
					}
				})
			}
		})
	}
}

// withoutLink demands that each write at a replica without a link to the leader takes less than two timeouts. First the
// replica is the only writer. Then all replicas write.
func withoutLink(name string, fault func(g *group, leader, follower id)) scenario {
	return scenario{name, peers, func(g *group) {
		ids := g.begin()
		fault(g, ids[0], ids[1])
		for _, writers := range [][]id{{ids[1]}, ids} {
			if times := g.stream(6*timeout, writers...); slices.Max(times) >= 2*timeout {
				fail("the slowest write at %v takes %v", writers, slices.Max(times))
			}
		}
	}}
}

// besideCut demands that a cut link of the leader does not slow a third replica. Each write begins when the previous write ends,
// so the ends of the link get no pause in which to catch up.
func besideCut(name string, role int) scenario {
	return scenario{name, peers, func(g *group) {
		ids := g.begin()
		g.drop(ids[0], ids[role])
		g.drop(ids[role], ids[0])
		time.Sleep(5 * timeout)
		writer := without(ids, ids[0], ids[role])[0]
		for i := range 3 * len(ids) {
			began := time.Now()
			if err := g.put(writer, "key", tiny); err != nil || time.Since(began) >= timeout/10 {
				fail("write %d takes %v, with the error %v", i, time.Since(began), err)
			}
		}
	}}
}

// besideDeaf demands that a replica that hears nobody slows the others for five timeouts at most. Its clients go on writing.
func besideDeaf(name string, role int) scenario {
	return scenario{name, peers, func(g *group) {
		ids := g.begin()
		g.deafen(ids[role])
		defer g.busy(ids[role])()
		sound := without(ids, ids[role])
		limit := time.Now().Add(5 * timeout)
		if g.stream(4*timeout, sound...); time.Now().After(limit) {
			fail("a write still waits five timeouts after the fault")
		}
		if times := g.stream(4*timeout, sound...); slices.Max(times) >= timeout/10 {
			fail("the slowest write takes %v", slices.Max(times))
		}
	}}
}

// stream begins about five writes in each timeout, at the nodes in turn, and returns their sorted latencies. The writes
// use the key of busy, and no write waits for another. The pause is not a divisor of the timeout, so it meets all timer phases.
func (g *group) stream(length time.Duration, ids ...id) []time.Duration {
	const pause = timeout * 3 / 16
	times, errs := make([]time.Duration, length/pause), make([]error, length/pause)
	var all sync.WaitGroup
	for i := range times {
		all.Go(func() {
			began := time.Now()
			errs[i] = g.put(ids[i%len(ids)], "busy", tiny)
			times[i] = time.Since(began)
		})
		time.Sleep(pause)
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			fail("write %d fails after %v: %v", i, times[i], err)
		}
	}
	slices.Sort(times)
	g.trial.print(fmt.Sprintf("latency: median %v, slowest %v", times[len(times)/2], times[len(times)-1]))
	return times
}
