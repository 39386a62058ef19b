package mq

import (
	"bytes"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// balanced checks that each queue accounts for every message that it has accepted.
func balanced(s *Store) error {
	var total int64
	for name, r := range s.state.resources {
		total += r.base().bytes + r.base().extra
		q, ok := r.(*queue)
		if !ok {
			continue
		}
		held := q.ready.len + q.suspects.len + q.inPhase[blocked] + q.inPhase[delayed] + q.tokens.len + q.hidden.len
		if q.accepted != q.acknowledged+q.dead+q.expired+uint64(held) || held != q.depth() {
			info, _ := q.inspect()
			return fmt.Errorf("queue %s does not add up: %+v", name, info)
		}
		if held == 0 && (q.bytes|q.extra|q.hiddenBytes != 0 || q.timers.len+q.keys.len()+q.unique.len()+q.turns.len > 0 || q.flying != [len(q.flying)]int{}) {
			return fmt.Errorf("empty queue %s has entries in its indexes", name)
		}
	}
	for name, count := range s.state.dependents {
		if count <= 0 {
			return fmt.Errorf("the store keeps a count of %d dependents for %q", count, name)
		}
	}
	if total != s.state.bytes+s.state.extra {
		return fmt.Errorf("the store counts %d bytes and holds %d", s.state.bytes+s.state.extra, total)
	}
	return nil
}

var simMessages = max(testsize.N(30, 60), 30)

var simNodes = []coterie.NodeID{"a", "b", "c"}

// world has three replicas, a producer and three workers. They retry without sessions, so only numbers and tokens prevent repeats.
type world struct {
	*sim.World
	stores map[coterie.NodeID]*Store
	target coterie.NodeID
	quiet  bool
}

func (w *world) start(id coterie.NodeID, incarnation uint64) (coterie.Core, sim.App) {
	w.stores[id] = must(New(Config{}))
	driver := consensus.Config{StateMachine: w.stores[id], SnapshotEntries: 25, Clock: w.Clock(id).Now}
	core := must(raft.NewCore(raft.Config{
		ID: id, Voters: map[coterie.NodeID]string{"a": "", "b": "", "c": ""}, Seed: w.Rand().Uint64() + incarnation,
		ElectionTimeout: 200 * time.Millisecond, TrailingEntries: 2, StateMachine: w.stores[id],
	}))
	return core, consensus.NewInline(consensus.InlineConfig{ID: id, World: w.World, WriteTime: time.Millisecond, Config: driver})
}

func (w *world) upTo(milliseconds int) time.Duration {
	return time.Duration(w.Rand().IntN(milliseconds)) * time.Millisecond
}

// send repeats a command until a response arrives. It loses a tenth of the responses.
func (w *world) send(r request, then func(response []byte)) {
	over := false
	if app, ok := w.App(w.target).(*consensus.Inline); ok && !w.quiet {
		app.Propose(consensus.Tag{}, r.encode(), func(o consensus.Outcome) {
			if o.Err == nil && !over && w.Rand().IntN(10) > 0 {
				over = true
				w.After(w.upTo(40), func() { then(o.Result) })
			}
		})
	}
	w.After(80*time.Millisecond, func() {
		if over || w.quiet {
			return
		}
		if app, ok := w.App(simNodes[w.Rand().IntN(3)]).(*consensus.Inline); ok && app.Status().Leader != "" {
			w.target = app.Status().Leader
		}
		over = true
		w.send(r, then)
	})
}

func (w *world) produce(n uint64) {
	m := Message{Topic: "q", Key: fmt.Sprint(n % 5), ID: fmt.Sprint(n), Producer: "p", Previous: n - 1, Number: n}
	m.Delay = w.upTo(3) * 50
	if n%4 == 0 {
		m.TTL = w.upTo(500)
	}
	if n <= uint64(simMessages) {
		w.send(request{verb: verbCommit, batch: Batch{Publish: []Message{m}}}, func([]byte) { w.produce(n + 1) })
	}
}

func (w *world) work([]byte) {
	w.send(request{verb: verbTake, take: Take{Queue: "q"}}, func(response []byte) {
		d := Delivery{Queue: "q"}
		if readResponse(response, func(c *codec) { c.delivery(&d); c.content(&d.Message) }) != nil {
			w.After(w.upTo(200), func() { w.work(nil) })
			return
		}
		done := Batch{Ack: []Delivery{d}, Publish: []Message{{Topic: "done", Key: d.Key, ID: d.ID}}}
		choices := []Batch{done, done, done, {Retry: []Retry{{Delivery: d}}}, {Release: []Delivery{d}}, {Extend: []Delivery{d}}}
		w.After(w.upTo(200), func() { w.send(request{verb: verbCommit, batch: choices[w.Rand().IntN(len(choices))]}, w.work) })
	})
}

func simulate(t *testing.T, seed uint64, trace *sim.Trace) {
	w := &world{stores: map[coterie.NodeID]*Store{}, target: "a"}
	w.World = must(sim.New(sim.Config{Seed: seed, Trace: trace, Link: sim.Link{Loss: 0.02, Duplicate: 0.02, Reorder: 0.1}}))
	for _, id := range simNodes {
		require.NoError(t, w.Add(id, sim.Node{New: func(n uint64) (coterie.Core, sim.App) { return w.start(id, n) }}))
		w.Invariant("balance at "+string(id), func(*sim.World) error { return balanced(w.stores[id]) })
		w.After(0, func() { w.work(nil) })
	}
	q := Queue{
		Name: "q", Topics: []string{"q"}, InOrder: seed%2 == 0,
		AckWait: 200 * time.Millisecond, Backoff: 20 * time.Millisecond, MaxFailures: 2, MaxTimeouts: 3,
	}
	w.send(request{verb: verbDeclare, declaration: Log{Name: "done", Topics: []string{"done"}}}, func([]byte) {
		w.send(request{verb: verbDeclare, declaration: q}, func([]byte) { w.produce(1) })
	})
	require.NoError(t, w.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: simNodes, Length: time.Duration(simMessages) * time.Second / 10, MaxFor: time.Second})))
	w.HealAll()
	require.NoError(t, w.RunUntil(func() bool {
		q, err := lookup[*queue](w.stores["a"].state, "q")
		w.quiet = err == nil && q.accepted >= uint64(simMessages) && q.items.len == 0
		return w.quiet && bytes.Equal(snapshotOf(w.stores["a"]), snapshotOf(w.stores["b"])) &&
			bytes.Equal(snapshotOf(w.stores["a"]), snapshotOf(w.stores["c"]))
	}, 5*time.Minute))
	requireEffectsOnce(t, w.stores["a"].state)
}

func requireEffectsOnce(t *testing.T, s *state) {
	q, done := must(lookup[*queue](s, "q")), must(lookup[*eventLog](s, "done"))
	seen, newest := map[int]bool{}, map[string]int{}
	for record := range done.partitions[0].records.from(rank{}) {
		key, id := record.value.names()
		n := must(strconv.Atoi(string(id)))
		require.False(t, seen[n], "message %d was done twice", n)
		require.False(t, q.InOrder && n < newest[string(key)], "message %d was overtaken", n)
		seen[n], newest[string(key)] = true, n
	}
	require.NotEmpty(t, seen)
	require.Equal(t, simMessages, len(seen)+must(lookup[*queue](s, "q.dead")).items.len+int(q.expired))
}

func TestSimAccountsForEveryMessage(t *testing.T) {
	simtest.Seeds(t, testsize.N(8, 2000), func(t *testing.T, seed uint64) { simulate(t, seed, nil) })
}

func TestSimIsDeterministic(t *testing.T) {
	simtest.RequireDeterministic(t, func(trace *sim.Trace) { simulate(t, 2, trace) })
}
