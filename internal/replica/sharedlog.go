package replica

import (
	"log/slog"
	"sync/atomic"
)

// SharedLog is embedded by a state machine that writes to the log of its replica. The type has no exported method, because the
// state machine would inherit it.
type SharedLog struct {
	replicaLog atomic.Pointer[slog.Logger]
}

func (l *SharedLog) useLog(log *slog.Logger) { l.replicaLog.Store(log) }

// LogOf returns the log of the machine's replica. A replica of the user, or a wrapper that hides the machine, passes no log.
// LogOf then returns the default log of the process.
func LogOf(l *SharedLog) *slog.Logger {
	if log := l.replicaLog.Load(); log != nil {
		return log
	}
	return slog.Default()
}

// ShareLog gives the log of a node to its state machine, if that machine embeds [SharedLog]. A nil log is silent.
func (m *Methods) ShareLog(log *slog.Logger) {
	if m.useLog == nil {
		return
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	m.useLog(log)
}
