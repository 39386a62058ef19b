package pbft

import (
	"cmp"
	"crypto/ed25519"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Config configures a Node or a Core. A Core needs ID, Voters, Keys, Key and Seed, and uses the other fields of the
// protocol. A Node needs ID, Voters, Keys, Key, StateMachine and Dir.
//
// Voters, Keys, Group, CheckpointInterval, SnapshotBytes, MaxCommandBytes and MaxBatchBytes are part of the protocol: they
// must be the same on every replica.
type Config struct {
	// ID names this replica forever.
	ID coterie.NodeID
	// Voters are the replicas and their addresses. 3f+1 replicas tolerate f Byzantine replicas. An address
	// may be empty if the Transport knows it.
	Voters map[coterie.NodeID]string
	// Keys are the public keys of all Voters.
	Keys map[coterie.NodeID]ed25519.PublicKey
	// Key is this replica's own private key. Keep it secret.
	Key ed25519.PrivateKey
	// Group names the group. Give two groups with the same Voters and Keys, such as a copy for tests,
	// different names: then no signature of one counts in the other. A group keeps its name, because its log
	// holds signatures. Default none.
	Group string

	// StateMachine is the application. Its snapshots must be the same bytes on every replica for the same
	// state. Otherwise no replica can be brought up to date by a snapshot, because f+1 replicas must attest
	// its digest.
	StateMachine coterie.StateMachine
	// Dir is the node's directory, for its log and its snapshots.
	Dir string
	// TLS enables mutual TLS between the nodes. Beyond the loopback, Start fails without it or Insecure.
	TLS *transport.Identity
	// Insecure permits traffic beyond the loopback without TLS. It is then unencrypted, but still signed.
	// With TLS or a Transport it has no effect.
	Insecure bool
	// Listen is where to accept the other nodes, if not at the node's own address in Voters.
	Listen string
	// Transport is used instead of TCP at the addresses; the node does not close it.
	Transport coterie.Transport
	// Journal and Snapshots are used instead of Dir; the node does not close them.
	Journal   coterie.Journal
	Snapshots coterie.Snapshots
	// Driver says how many proposals may wait, and how long sessions live. Start sets its Transport,
	// Journal, Snapshots, StateMachine, Check and snapshot intervals, and rejects other values.
	Driver consensus.Config
	// Log receives reports of faults; default slog.Default from Warn up.
	Log *slog.Logger

	// Rejoin says that this replica's directory was lost, or restored from an older copy. Keep it set, also
	// over restarts, until Metrics.Rejoining is false. Then clear it for the next start. See "Replace a lost
	// replica" in the package comment.
	Rejoin bool
	// AcceptJournal makes the other replicas count this replica's votes at once, although they have met a
	// later journal. Set it for one start if no quorum of other replicas can run. With more than f such or
	// faulty replicas, the history can fork.
	AcceptJournal bool

	// Seed is the random seed of the replica's timers. NewCore needs it; Start generates it if it is 0.
	Seed uint64

	// ViewTimeout is how long a replica waits for a request to be executed before it suspects the primary. It
	// doubles with every view that brings nothing. Default 1 s.
	ViewTimeout time.Duration
	// StatusInterval is how often a replica reports its progress to the others, so that they repeat the
	// messages that it lacks. Default a quarter of ViewTimeout.
	StatusInterval time.Duration
	// CheckpointInterval is how many sequence numbers (batches) are between two checkpoints, the paper's K.
	// The log window L is twice as much. Default 64.
	CheckpointInterval int
	// SnapshotBytes is how many bytes of log, each command counted 64 bytes longer, are executed between two
	// snapshots, which are taken at checkpoints. A Node raises it to about the size of the state. It becomes
	// up to five times as much while another replica fetches a snapshot, which must come to its end within
	// that. Default 64 MiB.
	SnapshotBytes int

	// MaxCommandBytes is the longest command; longer ones are ErrTooLarge. Default 1 MiB.
	MaxCommandBytes int
	// MaxBatchBytes is how many bytes of requests one sequence number carries; it always carries one. Default
	// 512 KiB.
	MaxBatchBytes int
	// MaxInflight is how many sequence numbers a primary assigns before the first of them is executed. More
	// make smaller batches, each of which costs the same signatures. Default 2.
	MaxInflight int
	// MaxPendingBytes is how many bytes of this replica's own commands may wait for execution; more are
	// ErrOverloaded. Default 64 MiB.
	MaxPendingBytes int
	// MaxUnapplied is how many bytes of commands may be emitted beyond Applied; one batch always may. Default
	// 16 MiB.
	MaxUnapplied int
	// SnapshotChunkBytes is the size of the chunks a snapshot travels in. Default 256 KiB.
	SnapshotChunkBytes int

	node   bool           // the Core runs in a Node, so its times come from the wall clock
	signer keyring.Signer // nil for Ed25519; tests of many seeds supply a quicker one
}

// ErrTooLarge is the cause of a Rejected, and returned by Propose, for a command over Config.MaxCommandBytes.
var ErrTooLarge error = signed.TooLargeError("pbft")

func (cfg Config) withDefaults() Config {
	set := func(p *int, v int) {
		if *p == 0 {
			*p = v
		}
	}
	cfg.ViewTimeout = cmp.Or(cfg.ViewTimeout, time.Second)
	if longest := valid.Clamp(cfg.ViewTimeout, 1<<maxDoublings); longest < cfg.ViewTimeout {
		cfg.ViewTimeout = longest
		cfg.StatusInterval = min(cmp.Or(cfg.StatusInterval, time.Second/4), longest) // the replica must still catch up
	}
	if cfg.StatusInterval == 0 {
		cfg.StatusInterval = cfg.ViewTimeout / 4
	}
	set(&cfg.CheckpointInterval, 64)
	set(&cfg.SnapshotBytes, 64<<20)
	set(&cfg.MaxCommandBytes, 1<<20)
	set(&cfg.MaxBatchBytes, 512<<10)
	set(&cfg.MaxInflight, 2)
	cfg.MaxInflight = min(cfg.MaxInflight, 2*max(cfg.CheckpointInterval, 1)) // the window between the watermarks holds no more
	set(&cfg.MaxPendingBytes, 64<<20)
	set(&cfg.MaxUnapplied, 16<<20)
	set(&cfg.SnapshotChunkBytes, 256<<10)
	return cfg
}

// validate joins all faults of a Config with its defaults.
func (cfg Config) validate() error {
	v := valid.New("pbft: Config.", cfg.validateGroup())
	if _, ok := cfg.Voters[cfg.ID]; !ok || cfg.ID == "" {
		v.Fail("Voters does not name the replica itself, %q", cfg.ID)
	}
	v.Refuse(cfg.Seed == 0, "Seed is 0")
	v.Refuse(cfg.Rejoin && cfg.MaxCommandBytes < probeBytes, "Rejoin needs a MaxCommandBytes of at least %d", probeBytes)
	v.Refuse(cfg.Rejoin && len(cfg.Voters) < 4, "Rejoin needs at least 4 Voters: a smaller group tolerates no lost directory")
	v.Refuse(cfg.Rejoin && cfg.AcceptJournal, "Rejoin and Config.AcceptJournal exclude each other")
	v.Unit("ViewTimeout", cfg.ViewTimeout)
	keyring.ValidateKey(cfg.ID, cfg.Key, cfg.Keys, v.Fail)
	v.Refuse(cfg.StatusInterval <= 0 || cfg.ViewTimeout < cfg.StatusInterval,
		"ViewTimeout %v is less than StatusInterval %v", cfg.ViewTimeout, cfg.StatusInterval)
	for _, f := range []struct {
		name  string
		value int
	}{
		{"SnapshotBytes", cfg.SnapshotBytes}, {"MaxInflight", cfg.MaxInflight}, {"MaxPendingBytes", cfg.MaxPendingBytes},
		{"MaxUnapplied", cfg.MaxUnapplied}, {"SnapshotChunkBytes", cfg.SnapshotChunkBytes},
	} {
		v.Refuse(f.value < 0, "%s %d is negative", f.name, f.value)
	}
	return v.Err()
}

// validateGroup checks the settings that all replicas share.
func (cfg Config) validateGroup() error {
	v := valid.New("pbft: Config.")
	keyring.ValidateVoters(cfg.Voters, cfg.Keys, v.Fail)
	v.Refuse(cfg.CheckpointInterval < 1 || cfg.CheckpointInterval > 1<<16,
		"CheckpointInterval %d is not within 1 and 65,536", cfg.CheckpointInterval)
	v.Refuse(cfg.MaxCommandBytes < 0, "MaxCommandBytes %d is negative", cfg.MaxCommandBytes)
	v.Refuse(cfg.MaxBatchBytes < 0, "MaxBatchBytes %d is negative", cfg.MaxBatchBytes)
	return v.Err()
}

// maxReplicas bounds what a message may name.
const maxReplicas = keyring.MaxReplicas
