package replica

import (
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
)

// stuckAfter is the time at one entry that causes a warning. It is short, because the whole replica waits for that entry.
const stuckAfter = 5 * time.Second

// watchdog warns when the application does not return from an entry, or from the end of its batch.
//
// A batch is one call of a notice.Overdue, so an entry costs one store. A nil watchdog does nothing, as in a simulation.
type watchdog struct {
	overdue *notice.Overdue[coterie.NodeID]
	node    coterie.NodeID
	batch   *notice.Call[coterie.NodeID] // nil between batches
}

func newWatchdog(log *slog.Logger, node coterie.NodeID) *watchdog {
	const text = "the state machine has not returned from an entry; later entries and reads wait for it"
	describe := func(node coterie.NodeID) []any { return []any{"node", node} }
	return &watchdog{overdue: notice.NewOverdue(log, stuckAfter, text, describe), node: node}
}

// enter notes that the Machine begins an entry.
func (w *watchdog) enter(index uint64) {
	if w == nil {
		return
	}
	if w.batch == nil {
		w.batch = w.overdue.Begin("Apply", w.node, 0)
	}
	w.batch.Advance(index)
}

// leave ends the watch until the next entry.
func (w *watchdog) leave() {
	if w != nil && w.batch != nil {
		w.batch.End()
		w.batch = nil
	}
}
