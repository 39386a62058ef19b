package testkit

import (
	"log"
	"log/slog"
	"strings"
	"sync"
	"testing"
)

// Log collects the text that running nodes write. The zero value is ready, and is safe for concurrent use.
type Log struct {
	mu   sync.Mutex
	text strings.Builder
}

// DefaultLog collects the lines of slog.Default until the test ends. The test must not be parallel.
func DefaultLog(tb testing.TB) *Log {
	tb.Helper()
	l := new(Log)
	previous, output, flags := slog.Default(), log.Writer(), log.Flags()
	slog.SetDefault(l.Logger())
	tb.Cleanup(func() {
		slog.SetDefault(previous)
		// SetDefault has also redirected package log, and does not undo that.
		log.SetOutput(output)
		log.SetFlags(flags)
	})
	return l
}

// Logger returns a logger that writes to l, from the level Info on.
func (l *Log) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// Write implements io.Writer.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// String returns the text so far.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
