package pbft

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/notice"
)

// Node is a running replica, and a coterie.Replica of its state machine. Its responses come from one replica only: the
// caller must trust the machine that the Node runs on. A client that trusts no single replica asks several, by Dial.
// The Driver in it has the calls that the Nodes of all protocols share: sessions, Status (its Term is this replica's
// view), Done, Err and Close. Every method is safe for concurrent use.
type Node struct {
	*consensus.Driver[*Core]
	server signed.Server
}

var _ consensus.Replica = (*Node)(nil)

// Start starts a replica, or restarts one from its journal. Close it.
func Start(cfg Config) (*Node, error) {
	if cfg.Seed == 0 {
		cfg.Seed = rand.Uint64() | 1
	}
	cfg.node = true
	cfg.Log = notice.Log(cfg.Log)
	core, err := NewCore(cfg)
	runs := cfg.nodeConfig()
	if err := errors.Join(err, runs.Validate()); err != nil {
		return nil, err
	}
	verifier, err := NewVerifier(cfg)
	if err != nil {
		return nil, err
	}
	verifier.group.now = time.Now
	core.terms.Run(cfg.Driver, cfg.AcceptJournal, rand.NewPCG(rand.Uint64(), rand.Uint64()))
	runs.Driver.Check = verifier.Verify
	if err := part.CheckDriver(cfg.Driver, runs); err != nil {
		return nil, err
	}
	var notices notice.Limiter
	runs.Driver.Event = func(now time.Time, event any) {
		logEvent(cfg.Log, &notices, cfg.ID, event)
		if cfg.Driver.Event != nil {
			cfg.Driver.Event(now, event)
		}
	}
	d, err := consensus.StartNode(core, runs)
	if err != nil {
		return nil, err
	}
	if cfg.Rejoin {
		cfg.Log.Warn("Config.Rejoin is set, so this replica does not vote until it has rejoined; a quorum of the others must run without it",
			"node", cfg.ID)
	}
	return &Node{d, signed.Server{
		Protocol: "pbft", Driver: d, Log: cfg.Log,
		Self:         signed.Introduction{ID: cfg.ID, Replicas: len(cfg.Voters), Group: signed.NameOf(verifier.group.keys)},
		MaxBodyBytes: core.cfg.MaxCommandBytes - signed.EnvelopeBytes - signed.RequestBytes, // this limit counts the headers
	}}, nil
}

func logEvent(log *slog.Logger, notices *notice.Limiter, id coterie.NodeID, event any) {
	switch e := event.(type) {
	case diverged:
		log.Error(signed.DissentReport+" with Config.Rejoin", "node", id, "replica", e.replica, "seq", e.seq)
	case forked:
		log.Error(signed.ForkReport+". First check that Config.SnapshotBytes is equal on all replicas", "node", id, "seq", e.seq)
	case signed.DoubleVote:
		e.Log(log.With("node", id), notices)
	case forgetful:
		log.Warn("this replica has lost its disk or runs on an older copy, and counts as faulty; "+
			"restart it with Config.Rejoin, unless Metrics.Rejoining shows that it rejoins by itself",
			"node", id)
	case rejoined:
		log.Info("this replica has rejoined; if Config.Rejoin is set, clear it for the next start", "node", id)
	}
}

// nodeConfig returns the settings of a Node apart from its Core.
func (cfg Config) nodeConfig() consensus.NodeConfig {
	d := cfg.Driver
	d.Transport, d.Journal, d.Snapshots = cfg.Transport, cfg.Journal, cfg.Snapshots
	if cfg.StateMachine != nil {
		d.StateMachine = signed.NewTable("pbft", cfg.StateMachine, cfg.withDefaults().SnapshotBytes)
	}
	d.SnapshotBytes, d.SnapshotEntries = -1, 0 // the Core decides when to take a snapshot
	return consensus.NodeConfig{
		Protocol: "pbft", ID: cfg.ID, Driver: d, Dir: cfg.Dir, Peers: cfg.Voters, Listen: cfg.Listen, Log: cfg.Log,
		TLS: cfg.TLS, Insecure: cfg.Insecure,
		MaxPayload: maxPayload(cfg), ElectionTimeout: cfg.withDefaults().ViewTimeout,
	}
}

// maxPayload is the longest message that a node sends: a batch, or a NEW-VIEW with the proofs of a whole window from
// each of a quorum.
func maxPayload(cfg Config) int {
	d := cfg.withDefaults()
	quorum := 2*len(d.Voters)/3 + 2
	proofs := 2 * d.CheckpointInterval * quorum * (minVote + 24)
	return max(8<<20, 2*max(d.MaxBatchBytes, d.MaxCommandBytes, d.SnapshotChunkBytes)+1<<20, 2*proofs*quorum)
}

// Propose replicates a command and returns the result of the state machine, as coterie.Replica says. Every replica
// takes proposals and passes them to the primary. A command over Config.MaxCommandBytes is ErrTooLarge.
func (n *Node) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return n.Driver.Propose(ctx, signed.Local(command))
}

// Read answers a query linearizably if this replica is not faulty. It orders the read after all requests that were
// executed before.
func (n *Node) Read(ctx context.Context, query []byte) ([]byte, error) {
	return n.Driver.Read(ctx, query)
}

// NewSession opens a session, by which proposals are tried again without being applied twice.
// An idle session expires, so most programs use [consensus.NewProposer] instead.
func (n *Node) NewSession(ctx context.Context) (*consensus.Session, error) {
	return consensus.NewSession(ctx, n)
}

// ProposeIndexed is Propose that also returns the Entry.Index of the command.
func (n *Node) ProposeIndexed(ctx context.Context, command []byte) (result []byte, index uint64, err error) {
	return n.Driver.ProposeIndexed(ctx, signed.Local(command))
}

// ProposeAs is Propose of one try of a session's command; see consensus.Session.
func (n *Node) ProposeAs(ctx context.Context, tag consensus.Tag, command []byte) ([]byte, error) {
	return n.Driver.ProposeAs(ctx, tag, signed.Local(command))
}

// Metrics returns the counters of this replica's Core. It waits for the current step of the Core; the error is ctx's or
// ErrClosed.
func (n *Node) Metrics(ctx context.Context) (Metrics, error) {
	var m Metrics
	err := n.Do(ctx, func(_ time.Time, core *Core) { m = core.Metrics() })
	return m, err
}
