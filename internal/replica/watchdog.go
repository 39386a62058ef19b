package replica

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
)

const (
	watchEvery = time.Second     // the time between two checks of a busy Machine
	stuckAfter = 5 * time.Second // the time at one entry that causes a warning
)

// watchdog warns when the application does not return from an entry, or from the end of its batch. It changes nothing else.
//
// An entry costs one store, and no clock is read. A timer samples the stored index. The timer ends at the first check that finds
// the Machine idle, so idle nodes have no wakeups. A nil watchdog does nothing, as in a simulation.
type watchdog struct {
	log  *slog.Logger
	node coterie.NodeID

	entry atomic.Uint64 // the index of the entry in progress; 0 for none
	armed atomic.Bool   // a check is scheduled or running

	mu      sync.Mutex    // guards the fields below
	seen    uint64        // the value of entry at the last check
	stuck   time.Duration // the sum of the waits since seen changed; unlike a clock, it leaves out a pause of the process
	limiter notice.Limiter
}

// enter notes that the Machine begins an entry.
func (w *watchdog) enter(index uint64) {
	if w == nil {
		return
	}
	w.entry.Store(index)
	if !w.armed.Load() {
		w.arm()
	}
}

// leave ends the watch until the next entry.
func (w *watchdog) leave() {
	if w != nil {
		w.entry.Store(0)
	}
}

func (w *watchdog) arm() {
	if w.armed.CompareAndSwap(false, true) {
		time.AfterFunc(watchEvery, w.check)
	}
}

func (w *watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	// This store comes before the load. So an entry that begins now is either seen here, or arms the timer itself.
	w.armed.Store(false)
	index := w.entry.Load()
	if index == w.seen {
		w.stuck += watchEvery
	} else {
		w.seen = index
		w.stuck = 0
	}
	if index == 0 {
		return
	}
	if w.stuck >= stuckAfter && w.limiter.Due("") {
		w.log.Warn("the state machine has not returned from an entry; later entries and reads wait for it",
			"node", w.node, "index", index, "duration", w.stuck)
	}
	w.arm()
}
