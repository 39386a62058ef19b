package notice

import (
	"context"
	"log/slog"
)

// Log resolves the Log of a Config. For nil it returns the default: slog.Default, from the level Warn up.
//
// The default looks up slog.Default for each line, so a program may call slog.SetDefault after it has started a node.
func Log(configured *slog.Logger) *slog.Logger {
	if configured != nil {
		return configured
	}
	return slog.New(warnings{func() slog.Handler { return slog.Default().Handler() }})
}

// SimulatedLog is [Log] for a simulated node, whose default is silence. A simulation causes faults on purpose, thousands of times.
func SimulatedLog(configured *slog.Logger) *slog.Logger {
	if configured != nil {
		return configured
	}
	return slog.New(slog.DiscardHandler)
}

// warnings passes warnings and errors to the handler that next returns.
type warnings struct{ next func() slog.Handler }

func (w warnings) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelWarn && slog.Default().Enabled(ctx, level)
}

func (w warnings) Handle(ctx context.Context, record slog.Record) error {
	return w.next().Handle(ctx, record)
}

func (w warnings) WithAttrs(attrs []slog.Attr) slog.Handler {
	return warnings{func() slog.Handler { return w.next().WithAttrs(attrs) }}
}

func (w warnings) WithGroup(name string) slog.Handler {
	return warnings{func() slog.Handler { return w.next().WithGroup(name) }}
}
