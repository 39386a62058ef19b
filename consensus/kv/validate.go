package kv

import (
	"context"
	"errors"
	"log/slog"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/internal/notice"
)

// errValidatePanicked lacks the value of the panic. All replicas must give the same result, and a value may hold an address.
var errValidatePanicked = errors.New("Config.Validate has panicked; the log of each replica has the stack")

// validate asks Config.Validate about a change that is not committed yet. A panic rejects the change.
// Otherwise one write would stop all replicas, and stop them again at each restart.
func (s *Store) validate(c *change) error {
	before, after, changes := s.view(), View{c.number, c.root}, c.list(c.number)
	err := catch.Call(func() error { return s.cfg.Validate(before, after, changes) })
	panicked, ok := catch.Panicked(err)
	if !ok {
		return err
	}
	if newer, ok := panicked.Value.(*coterie.FormatError); ok {
		panic(newer) // replicas of a newer version may accept the change
	}
	level := slog.LevelDebug
	if s.warnings.Due("Validate") {
		level = slog.LevelError
	}
	notice.Log(s.log.Load()).Log(context.Background(), level, "kv: Config.Validate panicked, and the write is rejected",
		"revision", before.Revision(), "panic", panicked.Value, "stack", panicked.Stack)
	return errValidatePanicked
}
