package replica

import (
	"log/slog"
	"sync/atomic"

	"github.com/coterie-go/coterie/internal/notice"
)

// SharedLog is embedded by a state machine that writes to the log of its replica. The type has no exported method, because the
// state machine would inherit it.
type SharedLog struct {
	replicaLog atomic.Pointer[slog.Logger]
}

func (l *SharedLog) useLog(log *slog.Logger) { l.replicaLog.Store(log) }

// LogOf returns the log of the machine's replica. A replica of the user, or a wrapper that hides the machine, passes no log.
// LogOf then returns the default log.
func LogOf(l *SharedLog) *slog.Logger { return notice.Log(l.replicaLog.Load()) }

// ShareLog gives the log of a node to its state machine, if that machine embeds [SharedLog].
func (m *Methods) ShareLog(log *slog.Logger) {
	if m.useLog != nil {
		m.useLog(log)
	}
}
