package ledger

import (
	"cmp"
	"crypto/ed25519"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Config holds the fields of hotstuff.Config and tendermint.Config.
//
// Voters, Keys and Group identify the group, and never change. SnapshotBytes, MaxCommandBytes and MaxBatchBytes must be equal
// on all replicas. The replicas compare them, and log a difference.
type Config struct {
	ID     coterie.NodeID                       // names this replica for ever
	Voters map[coterie.NodeID]string            // at most 256 replicas and their addresses; a Transport needs no addresses
	Keys   map[coterie.NodeID]ed25519.PublicKey // of all Voters
	Key    ed25519.PrivateKey                   // of this replica; keep it secret
	Group  string                               // names the chain; no signature counts under another name; default none

	StateMachine coterie.StateMachine // the application; equal states must give snapshots of equal bytes
	Dir          string               // the folder for the journal and the snapshots
	TLS          *transport.Identity  // authenticates and encrypts the links; votes are signed either way
	Listen       string               // where to accept the peers; default this replica's address in Voters
	Transport    coterie.Transport    // instead of TCP; the Node does not close it
	Journal      coterie.Journal      // instead of Dir; the Node does not close it
	Snapshots    coterie.Snapshots    // instead of Dir
	Driver       consensus.Config     // limits of sessions and waiting calls; Start sets the resources and Check
	Log          *slog.Logger         // default silent

	Timeout         time.Duration // see the Config of the protocol; default 1 s
	SnapshotBytes   int           // least bytes of log between two snapshots; default 64 MiB, below 2 GiB
	MaxCommandBytes int           // a longer command is coterie.ErrTooLarge; default 1 MiB, at most 8 MiB
	MaxBatchBytes   int           // bytes of commands in a block; one command always fits; default 512 KiB, at most 8 MiB

	// AcceptJournal makes the other replicas count this replica's votes at once, although they have met a later journal. Set it
	// for one start if no quorum of other replicas can run. With more than f such or faulty replicas, the history can fork.
	AcceptJournal bool
}

// Rules describe a protocol, apart from its state.
type Rules struct {
	Name        string
	Inflight    int        // requests of one replica that may wait for their commit; at most poolWindow/2
	LeaderLevel slog.Level // at which a Node logs a new leader
	// Shape reports whether the parts of a message belong together, in a group of so many replicas.
	Shape func(m *Message, replicas int) bool
}

const defaultSnapshotBytes = 64 << 20

const (
	maxLimit     = 8 << 20   // of MaxCommandBytes and MaxBatchBytes
	maxPending   = 64 << 20  // bytes of a replica's own commands that may wait
	maxUnapplied = 16 << 20  // bytes of blocks that may be emitted beyond Applied
	chunkBytes   = 256 << 10 // of a piece of a snapshot, and about of a reply with blocks
	// A command's length, the driver's envelope and a client's signature are together shorter than commandOverhead.
	commandOverhead = 192
	// The headers and the signature of a request are together shorter than requestOverhead.
	requestOverhead = 128
)

// Group holds the keys and settings that all replicas share. Its methods are safe for concurrent use.
type Group struct {
	*signed.Group
	rules  Rules
	limits limits
	app    signed.Checker
}

// limits are the settings that must be equal on all replicas. Each status carries them.
type limits struct{ SnapshotBytes, MaxCommandBytes, MaxBatchBytes int }

// blockBytes is the most bytes of requests in a block.
func (l limits) blockBytes() int {
	return max(l.MaxBatchBytes, l.MaxCommandBytes+commandOverhead) + requestOverhead
}

// NewGroup checks the shared settings of a Config. The error names the wrong fields.
func NewGroup(rules Rules, cfg Config) (*Group, error) {
	v := valid.New(rules.Name + ": Config.")
	signed.ValidateVoters(cfg.Voters, cfg.Keys, v.Fail)
	owners := map[string]coterie.NodeID{}
	for _, id := range slices.Sorted(maps.Keys(cfg.Voters)) {
		key := string(cfg.Keys[id])
		if owner, taken := owners[key]; taken && key != "" {
			v.Fail("Keys has the same key for %q and %q", owner, id)
		}
		owners[key] = id
	}
	limit := func(name string, value, fallback, most int) int {
		v.Refuse(value < 0 || value > most, "%s %d is not within 0 and %d", name, value, most)
		return cmp.Or(value, fallback)
	}
	l := limits{
		limit("SnapshotBytes", cfg.SnapshotBytes, defaultSnapshotBytes, math.MaxInt32),
		limit("MaxCommandBytes", cfg.MaxCommandBytes, 1<<20, maxLimit),
		limit("MaxBatchBytes", cfg.MaxBatchBytes, 512<<10, maxLimit),
	}
	if err := v.Err(); err != nil {
		return nil, err
	}
	keys := signed.NewGroup(rules.Name, cfg.Group, cfg.Voters, cfg.Keys)
	g := &Group{keys, rules, l, signed.NewChecker(keys, cfg.StateMachine)}
	g.EnableCache()
	return g, nil
}

// validateReplica checks the settings that belong to one replica.
func (cfg Config) validateReplica(protocol string) error {
	v := valid.New(protocol + ": Config.")
	if _, ok := cfg.Voters[cfg.ID]; !ok {
		v.Fail("Voters does not name the replica itself, %q", cfg.ID)
	}
	signed.ValidateKey(cfg.ID, cfg.Key, cfg.Keys, v.Fail)
	v.Refuse(cfg.Timeout != 0 && (cfg.Timeout < time.Millisecond || cfg.Timeout > time.Hour),
		"Timeout %v is not within 1ms and 1h", cfg.Timeout)
	return v.Err()
}
