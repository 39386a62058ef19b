package conditions

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/txn/saga"
)

// apiOf returns the package's own Node.
func apiOf[N any](p *process) *N { return p.node.api.(*N) }

var raftCalls = []adminCall{{
	name: "AddLearner",
	call: func(ctx context.Context, p *process) error { return apiOf[raft.Node](p).AddLearner(ctx, "z", "") },
	inForce: func(_ context.Context, p *process) bool {
		_, found := apiOf[raft.Node](p).Metrics().Members.Find("z")
		return found
	},
}}

var embedCalls = []adminCall{{
	name: "Add",
	call: func(ctx context.Context, p *process) error { return apiOf[embed.Node](p).Add(ctx, "z", "") },
	inForce: func(ctx context.Context, p *process) bool {
		return len(apiOf[embed.Node](p).Overview(ctx).Members) == 4
	},
}}

var paxosCalls = []adminCall{{
	name:    "AddVoter",
	prepare: func(g *group, _ id) error { g.join("z"); return nil },
	call: func(ctx context.Context, p *process) error {
		defer p.group.kill("z")
		return apiOf[paxos.Node](p).AddVoter(ctx, "z", "")
	},
	inForce: func(ctx context.Context, p *process) bool {
		return len(must(apiOf[paxos.Node](p).Metrics(ctx)).Members) == 4
	},
}}

var chainCalls = []adminCall{{
	name: "Configure",
	call: func(ctx context.Context, p *process) error {
		return apiOf[chain.Node](p).Configure(ctx, chain.View{Epoch: 2, Chain: p.peers})
	},
	inForce: func(_ context.Context, p *process) bool { return apiOf[chain.Node](p).View().Epoch == 2 },
}}

var backupCalls = []adminCall{{
	name: "Install",
	call: func(ctx context.Context, p *process) error {
		v := apiOf[primarybackup.Node](p).View()
		v.Epoch++
		v.Learners = []id{"z"}
		return apiOf[primarybackup.Node](p).Install(ctx, v)
	},
	inForce: func(_ context.Context, p *process) bool {
		return slices.Contains(apiOf[primarybackup.Node](p).View().Learners, "z")
	},
}}

var leaderlessCalls = []adminCall{{
	name: "SetPlacement",
	call: beginRepartition,
	inForce: func(ctx context.Context, p *process) bool { // only nodes with equal placements count as synced
		peer := p.group.process(without(p.peers, p.id)[0])
		err := errors.Join(beginRepartition(ctx, peer), apiOf[leaderless.Node](peer).Sync(ctx))
		time.Sleep(settle)
		return err == nil && slices.Contains(must(apiOf[leaderless.Node](peer).Status(ctx)).SyncedWith, p.id)
	},
}, {
	name:    "Rebuild",
	prepare: func(g *group, n id) error { g.isolate(n); return nil },
	call:    func(ctx context.Context, p *process) error { return apiOf[leaderless.Node](p).Rebuild(ctx) },
	inForce: func(ctx context.Context, p *process) bool { return must(apiOf[leaderless.Node](p).Status(ctx)).Filling },
}, {
	name: "Accept",
	prepare: func(g *group, n id) error {
		g.isolate(n)
		defer time.Sleep(settle)
		return g.call(maxWait, apiOf[leaderless.Node](g.process(n)).Rebuild)
	},
	call:    func(ctx context.Context, p *process) error { return apiOf[leaderless.Node](p).Accept(ctx, p.id) },
	inForce: func(ctx context.Context, p *process) bool { return must(apiOf[leaderless.Node](p).Status(ctx)).Serving },
}}

func beginRepartition(ctx context.Context, p *process) error {
	finer := must(hashring.New(hashring.Config[id]{Partitions: 32}, p.peers...))
	return apiOf[leaderless.Node](p).SetPlacement(ctx, leaderless.Placement{Ring: ringOf(p.peers), Also: finer})
}

var crdtCalls = []adminCall{{
	name: "Evict",
	call: func(ctx context.Context, p *process) error { return apiOf[gossip.Node](p).Evict(ctx, "z") },
	inForce: func(ctx context.Context, p *process) bool {
		return errors.Is(apiOf[gossip.Node](p).Join(ctx, "z"), gossip.ErrEvicted)
	},
}, {
	name: "Join",
	call: func(ctx context.Context, p *process) error { return apiOf[gossip.Node](p).Join(ctx, "z") },
	inForce: func(ctx context.Context, p *process) bool {
		return must(apiOf[gossip.Node](p).Metrics(ctx)).Disagreeing > 0
	},
}}

var sagaCalls = []adminCall{{
	name: "Cancel",
	prepare: func(g *group, n id) error {
		return apiOf[saga.Engine](g.process(n)).Begin(g.trial.ctx, "write", stuck, []byte(stuck))
	},
	call: func(_ context.Context, p *process) error { return apiOf[saga.Engine](p).Cancel(stuck, nil) },
	inForce: func(_ context.Context, p *process) bool {
		return must(apiOf[saga.Engine](p).Status(stuck)).State == saga.Compensated
	},
}}

// claims has each way in which a node names its leader.
type claims map[string]func() id

// of lists the ways that name the node.
func (c claims) of(n id) (ways []string) {
	for way, leader := range c {
		if leader() == n {
			ways = append(ways, way)
		}
	}
	return ways
}

// watcher adds a way, and returns the function that takes its reports.
func (c claims) watcher(way string, first id) (report func(id)) {
	var leader atomic.Value
	leader.Store(first)
	c[way] = func() id { return leader.Load().(id) }
	return func(n id) { leader.Store(n) }
}

func watchClaims(ctx context.Context, at *node) claims {
	c := claims{"its status": at.leader}
	if n, ok := at.api.(interface {
		Leadership(context.Context) iter.Seq[consensus.Leader]
	}); ok {
		report := c.watcher("Leadership", "")
		go n.Leadership(ctx)(func(l consensus.Leader) bool { report(l.ID); return true })
	}
	switch n := at.api.(type) {
	case *raft.Node:
		c["Metrics.Leader"] = func() id { return n.Metrics().Leader }
		c["Metrics.Role"] = func() id { return pick(n.Metrics().Role == raft.Leader, n.Status().ID) }
		report := c.watcher("Events", at.leader())
		go n.Events(ctx)(func(e raft.Event) bool {
			if l, ok := e.(consensus.Leader); ok {
				report(l.ID)
			}
			return true
		})
	case *embed.Node:
		c["Overview"] = func() id { return n.Overview(ctx).Leader }
	case elector:
		report := c.watcher("Watch", "")
		n.Watch(func(e election.Elected) { report(e.Leader) })
	}
	return c
}
