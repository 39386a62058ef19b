package conditions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/membership/scuttlebutt"
	"github.com/coterie-go/coterie/membership/swim"
	rumour "github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/primarybackup"
)

// replacement is one membership change. The old member may have crashed.
type replacement struct {
	old, fresh             id
	before, staying, after []id
}

// rename changes the members that the next starts know.
func (g *group) rename(old, fresh id) replacement {
	before := g.ids
	g.ids = append(without(before, old), fresh)
	return replacement{old: old, fresh: fresh, before: before, staying: without(before, old), after: g.ids}
}

// operate repeats a call of the package's own Node at each of the nodes, until the call succeeds.
func operate[N any](g *group, ids []id, f func(context.Context, N) error) error {
	return each(ids, func(n id) error {
		time.Sleep(time.Duration(slices.Index(ids, n)) * g.operatorPause)
		return retry(maxWait, func() error {
			return g.ask(n, func(ctx context.Context, at *node) error { return f(ctx, at.api.(N)) })
		})
	})
}

// join starts a node that is not an initial member.
func (g *group) join(n id) {
	g.joining = true
	g.start(n)
	g.joining = false
}

// joinWithKeys copies the application's state to the new node first. It is for packages that keep no data of departed members.
func (g *group) joinWithKeys(r replacement) error {
	copied := emptyDirectory()
	for _, key := range g.history.keys() {
		value, err := g.process(r.staying[0]).node.read(g.trial.ctx, key)
		if err != nil {
			return err
		}
		copied.keys[key] = value
	}
	g.directories[r.fresh] = copied
	return g.try(r.fresh)
}

// swapByStart is for packages that need no call for a membership change.
func swapByStart(g *group, r replacement) error { return g.try(r.fresh) }

func swapRaft(g *group, r replacement) error {
	g.join(r.fresh)
	return errors.Join(
		operate(g, r.staying[:1], func(ctx context.Context, n *raft.Node) error { return n.AddVoter(ctx, r.fresh, "") }),
		operate(g, r.staying[:1], func(ctx context.Context, n *raft.Node) error { return n.Remove(ctx, r.old) }),
	)
}

func swapEmbed(g *group, r replacement) error {
	g.join(r.fresh)
	return errors.Join(
		operate(g, []id{r.fresh}, func(ctx context.Context, n *embed.Node) error { return n.Ready(ctx) }),
		operate(g, r.staying[:1], func(ctx context.Context, n *embed.Node) error { return n.Remove(ctx, r.old) }),
	)
}

func swapPaxos(g *group, r replacement) error {
	g.join(r.fresh)
	var members []paxos.Member
	for _, n := range r.after {
		members = append(members, paxos.Member{ID: n})
	}
	return errors.Join(
		operate(g, r.staying[:1], func(ctx context.Context, n *paxos.Node) error { return n.AddVoter(ctx, r.fresh, "") }),
		operate(g, r.staying[:1], func(ctx context.Context, n *paxos.Node) error { return n.Reconfigure(ctx, members...) }),
	)
}

// swapDurablePaxos pauses, because a node keeps its log for a while after it has written a whole snapshot for a peer.
func swapDurablePaxos(g *group, r replacement) error {
	time.Sleep(30 * time.Second)
	return swapPaxos(g, r)
}

var errOtherView = errors.New("the view has other members")

// swapChain stops the old node first, because Config.Join would bring it back.
func swapChain(g *group, r replacement) error {
	g.stop(r.old)
	g.join(r.fresh)
	m := master{g.outside.(*views), g.process(r.fresh)}
	return operate(g, []id{r.fresh}, func(ctx context.Context, n *chain.Node) error {
		if slices.Equal(slices.Sorted(slices.Values(n.View().Chain)), r.after) {
			return nil
		}
		return errors.Join(errOtherView, second(chain.Remove(ctx, m, r.old)))
	})
}

// swapBackup waits for a failover, if one is needed. The new node is a learner until the primary promotes it.
func swapBackup(g *group, r replacement) error {
	g.stop(r.old)
	g.join(r.fresh)
	m := master{g.outside.(*views), g.process(r.fresh)}
	return operate(g, r.staying, func(ctx context.Context, n *primarybackup.Node) error {
		v := n.View()
		switch {
		case slices.Contains(v.Backups, r.fresh):
			return nil
		case v.Primary != n.Status().ID || slices.Contains(v.Learners, r.fresh):
			return errOtherView
		}
		v.Epoch++
		v.Backups = without(v.Backups, r.old)
		v.Learners = []id{r.fresh}
		v, err := primarybackup.ProposeView(ctx, m, primarybackup.Change{Prev: v.Epoch - 1, View: v})
		if err != nil {
			return err
		}
		return errors.Join(errOtherView, n.Install(ctx, v))
	})
}

func swapCRDT(g *group, r replacement) error {
	defer g.start(r.fresh)
	return operate(g, without(g.up(), r.old), func(ctx context.Context, n *gossip.Node) error {
		return errors.Join(n.Evict(ctx, r.old), n.Join(ctx, r.fresh))
	})
}

func swapDynamicCRDT(g *group, r replacement) error {
	drained := operate(g, without(g.up(), r.after...), func(ctx context.Context, n *gossip.Node) error { return n.Drain(ctx) })
	g.start(r.fresh)
	return errors.Join(
		drained,
		operate(g, r.staying, func(_ context.Context, n *gossip.Node) error { return n.SetPeers(r.after...) }),
		operate(g, []id{r.fresh}, func(ctx context.Context, n *gossip.Node) error { return n.CatchUp(ctx) }),
	)
}

func swapRPC(g *group, r replacement) error {
	g.start(r.fresh)
	return operate(g, r.staying, func(_ context.Context, replaceClient func(old, fresh id)) error {
		replaceClient(r.old, r.fresh)
		return nil
	})
}

// swapSwim waits until the departure is known. Otherwise members crash faster than the others can detect it, and most gossip
// goes to crashed members.
func swapSwim(g *group, r replacement) error {
	return errors.Join(
		g.joinWithKeys(r),
		operate(g, without(g.up(), r.after...), func(ctx context.Context, n *swim.Node) error { return n.Leave(ctx) }),
		operate(g, r.staying, func(_ context.Context, n *swim.Node) error {
			if m, known := n.Member(r.old); known && m.State.Liveness() != coterie.Dead {
				return fmt.Errorf("%s is still %v", r.old, m.State)
			}
			return nil
		}),
	)
}

func swapScuttlebutt(g *group, r replacement) error {
	return errors.Join(
		g.joinWithKeys(r),
		operate(g, r.staying, func(ctx context.Context, n *scuttlebutt.Node) error { return n.SetPeers(ctx, r.after...) }),
	)
}

func swapRumour(g *group, r replacement) error {
	return errors.Join(
		g.joinWithKeys(r),
		operate(g, r.staying, func(ctx context.Context, n *rumour.Node) error {
			return errors.Join(n.Down(ctx, r.old), n.Up(ctx, r.fresh))
		}),
	)
}
