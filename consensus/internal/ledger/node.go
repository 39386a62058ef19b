package ledger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/consensus/internal/signed"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/notice"
)

// Node is a running replica. Every method is safe for concurrent use.
type Node[C Core] struct {
	*consensus.Driver[C]
	server   signed.Server
	replica  *Replica // the Core's replica; use it only within Do
	rejected atomic.Uint64
}

// nodeConfig returns the settings of a Node apart from its Core.
func (cfg Config) nodeConfig(protocol string) consensus.NodeConfig {
	runs := consensus.NodeConfig{
		Protocol: protocol, ID: cfg.ID, Driver: cfg.Driver, Dir: cfg.Dir, Peers: cfg.Voters, Listen: cfg.Listen, TLS: cfg.TLS,
		Insecure: cfg.Insecure, Log: notice.Log(cfg.Log), MaxPayload: maxPayload + greeting.EnvelopeBytes,
	}
	d := &runs.Driver
	d.Transport, d.Journal, d.Snapshots, d.StateMachine = cfg.Transport, cfg.Journal, cfg.Snapshots, nil
	d.SnapshotBytes, d.SnapshotEntries = -1, 0 // the Core says when
	if cfg.StateMachine != nil {
		d.StateMachine = signed.NewTable(protocol, cfg.StateMachine, cmp.Or(cfg.SnapshotBytes, defaultSnapshotBytes))
	}
	return runs
}

// Start makes a Core and runs it. The function newCore also returns the Replica of the Core.
func Start[C Core](rules Rules, cfg Config, newCore func(Config) (C, *Replica, error)) (*Node[C], error) {
	core, r, err := newCore(cfg)
	runs := cfg.nodeConfig(rules.Name)
	if err := errors.Join(err, runs.Validate()); err != nil {
		return nil, err
	}
	n, g := &Node[C]{replica: r}, r.Group
	r.terms.Run(runs.Driver, cfg.AcceptJournal, rand.NewPCG(rand.Uint64(), rand.Uint64()))
	wall, observe := runs.Driver.Clock, runs.Driver.Event
	if wall == nil {
		wall = time.Now
	}
	runs.Driver.Check = func(from coterie.NodeID, payload []byte) error {
		err := g.Check(wall(), from, payload)
		if err != nil {
			n.rejected.Add(1)
		}
		return err
	}
	if err := part.CheckDriver(cfg.Driver, runs); err != nil {
		return nil, err
	}
	logger := runs.Log.With("protocol", runs.Protocol, "node", runs.ID)
	var notices notice.Limiter
	runs.Driver.Event = func(now time.Time, event any) {
		switch e := event.(type) {
		case consensus.Leader:
			logger.Log(context.Background(), g.rules.LeaderLevel, "new leader", "leader", e.ID, "term", e.Term)
		case consensus.Installed:
			logger.Info("snapshot installed", "index", e.Index)
		case diverged:
			logger.Error(signed.DissentReport, "replica", e.replica, "height", e.height)
		case forked:
			logger.Error(signed.ForkReport, "peer", g.IDs[e.peer], "height", e.height)
		case signed.DoubleVote:
			e.Log(logger, &notices)
		case rejoined:
			if notices.Due("rejoined") { // a lying peer can cause many
				logger.Info("this replica has rejoined, and its votes count again")
			}
		case unattested:
			logger.Warn("too few replicas attest the snapshot; equal states must give equal bytes", "index", e.index)
		}
		if observe != nil {
			observe(now, event)
		}
	}
	if n.Driver, err = consensus.StartNode(core, runs); err != nil {
		return nil, err
	}
	n.server = signed.Server{
		Protocol: runs.Protocol, Self: signed.Introduction{ID: runs.ID, Replicas: len(r.IDs), Group: signed.NameOf(g.Group)}, Driver: n.Driver,
		MaxBodyBytes: r.limits.MaxCommandBytes, Log: logger,
	}
	logger.Info("replica started", "voters", g.IDs)
	return n, nil
}

// Propose replicates a command and returns the result of the state machine.
func (n *Node[C]) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return n.Driver.Propose(ctx, signed.Local(command))
}

// ProposeIndexed is Propose that also returns the Entry.Index of the command.
func (n *Node[C]) ProposeIndexed(ctx context.Context, command []byte) (result []byte, index uint64, err error) {
	return n.Driver.ProposeIndexed(ctx, signed.Local(command))
}

// ProposeAs is Propose for one try of a session's command.
func (n *Node[C]) ProposeAs(ctx context.Context, tag consensus.Tag, command []byte) ([]byte, error) {
	return n.Driver.ProposeAs(ctx, tag, signed.Local(command))
}

// Request executes the signed request of a client once, and returns the reply.
func (n *Node[C]) Request(ctx context.Context, request []byte) ([]byte, error) {
	return n.server.Request(ctx, request)
}

// Serve serves a replica to the clients of signed.Dial.
func Serve[C Core](n *Node[C], options ...consensus.HandlerOption) http.Handler {
	return n.server.Handler(options...)
}

// NewSession opens a session, which retries proposals and applies each of them once.
func (n *Node[C]) NewSession(ctx context.Context) (*consensus.Session, error) {
	return consensus.NewSession(ctx, n)
}

// Snapshot returns errors.ErrUnsupported, because all replicas must take their snapshots after the same blocks.
func (n *Node[C]) Snapshot(context.Context) error {
	return fmt.Errorf("%s: %w: only Config.SnapshotBytes causes snapshots", n.server.Protocol, errors.ErrUnsupported)
}

// Metrics returns the counters and the state of the queue. The error is ctx's or coterie.ErrClosed.
func (n *Node[C]) Metrics(ctx context.Context) (m Metrics, err error) {
	err = n.Do(ctx, func(now time.Time, core C) {
		n.replica.enter(now)
		m = core.Metrics()
	})
	m.Refused = n.rejected.Load()
	return m, err
}
