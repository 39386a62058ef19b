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
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Config is the Config of hotstuff and tendermint, which document the fields and convert their own type to this type.
type Config struct {
	ID     coterie.NodeID
	Voters map[coterie.NodeID]string
	Keys   map[coterie.NodeID]ed25519.PublicKey
	Key    ed25519.PrivateKey
	Group  string

	StateMachine coterie.StateMachine
	Dir          string
	TLS          *transport.Identity
	Insecure     bool
	Listen       string
	Transport    coterie.Transport
	Journal      coterie.Journal
	Snapshots    coterie.Snapshots
	Driver       consensus.Config
	Log          *slog.Logger

	Timeout                                       time.Duration
	SnapshotBytes, MaxCommandBytes, MaxBatchBytes int
	AcceptJournal                                 bool
}

// Rules describe a protocol, apart from its state.
type Rules struct {
	Name        string
	Inflight    int        // requests of one replica that may wait for their commit; at most poolWindow/2
	LeaderLevel slog.Level // the level at which a Node logs a new leader
	// Shape reports whether the parts of a message belong together, in a group of so many replicas.
	Shape func(m *Message, replicas int) bool
}

const defaultSnapshotBytes = 64 << 20

const (
	maxLimit     = 8 << 20   // the largest MaxCommandBytes and MaxBatchBytes
	maxPending   = 64 << 20  // bytes of a replica's own commands that may wait
	maxUnapplied = 16 << 20  // bytes of blocks that may be emitted beyond Applied
	chunkBytes   = 256 << 10 // the size of a chunk of a snapshot, and roughly of a reply with blocks
	// A command's length, the driver's envelope and a client's signature are together shorter than commandOverhead.
	commandOverhead = 192
	// The headers and the signature of a request are together shorter than requestOverhead.
	requestOverhead = 128
)

// Group holds the keys and settings that all replicas share. Its methods are safe for concurrent use.
type Group struct {
	*keyring.Group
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
	keyring.ValidateVoters(cfg.Voters, cfg.Keys, v.Fail)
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
	keys := keyring.NewGroup(rules.Name, cfg.Group, cfg.Voters, cfg.Keys)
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
	keyring.ValidateKey(cfg.ID, cfg.Key, cfg.Keys, v.Fail)
	v.Unit("Timeout", cfg.Timeout)
	v.Refuse(cfg.Timeout < 0 || cfg.Timeout > time.Hour, "Timeout %v is not within 1ms and 1h", cfg.Timeout)
	return v.Err()
}
