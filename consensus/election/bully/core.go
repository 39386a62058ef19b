// Package bully elects the greatest live id by asking all greater ones: the bully algorithm.
//
// Use it for work that may be done twice, or whose effects are guarded by the Epoch. It does NOT guarantee one leader
// at a time. It asks no quorum: while the network is split, each side elects a leader of its own. Links or nodes slower
// than the timeouts have the same effect. Package election names the alternatives.
//
// A node that finds the leader silent, or that has just started, asks every greater node. If none answers within half a
// Timeout, the node leads and tells all. Otherwise it waits a Timeout for a greater node to lead. A node that hears a
// smaller node lead begins an election. The leader sends five heartbeats per Timeout; a heartbeat also repeats a lost
// Coordinator. A node that comes back with the greatest id takes over from a healthy leader: that is the bully.
//
// # Guarantees
//
// An epoch has one leader, and at a node epochs never go back (see election.Elected). Loss, repetition, reordering,
// crashes, restarts and partitions do not change that.
//
// A group has exactly one leader, its greatest id, within two Timeouts of the last fault. This holds while the links
// between the live nodes of the group work within Timeout/4, there and back. Package election describes links that
// fail one way, or between some nodes only.
//
// # Costs
//
// These are the messages of n nodes after the greatest has crashed, if no link fails:
//
//	found by the smallest node       n(n-1): n-1 Coordinator, n(n-1)/2 Election, (n-1)(n-2)/2 Answer
//	found by the greatest live node  n: n-1 Coordinator, 1 Election
//
// An Election without a response for Timeout/4 is sent once again. These repetitions and the heartbeats are not counted.
// Each follower also answers about one heartbeat per Timeout, which is not counted either.
//
// # Paper
//
// Garcia-Molina, "Elections in a Distributed Computing System", IEEE Transactions on Computers C-31(1), 1982, in the
// form that textbooks teach: Election, Answer, Coordinator.
package bully

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/internal/reign"
)

// Config configures a node. ID, Peers and, for Start, Transport and Journal are required.
type Config struct {
	ID        coterie.NodeID    // required: this node, one of Peers
	Peers     []coterie.NodeID  // required: all of them, the same at each, in the same order; at most 256
	Transport coterie.Transport // required by Start; not closed by the Node
	Journal   coterie.Journal   // required by Start; not closed by the Node
	// Timeout is the leader's silence after which an election begins. It must exceed 4 round trips. Default
	// 1 s.
	Timeout time.Duration
	Log     *slog.Logger // default slog.Default from Warn up
}

// Core is the pure machine; the order of calls is coterie.Core's. Leader and Elect are its typed calls, and
// election.Elected is its event. It keeps the invariants of every election, and this one: only a node without a leader,
// or a node that a smaller one has asked, is electing or waiting. It is not safe for concurrent use.
type Core struct {
	reign.Core
	alg bully
}

// phase is where in an election a node is.
type phase uint8

const (
	settled  phase = iota // no election
	electing              // has asked the greater ones
	waiting               // a greater one has answered, and should lead soon
)

type bully struct {
	core     *reign.Core
	timeout  time.Duration
	phase    phase
	deadline time.Time // the end of the phase
	repeatAt time.Time // when to ask once more; zero if not again
}

// NewCore makes the pure machine. The error names the field of Config that is wrong.
func NewCore(cfg Config) (*Core, error) {
	cfg.Timeout = cmp.Or(cfg.Timeout, time.Second)
	c := &Core{}
	c.alg = bully{core: &c.Core, timeout: cfg.Timeout}
	if err := c.Init("bully", &c.alg, cfg.ID, cfg.Peers, cfg.Timeout); err != nil {
		return nil, err
	}
	return c, nil
}
