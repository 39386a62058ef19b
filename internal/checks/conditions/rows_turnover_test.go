package conditions

import (
	"fmt"
	"math"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// Each scenario starts 100 nodes, and measures the whole process. So the scenarios run one at a time, and only in the long form.
func TestRow20Turnover(t *testing.T) {
	for _, a := range adapters {
		for _, s := range turnoverRow.of(a) {
			t.Run(a.shortName()+"/"+s.name, func(t *testing.T) {
				testsize.Long(t)
				if !*full && !quickTurnover(a, s) {
					t.Skip("needs -full")
				}
				check(t, turnoverRow, a, s)
			})
		}
	}
}

// quickTurnover chooses one scenario for each package that changes its members by its own code.
func quickTurnover(a *adapter, s scenario) bool {
	switch a {
	case &kvAdapter, &mqAdapter, &durableRaftAdapter, &durablePaxosAdapter, &embedAdapter, &otAdapter, &sealedAdapter, &leasedAdapter,
		&percolatorAdapter, &accessAdapter:
		return false
	case &raftAdapter, &paxosAdapter, &chainAdapter, &backupAdapter: // their leaders must take turns too
		return s.name == "all members"
	}
	return s.name == "one stays"
}

var turnoverRow = row{
	20, "Members come and go", 0,
	"Members are replaced 100 times under new names, every third one after a crash. All members take turns, or one member stays throughout.",
	"Each new member takes writes and shows the right values. From the 20th to the last replacement, no goroutine is added. " +
		"The bytes for each write and the heap grow by at most a half. So do the allocations of a write, where no message lists past members. " +
		"The group's heap may also grow by 4 KiB for each past member, and by the log since the last snapshot. " +
		"After five minutes at the latest, all departed members together get at most one message a second.",
	func(a *adapter) []scenario {
		return pick(a.swap != nil, []scenario{
			{"all members", peers, func(g *group) { g.turnover(0) }},
			{"one stays", peers, func(g *group) { g.turnover(1) }},
		})
	},
}

const (
	earlyReplacements = 20
	allReplacements   = 100
	heapPerPastMember = 4 << 10 // in bytes; it includes the judge's history of one replacement
	heapPerLogByte    = 8       // small entries take more memory than disk
)

// costs are the measures that must not grow with the number of past members.
type costs struct {
	bytesPerWrite  int // all traffic between the members, at one write a second
	allocatedBytes int // by all members during the cheapest write
	heapBytes      int
	diskBytes      int
	goroutines     int
	strayPerSecond float64 // messages to departed members; over TCP they cause dials
}

// turnover replaces the oldest member again and again, except for a number of members that stay.
func (g *group) turnover(staying int) {
	idle := g.heap()
	g.changing = true
	g.begin()
	early := g.costsAfter(0, earlyReplacements, staying)
	late := g.costsAfter(earlyReplacements, allReplacements, staying)
	early.heapBytes -= idle
	late.heapBytes -= idle
	report := fmt.Sprintf("%+v after %d replacements, %+v after %d", early, earlyReplacements, late, allReplacements)
	g.trial.t.Log(report)
	const added = allReplacements - earlyReplacements
	logHeap := heapPerLogByte * max(0, late.diskBytes-early.diskBytes)
	switch {
	case late.goroutines > early.goroutines:
		fail("the goroutines grow: %s", report)
	case late.strayPerSecond > 1:
		fail("departed members get messages: %s", report)
	case late.bytesPerWrite > early.bytesPerWrite*3/2+added*g.pastMemberBytes:
		fail("the traffic grows: %s", report)
	case g.pastMemberBytes == 0 && late.allocatedBytes > early.allocatedBytes*3/2:
		fail("the allocations of a write grow: %s", report)
	case late.heapBytes > max(early.heapBytes, early.heapBytes*3/2)+added*heapPerPastMember+logHeap:
		fail("the heap grows: %s", report)
	}
}

// costsAfter makes the replacements with the numbers from first to before end, and then measures the group.
func (g *group) costsAfter(first, end, staying int) costs {
	const (
		heapSamples = 4 // snapshots make the heap rise and fall, so the lowest sample counts
		writes      = 30
	)
	c := costs{allocatedBytes: math.MaxInt, heapBytes: math.MaxInt, goroutines: math.MaxInt}
	for i := first; i < end; i++ {
		g.replaceMember(g.ids[staying], i)
		if i >= end-heapSamples {
			g.clearLog()
			c.heapBytes = min(c.heapBytes, g.heap())
		}
	}
	for _, n := range g.ids {
		c.diskBytes += g.process(n).disk.copy().size()
	}
	g.awaitQuiet()
	g.sentBytes.Store(0)
	g.stray.Store(0)
	began := time.Now()
	for i := range writes {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		g.mustPut(g.ids[i%len(g.ids)], turnoverKey(i))
		synctest.Wait()
		runtime.ReadMemStats(&after)
		c.allocatedBytes = min(c.allocatedBytes, int(after.TotalAlloc-before.TotalAlloc))
		time.Sleep(time.Second)
		synctest.Wait()
		c.goroutines = min(c.goroutines, runtime.NumGoroutine())
	}
	c.bytesPerWrite = int(g.sentBytes.Load()) / writes
	c.strayPerSecond = float64(g.stray.Load()) / time.Since(began).Seconds()
	g.intact(g.ids...)
	return c
}

// awaitQuiet gives the members up to five minutes to notice the departures.
func (g *group) awaitQuiet() {
	const seconds = 10
	end := time.Now().Add(5 * time.Minute)
	time.Sleep(pick(g.has&eventual != 0, time.Minute)) // the last rumours expire
	for quiet := false; !quiet && time.Now().Before(end); {
		g.stray.Store(0)
		time.Sleep(seconds * time.Second)
		quiet = g.stray.Load() <= seconds/2
	}
}

// turnoverKey reuses a few keys, so that the data does not grow.
func turnoverKey(i int) string { return fmt.Sprint("turn-", i%5) }

func (g *group) mustPut(n id, key string) {
	if err := retry(maxWait, func() error { return g.put(n, key, tiny) }); err != nil {
		fail("no write of %q at %s within %v: %v", key, n, maxWait, err)
	}
}

// replaceMember puts a new name in the place of a member, while a client writes at another member.
func (g *group) replaceMember(old id, number int) {
	if number%3 == 0 {
		time.Sleep(time.Second) // a commit protocol waits forever for a participant that crashes before its acknowledgement
		g.kill(old)
	}
	r := g.rename(old, id(fmt.Sprintf("n%03d", number)))
	var client sync.WaitGroup
	client.Go(func() { g.put(r.staying[0], turnoverKey(number), tiny) })
	err := g.swap(g, r)
	client.Wait()
	if err != nil {
		fail("%s does not replace %s: %v", r.fresh, old, err)
	}
	g.stop(old)
	delete(g.directories, old)
	g.mustPut(r.fresh, turnoverKey(number+2))
	err = each(g.ids, func(n id) error {
		return retry(maxWait, func() error { return g.shows(n, turnoverKey(number), turnoverKey(number+2)) })
	})
	if err != nil {
		fail("reads fail after %s has replaced %s: %v", r.fresh, old, err)
	}
}
