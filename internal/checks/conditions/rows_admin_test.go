package conditions

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/raft"
)

func TestRow22AdministrativeCall(t *testing.T) { runRow(t, adminRow, true) }
func TestRow23StoppedLeader(t *testing.T)      { runRow(t, stopRow, true) }

// adminCall is an administrative call of a package. Its functions get the node that led at the start.
type adminCall struct {
	name    string
	prepare func(*group, id) error // optional; it may cut links until the check is over
	call    func(context.Context, *process) error
	inForce func(context.Context, *process) bool
}

var adminRow = row{
	22, "A restart after an administrative call", 0,
	"An operator changes the members, a view or a placement, or cancels a saga, also on a full disk. All nodes then crash, and restart with their unchanged Config.",
	"A call that returned nil is still in force.",
	func(a *adapter) (all []scenario) {
		for _, c := range a.adminCalls {
			all = append(all,
				scenario{c.name, journal, func(g *group) { g.crashAfter(c, false) }},
				scenario{c.name + " on a full disk", journal, func(g *group) { g.crashAfter(c, true) }},
			)
		}
		return all
	},
}

func (g *group) crashAfter(c adminCall, full bool) {
	g.sync = 10 * time.Millisecond // a call that does not wait for its sync returns before it
	n := g.begin()[0]
	if c.prepare != nil {
		if err := c.prepare(g, n); err != nil {
			fail("before %s: %v", c.name, err)
		}
	}
	if full {
		g.fillDisks()
	}
	err := g.call(maxWait, func(ctx context.Context) error { return c.call(ctx, g.process(n)) })
	if err != nil && !full {
		fail("%s fails: %v", c.name, err)
	}
	for range 2 { // the first start may compact the journal
		g.restart(g.ids...)
		time.Sleep(2 * settle)
	}
	ctx, cancel := context.WithTimeout(g.trial.ctx, maxWait)
	defer cancel()
	if err == nil && !c.inForce(ctx, g.process(n)) {
		fail("%s has returned nil, and the restart has undone it", c.name)
	}
	g.heal()
}

func (g *group) fillDisks() {
	for _, n := range g.ids {
		g.process(n).disk.fill()
	}
}

var stopRow = row{
	23, "A leader that has stopped", 0,
	"A leader, a primary or a head is closed, or stops because its journal fails.",
	"Its status no longer names it as the leader, and its watchers are told.",
	always(scenario{"closed", leads, func(g *group) {
		g.stopLeader(func(p *process) {
			g.isolate(p.id) // no peer can take over
			p.node.close()
		})
	}}, scenario{"full disk", leads, func(g *group) {
		g.stopLeader(func(p *process) {
			p.disk.fill()
			g.put(p.id, "full", tiny)
			g.restart(without(g.ids, p.id)[0]) // an election saves no write, but it saves the start of a peer
			time.Sleep(settle)
			if p.node.err() == nil {
				fail("%s runs on with a full disk", p.id)
			}
		})
	}}),
}

func (g *group) stopLeader(stop func(*process)) {
	p := g.process(g.begin()[0])
	claims := watchClaims(g.trial.ctx, p.node)
	time.Sleep(time.Millisecond) // the watchers begin
	if !slices.Contains(claims.of(p.id), "its status") {
		fail("%s does not lead at first", p.id)
	}
	stop(p)
	time.Sleep(time.Millisecond)
	if stale := claims.of(p.id); len(stale) > 0 {
		fail("%s has stopped, and still leads by %q", p.id, stale)
	}
	g.heal()
	g.restart(p.id)
}

// stalling is a state machine whose Apply waits for a WaitGroup.
type stalling struct {
	coterie.StateMachine
	stall *sync.WaitGroup
}

func (s stalling) Unwrap() coterie.StateMachine { return s.StateMachine }

func (s stalling) Apply(e coterie.Entry) []byte {
	s.stall.Wait()
	return s.StateMachine.Apply(e)
}

func TestStoppedLeaderResignsWhileApplyHangs(t *testing.T) {
	var stall sync.WaitGroup
	a := raftAdapter
	a.start = onReplica(func(p *process, sm coterie.StateMachine) (*raft.Node, error) {
		return openRaft(p, stalling{sm, &stall})
	})
	require.Empty(t, play(t, &a, scenario{run: func(g *group) {
		g.stopLeader(func(p *process) {
			stall.Add(1)
			g.put(p.id, "stalled", tiny)
			want := apiOf[raft.Node](p).Status()
			want.Leader = ""
			p.disk.fill()
			g.put(p.id, "full", tiny)
			time.AfterFunc(time.Second, stall.Done)
			if got := apiOf[raft.Node](p).Status(); got != want || !fullDisk(p.node.err()) {
				fail("the status is %+v, not %+v; the error is %v", got, want, p.node.err())
			}
		})
	}}, 0))
}

func TestMembershipCallOfEmbedWrapsTheErrorOfItsContext(t *testing.T) {
	require.Empty(t, play(t, &embedAdapter, scenario{run: func(g *group) {
		p := g.process(g.begin()[0])
		g.isolate(p.id)
		time.Sleep(2 * settle)
		err := g.call(time.Second, func(ctx context.Context) error { return apiOf[embed.Node](p).Remove(ctx, "b") })
		if !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, coterie.ErrNotLeader) {
			fail("Remove returns: %v", err)
		}
		g.heal()
	}}, 0))
}
