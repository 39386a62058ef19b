// For study: package vsr is Viewstamped Replication. For a service use package raft.
//
// The replicas are primary by turns, so there is no election. A new primary takes the newest log of a majority. The package
// has only a [Core]: run it by consensus.Start, consensus.StartNode, or consensus.Inline in a simulation.
//
// # Guarantees
//
// All replicas commit the same log, and reads are linearizable. The cluster works while a majority is connected. Replicas may
// crash and come back with their disks. Links may lose, repeat, delay and reorder messages.
//
// # Differences from the paper
//
//   - The view and the log are durable. The paper's recovery without a disk (§4.3) can lose committed operations (Michael et
//     al., DISC 2017). It also never ends if all replicas restart at once.
//   - A replica that lost its disk would need that recovery. It logs a warning, and takes no part in view changes or commits.
//     Only members that met it before recognise the loss. A restored backup can go unnoticed, and lose committed operations.
//   - State transfer (§5.2) does not cut the log back to the commit number first. It replaces entries from the first difference on.
//   - DoViewChange describes a log, and the new primary fetches the entries. Each Prepare also serves as StartView and Commit.
//
// # Limits
//
// The members are fixed, at most 15. An entry has at most 1 MiB, and at most 16 MiB wait for a commit. The log since the last
// snapshot is in memory. A backup catches up by 1 MiB in each round trip.
//
// Paper: Liskov and Cowling, Viewstamped Replication Revisited, 2012.
//
//nolint:revive,godoclint,staticcheck // the comment must begin with the warning, not with the name
package vsr

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/primary"
)

// Config configures a Core. Replicas with other Members or another Timeout reject each other.
type Config struct {
	ID      coterie.NodeID   // required
	Members []coterie.NodeID // required; all replicas, which are primary in the order of their names
	Seed    uint64           // required; another one for each incarnation
	Timeout time.Duration    // the silence after which a backup begins a view change; default 1 s
}

// Core is one replica. The Term of its events is the view. It is not safe for concurrent use.
type Core struct {
	consensus.Core
	coterie.Describer
}

// NewCore returns the Core of one replica. The error names each wrong field.
func NewCore(cfg Config) (core *Core, err error) {
	change := new(viewChange)
	if change.replica, err = primary.New("vsr", primary.Config(cfg), change); err != nil {
		return nil, err
	}
	return &Core{change.replica, change.replica}, nil
}

// Resume implements [consensus.Resumer].
func (c *Core) Resume(now time.Time, index uint64) { c.Core.(consensus.Resumer).Resume(now, index) }
