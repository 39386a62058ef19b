package ring

import (
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Node is a running Core. It owns two goroutines, which have ended when Close returns. Leader returns the leader that it
// follows, Watch reports every change, and Elect begins an election early. Its methods are safe for concurrent use.
//
// A leader that fails or is closed names no leader, and calls its watchers once more. Close waits at most a second for them.
// A leader whose disk hangs has not failed yet, so guard its work by the epoch.
type Node struct{ *reign.Node[*Core] }

// Start runs a node. The error names the field of Config that is wrong.
func Start(cfg Config) (*Node, error) {
	core, err := NewCore(cfg)
	n, err := reign.Start("ring", core, reign.Config{
		ID: cfg.ID, Transport: cfg.Transport, Journal: cfg.Journal, Log: cfg.Log,
		Settings: []greeting.Setting{greeting.Equal("Config.Collect", cfg.Collect)},
	}, err)
	if err != nil {
		return nil, err
	}
	return &Node{n}, nil
}
