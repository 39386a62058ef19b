package conditions

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/epaxos"
	"github.com/coterie-go/coterie/txn"
)

func TestRow26Wrappers(t *testing.T) { runRow(t, wrapperRow, true) }

var wrapperRow = row{
	26, "A wrapper for metrics", named | small,
	"The transport, the journal, the snapshots, the state machine and the participant each get a wrapper that embeds the interface " +
		"and counts calls. First one node restarts with wrappers, and then all nodes do, also on a channel of a `transport.Mux`.",
	"After each step, each node takes writes. With wrappers on all nodes, an idle lease ends, " +
		"and a scenario of each of the conditions 2, 4, 5, 9 and 17 holds. " +
		"A node refuses to start if the wrapper of its state machine lacks `Unwrap`, and the error names that method.",
	func(a *adapter) []scenario {
		all := []scenario{
			{"deploy", 0, (*group).deployWrappers},
			{"deploy on a Mux", peers, func(g *group) { g.shared = true; g.deployWrappers() }},
			{"idle lease", leases, (*group).idleLeaseEnds},
			behindWrappers("killed leader", killRow, "leader"),
			behindWrappers("lost disk", diskRow, "empty"),
			behindWrappers("other machine", directoryRow, "other machine"),
			behindWrappers("late node", stateRow, "late node"),
			behindWrappers("restore drill", drillRow, "quick"),
		}
		if takesMachine := a.has&machine != 0 && a != &embedAdapter || a.variant == "durable"; takesMachine {
			all = append(all, scenario{"no Unwrap", 0, (*group).rejectsOpaqueMachine})
		}
		return all
	},
}

// behindWrappers returns a scenario of another row, in which all nodes have wrappers.
func behindWrappers(name string, from row, original string) scenario {
	all := from.scenarios(nil)
	s := all[slices.IndexFunc(all, func(s scenario) bool { return s.name == original })]
	return scenario{name, s.needs, func(g *group) {
		g.wrapped = true
		s.run(g)
	}}
}

// deployWrappers restarts a follower with wrappers, and then the other nodes.
func (g *group) deployWrappers() {
	ids := g.begin()
	last := len(ids) - 1
	g.wrapped = true
	g.noRedirects = slices.Contains(forwarding, g.adapter)
	for i, step := range [][]id{ids[last:], ids[:last]} {
		g.restart(step...)
		time.Sleep(settle)
		g.progress(maxWait, numbered("wrapped")(i), ids...)
		g.intact(ids...)
	}
	g.noRedirects = false
	g.otherCalls()
	for _, n := range ids {
		if g.process(n).wrappedCalls.Load() == 0 {
			fail("no wrapper of %s has counted a call", n)
		}
	}
}

// idleLeaseEnds writes nothing while a lease runs out, so only the Deadline of the state machine can end it.
func (g *group) idleLeaseEnds() {
	g.wrapped = true
	n := g.begin()[0]
	if err := g.ask(n, func(ctx context.Context, at *node) error { return at.lease(ctx, "leased", 5*time.Second) }); err != nil {
		fail("no lease: %v", err)
	}
	time.Sleep(15 * time.Second)
	if view, err := g.fetch(n, "leased"); view["leased"] != "" || err != nil {
		fail("a lease of 5 s has not ended after 15 s without a write: %v", err)
	}
}

// rejectsOpaqueMachine demands an error that names the remedy, and then follows it.
func (g *group) rejectsOpaqueMachine() {
	n := g.begin()[1]
	g.kill(n)
	before := g.directories[n]
	g.wrapped = true
	g.opaque = true
	if err := g.try(n); err == nil || !strings.Contains(err.Error(), "Unwrap") {
		fail("the start of a state machine whose wrapper lacks Unwrap returns %v", err)
	}
	if !g.directories[n].equal(before) {
		fail("%s rejects, but has changed the directory", n)
	}
	g.opaque = false
	g.start(n)
}

// orWrapper returns the wrapper if the scenario asks for wrappers.
func orWrapper[S any](p *process, inner, wrapper S) S {
	if p.wrapped {
		return wrapper
	}
	return inner
}

func (p *process) wrapTransport(t coterie.Transport) coterie.Transport {
	return orWrapper[coterie.Transport](p, t, countedTransport{t, &p.wrappedCalls})
}

func (p *process) wrapJournal(j coterie.Journal) coterie.Journal {
	return orWrapper[coterie.Journal](p, j, countedJournal{j, &p.wrappedCalls})
}

func (p *process) wrapSnapshots(s coterie.Snapshots) coterie.Snapshots {
	return orWrapper[coterie.Snapshots](p, s, countedSnapshots{s, &p.wrappedCalls})
}

func (p *process) wrapParticipant(r txn.Participant) txn.Participant {
	return orWrapper[txn.Participant](p, r, countedParticipant{r, &p.wrappedCalls})
}

func (p *process) wrapMachine(sm coterie.StateMachine) coterie.StateMachine {
	counted := countedMachine{sm, &p.wrappedCalls}
	if p.opaque {
		return counted
	}
	return orWrapper[coterie.StateMachine](p, sm, declaredMachine{counted})
}

func (p *process) wrapUnordered(sm epaxos.StateMachine) epaxos.StateMachine {
	counted := countedUnordered{sm, &p.wrappedCalls}
	if p.opaque {
		return counted
	}
	return orWrapper[epaxos.StateMachine](p, sm, declaredUnordered{counted})
}

func (p *process) journal() coterie.Journal     { return p.wrapJournal(p.disk) }
func (p *process) snapshots() coterie.Snapshots { return p.wrapSnapshots(p.disk) }

type countedTransport struct {
	coterie.Transport
	calls *atomic.Int64
}

func (c countedTransport) Send(to id, payload []byte) error {
	c.calls.Add(1)
	return c.Transport.Send(to, payload)
}

type countedJournal struct {
	coterie.Journal
	calls *atomic.Int64
}

func (c countedJournal) Append(records ...[]byte) error {
	c.calls.Add(1)
	return c.Journal.Append(records...)
}

type countedSnapshots struct {
	coterie.Snapshots
	calls *atomic.Int64
}

func (c countedSnapshots) Create(name string) (io.WriteCloser, error) {
	c.calls.Add(1)
	return c.Snapshots.Create(name)
}

type countedParticipant struct {
	txn.Participant
	calls *atomic.Int64
}

func (c countedParticipant) Commit(ctx context.Context, tx txn.ID) error {
	c.calls.Add(1)
	return c.Participant.Commit(ctx, tx)
}

type countedMachine struct {
	coterie.StateMachine
	calls *atomic.Int64
}

func (c countedMachine) Apply(e coterie.Entry) []byte {
	c.calls.Add(1)
	return c.StateMachine.Apply(e)
}

type declaredMachine struct{ countedMachine }

func (d declaredMachine) Unwrap() coterie.StateMachine { return d.StateMachine }

type countedUnordered struct {
	epaxos.StateMachine
	calls *atomic.Int64
}

func (c countedUnordered) Apply(command []byte) []byte {
	c.calls.Add(1)
	return c.StateMachine.Apply(command)
}

type declaredUnordered struct{ countedUnordered }

func (d declaredUnordered) Unwrap() epaxos.StateMachine { return d.StateMachine }
