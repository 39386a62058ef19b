// For study: package zab is Zab, the atomic broadcast of ZooKeeper. For a service use package raft.
//
// A leader passes three phases. In discovery it gets a new epoch and the newest history of a majority. In synchronization a
// majority saves that history. Only then it broadcasts new transactions. The package has only a [Core], for the driver of
// package consensus. It does not speak ZooKeeper's wire protocol.
//
// # Guarantees
//
//   - All nodes deliver the same history, and each leader's transactions in the order of their proposals.
//   - A follower saves the leader's history, then the epoch, and then acknowledges. It rejects a history with a hole.
//   - Reads are linearizable on every node.
//   - Progress needs a connected majority. Crashes, restarts and unreliable links do no other harm.
//
// # Differences from the paper
//
// Links need not keep the order: a follower finds holes and fetches the missing transactions, 1 MiB at a time. A zxid is
// an epoch and a position in the whole history. Each PROPOSE also serves as NEWLEADER and COMMIT.
//
// # Limits
//
// An ensemble has at most 15 fixed members. A member that lost its disk is rejected by the members that met it before, and logs a
// warning. A transaction has at most 1 MiB, and a leader holds at most 16 MiB of uncommitted ones. The history since the last
// snapshot is in memory. A member that is restored from a backup can go unnoticed, and lose delivered transactions.
//
// Paper: Junqueira, Reed and Serafini, Zab: High-performance broadcast for primary-backup systems, 2011.
//
//nolint:revive,godoclint,staticcheck // the comment must begin with the warning, not with the name
package zab

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/primary"
)

// Config configures a Core. Nodes with other Members or another Timeout reject each other.
type Config struct {
	ID      coterie.NodeID   // required
	Members []coterie.NodeID // required; the whole ensemble, including this node
	Seed    uint64           // required; another one for each incarnation
	Timeout time.Duration    // the silence after which a follower looks for a new leader; default 1 s
}

// Core is one node. The Term of its events is the epoch. It is not safe for concurrent use.
type Core struct {
	consensus.Core
	coterie.Describer
}

// NewCore returns the Core of one node. The error names each wrong field.
func NewCore(cfg Config) (core *Core, err error) {
	d := &discovery{looking: map[int]sighting{}}
	if d.node, err = primary.New("zab", primary.Config(cfg), d); err != nil {
		return nil, err
	}
	return &Core{d.node, d.node}, nil
}

// Resume implements [consensus.Resumer].
func (c *Core) Resume(now time.Time, index uint64) { c.Core.(consensus.Resumer).Resume(now, index) }
