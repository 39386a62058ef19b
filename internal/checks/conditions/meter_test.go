package conditions

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
)

// The load and the limits of row 24. The limits in bytes hold for each node.
const (
	steadyCallers = 8
	steadySync    = 5 * time.Millisecond
	longestCall   = 100 * steadySync

	diskFactor   = 4       // a disk may hold two snapshots, the log between them, and a log for slow peers
	spareBytes   = 1 << 20 // covers the records in flight
	heapFactor   = 2       // the limit of the heap, as a multiple of the limit of the disk
	heapPerCall  = 512     // the judge's own history
	writeFactor  = 8
	bytesPerCall = 128 // a key or a change counts this much beside its value
)

// meter makes the calls of row 24, and measures their costs.
type meter struct {
	*group
	idleHeap int
	before   map[id]int // the bytes that each disk had taken before the load
	restarts int

	mu       sync.Mutex     // guards the fields below
	sizes    map[string]int // of the newest value of each key
	state    int            // the sum of sizes, and adapter.historyBytes
	largest  int            // the highest value of state
	changes  int            // the bytes of all writes and deletes
	finished int            // the number of calls
	slowest  time.Duration
	passedBy int // the calls that finished during the slowest call
	fullest  id
	peak     int // the most bytes that a disk has held; it belongs to fullest
}

// beginMeter starts the group, and takes the measurements from which the costs count.
func (g *group) beginMeter(t tuning) *meter {
	g.tuning |= t
	g.sync = steadySync
	g.echo = true
	g.begin()
	g.excuseOldKeys()
	m := &meter{group: g, idleHeap: g.heap(), before: map[id]int{}, sizes: map[string]int{}, state: g.historyBytes}
	for _, n := range g.ids {
		m.before[n] = m.directory(n).written
	}
	return m
}

// excuseOldKeys permits the loss of all writes so far, if the package forgets by design.
func (g *group) excuseOldKeys() {
	if g.has&forgets != 0 && g.tuning&aged != 0 {
		g.history.forgive(func(*recordedWrite) bool { return true })
	}
}

func (m *meter) directory(n id) directory { return m.process(n).disk.copy() }

func (m *meter) put(n id, key string, size int) error {
	m.count(key, bytesPerCall+size)
	return m.group.put(n, key, size)
}

func (m *meter) delete(n id, key string) error {
	m.count(key, bytesPerCall)
	return m.group.delete(n, key)
}

func (m *meter) count(key string, size int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.changes += size
	m.state += size - m.sizes[key]
	m.sizes[key] = size
	m.largest = max(m.largest, m.state)
}

// mixedCall is the call with a number in a load of long values, short values, deletes and reads.
func (m *meter) mixedCall(n id, key string, i int) error {
	switch {
	case i%61 == 0: // the judge of a read takes time for each earlier write
		return m.shows(n, key)
	case i%3 == 0:
		return m.put(n, key, m.longValue())
	case i%7 == 0:
		return m.delete(n, key)
	}
	return m.put(n, key, tiny)
}

// overlap makes a number of calls at the nodes. Each caller has its own key, and begins a call as soon as its last one has returned.
func (m *meter) overlap(ids []id, calls int, call func(n id, key string, i int) error) {
	var (
		next atomic.Int64
		all  errgroup.Group
	)
	for c := range min(steadyCallers, calls) {
		n, key := ids[c%len(ids)], fmt.Sprint("caller-", c)
		all.Go(func() error {
			// Callers in step would all wait for the same sync, and leave a pause after it.
			time.Sleep(time.Duration(c) * steadySync / 3)
			for {
				i := int(next.Add(1))
				if i > calls {
					return nil
				}
				time.Sleep(time.Duration(c+1) * 100 * time.Microsecond)
				if err := m.timed(func() error { return call(n, key, i) }); err != nil {
					return fmt.Errorf("at %s: %w", n, err)
				}
			}
		})
	}
	if err := all.Wait(); err != nil {
		fail("a call fails under load: %v", err)
	}
}

// timed repeats a call until it succeeds. It notes the time of the call, and now and then the size of the disks.
func (m *meter) timed(call func() error) error {
	m.mu.Lock()
	began, earlier := time.Now(), m.finished
	m.mu.Unlock()
	err := retry(maxWait, call)
	m.mu.Lock()
	defer m.mu.Unlock()
	if took := time.Since(began); took > m.slowest {
		m.slowest, m.passedBy = took, m.finished-earlier
	}
	if m.finished++; m.finished%16 == 0 {
		for _, n := range m.up() {
			if size := m.directory(n).size(); size > m.peak {
				m.fullest, m.peak = n, size
			}
		}
	}
	return err
}

// restart ends and starts all nodes, and waits until each takes a write.
func (m *meter) restart() {
	time.Sleep(pick(m.has&eventual != 0, 10*steadySync)) // the peers get the last writes
	m.group.restart(m.ids...)
	m.restarts++
	m.progress(maxWait, "restarted", m.ids...)
}

// diskLimit gives a package with very short records a lower constant, or no load here could reach the limit.
func (m *meter) diskLimit() int {
	return diskFactor*(m.largest+m.compactsAfter()) + min(spareBytes, 16*m.compactsAfter())
}

// judge ends the scenario if a cost is over its limit. It must follow the load at once, because a pause could free the heap.
func (m *meter) judge() {
	synctest.Wait()
	heap := max(0, m.heapNow()-m.idleHeap-m.finished*heapPerCall) / len(m.ids)
	var written int
	for n, before := range m.before {
		written = max(written, m.directory(n).written-before)
	}
	heapLimit := heapFactor * max(m.diskLimit(), spareBytes)
	writeLimit := writeFactor*max(1, m.valueCopies)*m.changes + m.restarts*m.largest + spareBytes
	report := fmt.Sprintf("state %d KiB, changes %d KiB, disk %d of %d KiB, heap %d of %d KiB, written %d of %d KiB, slowest call %v",
		m.largest>>10, m.changes>>10, m.peak>>10, m.diskLimit()>>10, heap>>10, heapLimit>>10, written>>10, writeLimit>>10, m.slowest)
	m.trial.t.Log(report)
	switch {
	case m.peak > m.diskLimit():
		fail("%s: %s", m.diagnose(), report)
	case written > writeLimit:
		fail("the bytes written are out of proportion to the changes: %s", report)
	case heap > heapLimit && m.restarts == 0: // the test itself keeps parts of killed processes
		fail("the heap outgrows the state: %s", report)
	}
	m.excuseOldKeys()
}

// diagnose tells why a journal has outgrown its state. It takes the overlap and the restarts away, and then the long values.
func (m *meter) diagnose() string {
	n, limit := m.fullest, m.diskLimit()
	// write makes writes with pauses between them, until the size of the disk meets a condition.
	write := func(calls, size int, until func(bytes int) bool) (met bool) {
		for ; calls > 0 && !met; calls -= steadyCallers {
			m.overlap([]id{n}, steadyCallers, func(n id, key string, _ int) error { return m.group.put(n, key, size) })
			time.Sleep(4 * steadySync)
			met = until(m.directory(n).size())
		}
		return met
	}
	long, calls := m.longValue(), limit/max(m.longValue(), bytesPerCall)
	within := func(bytes int) bool { return bytes <= limit }
	countsBytes := write(calls, long, within) && !write(2*calls, long, func(bytes int) bool { return !within(bytes) })
	switch {
	case countsBytes && m.restarts > 0:
		return "the journal is not compacted across restarts"
	case countsBytes:
		return "the journal is not compacted while callers overlap"
	case write(8192, tiny, within):
		return "the journal is compacted by the number of its records, not by their bytes"
	}
	return "the journal is never compacted"
}
