package paxoscommit

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/txn"
)

// The limits of the lists of nodes.
const (
	MaxAcceptors    = 15
	MaxParticipants = 256 // the limit for one transaction

	maxNameBytes = 255
)

// Config describes a node.
type Config struct {
	ID        coterie.NodeID    // required; at most 255 bytes
	Acceptors []coterie.NodeID  // required; 2F+1 nodes in any order, the same on all nodes
	Transport coterie.Transport // required by Start
	Journal   coterie.Journal   // required by Start
	Resource  txn.Participant   // Start only; nil for a node that takes part in no transaction

	PrepareTimeout time.Duration // until a missing vote counts as "aborted"; default 5 s
	WorkTimeout    time.Duration // from Enlist until a participant aborts work without a Prepare; default 30 s
	Resend         time.Duration // until a message is repeated, then twice as long, up to 16 times; default 250 ms
	MaxOpen        int           // unfinished transactions of each participant, in each role; default 65,536
	Log            *slog.Logger  // Start only; default slog.Default from Warn up

	// AcceptJournal makes the other nodes accept this node's journal, although they have met a later one; Start only. Set it for one
	// start after a restore of the whole group, or after a copy has run beside this node.
	// If the journal lacks a vote or a promise, a decision can split.
	AcceptJournal bool
}

func (c Config) withDefaults() Config {
	c.Acceptors = slices.Sorted(slices.Values(c.Acceptors))
	c.PrepareTimeout = valid.Clamp(cmp.Or(c.PrepareTimeout, 5*time.Second), 2)
	c.WorkTimeout = cmp.Or(c.WorkTimeout, 30*time.Second)
	c.Resend = valid.Clamp(cmp.Or(c.Resend, 250*time.Millisecond), 2*(len(c.Acceptors)+1))
	c.MaxOpen = valid.Clamp(cmp.Or(c.MaxOpen, 1<<16), 2)
	return c
}

func (c Config) validate() error {
	v := valid.New("paxoscommit: Config.",
		checkNodes("Config.ID", []coterie.NodeID{c.ID}, 1), checkNodes("Config.Acceptors", c.Acceptors, MaxAcceptors))
	v.Refuse(min(c.PrepareTimeout, c.WorkTimeout, c.Resend) < 0 || c.MaxOpen < 0,
		"PrepareTimeout, WorkTimeout, Resend and MaxOpen must not be negative")
	v.Unit("PrepareTimeout", c.PrepareTimeout)
	v.Unit("WorkTimeout", c.WorkTimeout)
	return v.Err()
}

func checkNodes(what string, nodes []coterie.NodeID, limit int) error {
	if len(nodes) == 0 || len(nodes) > limit {
		return fmt.Errorf("paxoscommit: %s: %d nodes are not within 1 and %d", what, len(nodes), limit)
	}
	for i, n := range nodes {
		if n == "" || len(n) > maxNameBytes {
			return fmt.Errorf("paxoscommit: %s: a name of %d bytes is not within 1 and %d", what, len(n), maxNameBytes)
		}
		if slices.Contains(nodes[:i], n) {
			return fmt.Errorf("paxoscommit: %s: %q is listed twice", what, n)
		}
	}
	return nil
}
