package conditions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// The scenarios measure the heap of the whole process, so they run one at a time.
func TestRow24Age(t *testing.T) {
	for _, a := range adapters {
		for _, s := range ageRow.of(a) {
			t.Run(a.shortName()+"/"+s.name, func(t *testing.T) {
				if quickAge[a] != s.name {
					testsize.Long(t)
					if testsize.Race() {
						t.Skip("too slow under the race detector")
					}
				}
				check(t, ageRow, a, s)
			})
		}
	}
}

// quickAge has the scenarios of a plain go test.
var quickAge = map[*adapter]string{&rpcAdapter: "steady", &mvccAdapter: "steady", &lockingAdapter: "restarts", &leaderlessAdapter: "old"}

var ageRow = row{
	24, "Steady load, and age", small | aged,
	"Eight callers write short and long values, delete and read, without a pause and on syncs of 5 ms. " +
		"Or all nodes restart up to 64 times, each time before a compaction is due. Or the state grows to 2 MiB. " +
		"Or keys are deleted for longer than the package's longest time constant, and then a member is replaced.",
	"No call of the steady load takes over 0.5 s. No healthy node is rejected. " +
		"A node's journal and snapshots stay within 1 MiB, plus four times the sum of the state and the compaction threshold. " +
		"That threshold is 64 KiB here, but 256 KiB for `chain` and `rpc`, 1 MiB for `broadcast` and `leaderless`, and 4 MiB for `abd` and `saga`. " +
		"The node's heap grows by at most twice the limit of its disk. " +
		"It writes at most eight times the bytes of the changes, plus 1 MiB, plus the state at each restart. A change counts 128 bytes beside its value.",
	func(a *adapter) []scenario {
		all := []scenario{{"steady", journal, (*group).steadyLoad}, {"restarts", journal, (*group).frequentRestarts}, {"old", journal, (*group).oldAge}}
		if a.storesValues() {
			all = append(all, scenario{"large state", journal, (*group).largeState})
		}
		return all
	},
}

func (a *adapter) storesValues() bool { return a.has&(values|stores) != 0 }

// compactsAfter returns the growth of a journal that must make a compaction due, if the state is small.
func (a *adapter) compactsAfter() int { return cmp.Or(a.compactBytes, smallLog) }

// longValue returns the size of the long values. A few hundred of them exceed the limits by far.
func (a *adapter) longValue() int { return pick(a.storesValues(), max(16<<10, a.compactsAfter()/32)) }

// steadyLoad puts all callers on one node, so that the writer of its journal always has work.
func (g *group) steadyLoad() {
	calls := 1024
	if !g.storesValues() { // only the number of calls can fill the journal
		calls *= 3
	}
	m := g.beginMeter(small | aged)
	m.overlap(g.roles()[:1], calls, m.mixedCall)
	if m.slowest > longestCall {
		fail("a call waits for a pause in the load: it takes %v, while %d other calls finish", m.slowest, m.passedBy)
	}
	m.judge()
}

// frequentRestarts gives no process enough changes for a compaction, unless it counts the replayed records.
func (g *group) frequentRestarts() {
	m := g.beginMeter(small | aged)
	calls := steadyCallers
	if g.storesValues() {
		calls = g.compactsAfter() * 3 / 4 / g.longValue()
	}
	round := func() {
		m.overlap(g.ids, calls, func(n id, key string, _ int) error { return m.put(n, key, g.longValue()) })
		m.restart()
	}
	round()
	rounds := m.diskLimit() * 3 / 2 / m.changes // together they would overfill a disk
	if rounds > 64 {                            // the limit is out of reach, so more rounds would only cost time
		rounds = 8
	}
	for m.restarts < rounds {
		round()
	}
	m.judge()
}

// largeState adds keys until the state is many times as large as the setting for compaction.
func (g *group) largeState() {
	m := g.beginMeter(small)
	m.overlap(g.roles()[:1], 128, func(n id, _ string, i int) error { return m.put(n, fmt.Sprint("large-", i), 16<<10) })
	g.bulky = true
	m.judge()
}

// oldAge deletes a key each second, for longer than any time constant. So tombstones expire during the membership change.
func (g *group) oldAge() {
	g.changing = g.swap != nil
	m := g.beginMeter(small | aged)
	for i, old := 0, time.Now().Add(longestTime+settle); time.Now().Before(old); i++ {
		n, key := g.ids[i%len(g.ids)], fmt.Sprint("passing-", i)
		err := m.timed(func() error { return errors.Join(m.put(n, key, tiny), m.delete(n, key)) })
		g.nobodyIsRejected("in old age")
		if err != nil {
			fail("a write or a delete fails at %s: %v", n, err)
		}
		time.Sleep(time.Second)
	}
	m.judge()
	if !g.changing {
		return
	}
	g.operatorPause = 2 * time.Second
	r := g.rename(g.ids[len(g.ids)-1], "z")
	err := g.swap(g, r)
	g.nobodyIsRejected("at a membership change in old age")
	if err != nil {
		fail("%s does not replace %s: %v", r.fresh, r.old, err)
	}
	g.stop(r.old)
	time.Sleep(longestTime / 2)
	g.nobodyIsRejected("after a membership change in old age")
}

// nobodyIsRejected demands that all members run, and take each other's data.
func (g *group) nobodyIsRejected(when string) {
	for _, n := range g.ids {
		if err := g.stopped(n); err != nil {
			fail("a healthy node is rejected %s: %s stops: %v", when, n, err)
		}
		p := g.process(n)
		if p == nil || p.node.rejects == nil {
			continue
		}
		var rejected []id
		err := g.call(attempt, func(ctx context.Context) (err error) {
			rejected, err = p.node.rejects(ctx)
			return err
		})
		if err != nil {
			fail("%s does not tell its status: %v", n, err)
		}
		if slices.ContainsFunc(rejected, func(o id) bool { return slices.Contains(g.ids, o) }) {
			fail("a healthy node is rejected %s: %s rejects %v", when, n, rejected)
		}
	}
}
