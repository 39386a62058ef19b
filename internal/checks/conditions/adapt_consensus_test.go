package conditions

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/replication/sealed"
)

var raftAdapter = adapter{
	name: "consensus/raft", has: replicated | remote | procedure | timeouts, settings: storeSettings,
	restore: recoverRaft, swap: swapRaft, adminCalls: raftCalls,
	start: onReplica(openRaft),
}

// recoverRaft makes the newest copy a cluster of its own, and adds the other nodes with empty directories.
func recoverRaft(g *group, ids []id) error {
	newest := ids[len(ids)-1]
	g.start(newest)
	api := g.process(newest).node.api.(interface {
		UnsafeRecover(context.Context, ...id) error
	})
	err := g.call(maxWait, func(ctx context.Context) error { return api.UnsafeRecover(ctx, newest) })
	g.tuning |= restored
	for _, n := range without(ids, newest) {
		delete(g.directories, n)
		g.start(n)
		add := func(ctx context.Context) error {
			if r, ok := api.(*raft.Node); ok {
				return r.Reconfigure(ctx, raft.Change{Set: []raft.Member{{ID: n}}})
			}
			return api.(*embed.Node).Add(ctx, n, "")
		}
		err = cmp.Or(err, retry(maxWait, func() error { return g.call(attempt, add) }))
	}
	return err
}

func openRaft(p *process, sm coterie.StateMachine) (*raft.Node, error) {
	return raft.Start(raftConfig(p, sm))
}

// Package sealed has no Node, so it runs below Raft.
var sealedAdapter = adapter{
	name: "replication/sealed", has: raftAdapter.has &^ remote, settings: storeSettings,
	restore: recoverRaft, swap: swapRaft,
	start: onReplica(func(p *process, sm coterie.StateMachine) (*raft.Node, error) {
		secret, cfg := sha256.Sum256(nil), raftConfig(p, sm)
		seal := lifted(p.lifter, sealed.Config{Keys: must(sealed.NewKeys(map[uint32][]byte{1: secret[:]})), Owner: p.id})
		cfg.Journal = p.wrapJournal(must(sealed.NewJournal(p.journal(), seal)))
		cfg.Snapshots = p.wrapSnapshots(must(sealed.NewSnapshots(p.snapshots(), seal)))
		return raft.Start(cfg)
	}),
}

func raftConfig(p *process, sm coterie.StateMachine) raft.Config {
	return lifted(p.lifter, raft.Config{
		ID: p.id, Voters: p.addresses(), StateMachine: p.wrapMachine(sm), Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(), Log: p.log,
		Seed: p.seed, Driver: driver(p), TrailingBytes: tuned(p, small, "TrailingBytes", smallLog),
		Join: p.joining || tuned(p, restored, "Join", true), LeaseReads: p.leaseReads,
		ElectionTimeout: p.electionTimeout + slowTimeout(p, "ElectionTimeout"),
	})
}

var paxosAdapter = adapter{
	name: "consensus/paxos", has: replicated | remote | procedure | timeouts, settings: append([]string{"Quorums", "Alpha"}, storeSettings...),
	restore: recoverPaxos, swap: swapPaxos, adminCalls: paxosCalls,
	start: onReplica(openPaxos),
}

// recoverPaxos starts all copies, and names all of them in a recovery on the newest one.
func recoverPaxos(g *group, ids []id) error {
	g.start(ids...)
	newest := g.process(ids[len(ids)-1]).node.api.(*paxos.Node)
	return g.call(maxWait, func(ctx context.Context) error { return newest.UnsafeRecover(ctx, ids...) })
}

func openPaxos(p *process, sm coterie.StateMachine) (*paxos.Node, error) {
	cfg := lifted(p.lifter, paxos.Config{
		ID: p.id, Voters: p.addresses(), StateMachine: p.wrapMachine(sm), Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(), Log: p.log,
		Seed: p.seed, Driver: driver(p), TrailingBytes: tuned(p, small, "TrailingBytes", smallLog),
		Join: p.joining, Alpha: pick(p.setting == "Alpha", 16), LeaseReads: p.leaseReads,
		ElectionTimeout: p.electionTimeout + slowTimeout(p, "ElectionTimeout"),
	})
	if p.setting == "Quorums" {
		cfg.Quorums = func([]id) (quorum.ReadWrite, error) { return onlyOne(p), nil }
	}
	return paxos.Start(cfg)
}

// onlyOne returns the quorums in which one node decides alone: the first node that starts with the setting.
func onlyOne(p *process) quorum.ReadWrite {
	weights := map[id]int{}
	for _, n := range p.peers {
		weights[n] = 1
	}
	weights[beside(p, func() id { return p.id })] = len(p.peers)
	return must(quorum.Symmetric(quorum.Weighted(weights, len(p.peers))))
}

// EPaxos has no log and no clock, so the store has no leases.
var epaxosAdapter = adapter{
	name: "consensus/epaxos", has: replicated &^ (wallClock | leases | leads), settings: append([]string{alone}, storeSettings...),
	start: func(p *process) (*node, error) {
		s := newStore(p)
		var sm epaxos.StateMachine = unorderedStore{s}
		if p.otherMachine {
			sm = unorderedQueues{must(mq.New(mq.Config{}))}
		}
		n, err := epaxos.Start(lifted(p.lifter, epaxos.Config{
			ID: p.id, Peers: p.addresses(), StateMachine: p.wrapUnordered(sm),
			Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(), Log: p.log,
			Seed: p.seed, SnapshotBytes: tuned[int64](p, small, "SnapshotBytes", smallLog),
		}))
		if err != nil {
			return nil, err
		}
		r := noLeader{n}
		return s.node(r, plainClient(r)), nil
	},
}

type (
	unorderedStore  struct{ store }
	unorderedQueues struct{ *mq.Store }
	noLeader        struct{ *epaxos.Node }
)

func (s unorderedStore) Apply(c []byte) []byte     { return s.store.Apply(coterie.Entry{Command: c}) }
func (unorderedStore) Conflicts(_, _ []byte) bool  { return true }
func (s unorderedQueues) Apply(c []byte) []byte    { return s.Store.Apply(coterie.Entry{Command: c}) }
func (unorderedQueues) Conflicts(_, _ []byte) bool { return true }
func (noLeader) Status() coterie.Status            { return coterie.Status{} }

// signing returns the keys of a Byzantine group. Each group has its own.
func signing(p *process) (map[id]ed25519.PublicKey, ed25519.PrivateKey) {
	private := beside(p, func() map[id]ed25519.PrivateKey {
		all := map[id]ed25519.PrivateKey{}
		for _, n := range p.peers {
			seed := sha256.Sum256([]byte(p.group.name + string(n)))
			all[n] = ed25519.NewKeyFromSeed(seed[:])
		}
		return all
	})
	public := map[id]ed25519.PublicKey{}
	for n, key := range private {
		public[n] = key.Public().(ed25519.PublicKey)
	}
	return public, private[p.id]
}

var pbftAdapter = adapter{
	name: "consensus/pbft", size: 4, has: replicated | remote | procedure, settings: storeSettings,
	start: onReplica(func(p *process, sm coterie.StateMachine) (*pbft.Node, error) {
		keys, key := signing(p)
		return pbft.Start(lifted(p.lifter, pbft.Config{
			ID: p.id, Voters: p.addresses(), Keys: keys, Key: key, StateMachine: p.wrapMachine(sm),
			Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(),
			Log: p.log, Seed: p.seed, Driver: byzantineDriver(p), SnapshotBytes: tuned(p, small, "SnapshotBytes", smallLog), CheckpointInterval: tuned(p, small, "CheckpointInterval", 4),
			Rejoin: p.setting == "Rejoin", AcceptJournal: acceptJournal(p),
		}))
	}),
	replace: func(g *group, lost id) error {
		g.setting = "Rejoin"
		g.start(lost)
		g.setting = ""
		return retry(maxWait, func() error {
			return g.ask(lost, func(ctx context.Context, at *node) error {
				m, err := at.api.(*pbft.Node).Metrics(ctx)
				if m.Rejoining {
					return errors.New("the replica is still rejoining")
				}
				return err
			})
		})
	},
}

var hotstuffAdapter = adapter{
	name: "consensus/hotstuff", size: 4, has: replicated | procedure, settings: storeSettings,
	start: onReplica(func(p *process, sm coterie.StateMachine) (*hotstuff.Node, error) {
		keys, key := signing(p)
		return hotstuff.Start(lifted(p.lifter, hotstuff.Config{
			ID: p.id, Voters: p.addresses(), Keys: keys, Key: key, StateMachine: p.wrapMachine(sm),
			Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(),
			Log: p.log, Driver: byzantineDriver(p), SnapshotBytes: tuned(p, small, "SnapshotBytes", smallLog),
			AcceptJournal: acceptJournal(p), Timeout: slowTimeout(p, "Timeout"),
		}))
	}),
}

var tendermintAdapter = adapter{
	name: "consensus/tendermint", size: 4, has: replicated | procedure, settings: storeSettings,
	start: onReplica(func(p *process, sm coterie.StateMachine) (*tendermint.Node, error) {
		keys, key := signing(p)
		return tendermint.Start(lifted(p.lifter, tendermint.Config{
			ID: p.id, Voters: p.addresses(), Keys: keys, Key: key, StateMachine: p.wrapMachine(sm),
			Transport: p.link(0), Journal: p.journal(), Snapshots: p.snapshots(),
			Log: p.log, Driver: byzantineDriver(p), SnapshotBytes: tuned(p, small, "SnapshotBytes", smallLog),
			AcceptJournal: acceptJournal(p),
		}))
	}),
}
