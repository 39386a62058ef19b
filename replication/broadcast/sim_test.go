package broadcast

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

var orders = []Order{BestEffort, Reliable, FIFO, Causal, Total}

func ids(n int) []coterie.NodeID {
	all := make([]coterie.NodeID, n)
	for i := range all {
		all[i] = coterie.NodeID(fmt.Sprintf("n%02d", i))
	}
	return all
}

// name is one message.
type name struct {
	from   coterie.NodeID
	number uint64
}

// world is a cluster in the simulator, judged by what its applications were told.
type world struct {
	*sim.World
	t      *testing.T
	cfg    Config // of the next starts
	seed   uint64
	ids    []coterie.NodeID
	cores  map[coterie.NodeID]*Core // of the current incarnations
	sent   map[name]uint64          // what each message was, by its serial
	before map[name][]name          // Causal: the newest of each origin that its sender had been told of
	serial uint64
	logs   map[coterie.NodeID]*log
	order  []name // Total: who stands at which position
	times  map[name]clock.Vector
	trace  []consistency.Delivery  // for the judge of histories
	dead   map[coterie.NodeID]bool // for good
	missed int
	behind map[coterie.NodeID]int
	broken error
	busy   bool
}

// log is what one node was told, in all its incarnations.
type log struct {
	told      map[name]bool
	again     map[name]bool // in this incarnation
	missed    map[name]bool
	shadow    *Core // what the journal held when it began
	upTo      map[coterie.NodeID]uint64
	position  uint64
	delivered []name
	known     clock.Vector // what the next message comes after
}

func newWorld(t *testing.T, n int, simcfg sim.Config, cfg Config) *world {
	t.Helper()
	w, err := sim.New(simcfg)
	require.NoError(t, err)
	c := &world{
		World: w, t: t, cfg: cfg, ids: ids(n), cores: map[coterie.NodeID]*Core{}, sent: map[name]uint64{},
		before: map[name][]name{}, logs: map[coterie.NodeID]*log{}, dead: map[coterie.NodeID]bool{},
		behind: map[coterie.NodeID]int{}, times: map[name]clock.Vector{},
	}
	c.cfg.Peers, c.seed = c.ids, simcfg.Seed
	for _, id := range c.ids {
		c.add(id)
	}
	w.Invariant("promises", func(*sim.World) error { return c.broken })
	w.Invariant("core", func(*sim.World) error {
		if w.Stats().Events%8 != 0 { // it costs as much as everything else
			return nil
		}
		for _, id := range c.ids {
			if c.Up(id) {
				if err := c.cores[id].invariants(); err != nil {
					return fmt.Errorf("%s: %w", id, err)
				}
			}
		}
		return nil
	})
	return c
}

// add starts one of c.ids for the first time.
func (c *world) add(id coterie.NodeID) {
	c.logs[id] = &log{told: map[name]bool{}, missed: map[name]bool{}}
	require.NoError(c.t, c.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
		cfg := c.cfg
		cfg.ID, cfg.Seed = id, c.seed*1000+uint64(slices.Index(c.ids, id))*100+incarnation
		core, err := NewCore(cfg)
		require.NoError(c.t, err)
		c.cores[id] = core
		c.restarted(id, cfg)
		return core, sim.EventFunc(func(_ time.Time, event any) { c.event(id, event) })
	}}))
}

// restarted begins what the promises are about again where they hold for one incarnation only.
func (c *world) restarted(id coterie.NodeID, cfg Config) {
	l := c.logs[id]
	l.again, l.upTo = map[name]bool{}, map[coterie.NodeID]uint64{}
	if c.cfg.Confirm {
		l.position = 0
	}
	var err error
	l.shadow, err = NewCore(cfg)
	require.NoError(c.t, err)
	if c.Incarnation(id) > 0 {
		for _, record := range c.Records(id) {
			require.NoError(c.t, l.shadow.Replay(record))
		}
	}
}

// noted reports whether on disk, when the node began, a message was delivered or missed: that was told, or would have been
// but for the crash.
func (l *log) noted(m name) bool {
	place := slices.Index(l.shadow.peers, m.from)
	if place < 0 {
		return false
	}
	ledger := &l.shadow.ledgers[place]
	e := ledger.peek(m.number)
	return m.number <= max(ledger.base, ledger.done) || e != nil && e.done || ledger.gone(m.number)
}

func (c *world) fail(format string, args ...any) {
	c.broken = errors.Join(c.broken, fmt.Errorf(format, args...))
}

// event judges what a node is told.
func (c *world) event(at coterie.NodeID, event any) {
	l := c.logs[at]
	switch e := event.(type) {
	case Delivered:
		c.delivered(at, l, e)
	case Missed:
		c.missed += int(e.Last - e.First + 1)
		if e.First > e.Last || l.upTo[e.From] >= e.First && c.cfg.Order > Reliable {
			c.fail("%s missed %v after %d", at, e, l.upTo[e.From])
		}
		l.upTo[e.From] = max(l.upTo[e.From], e.Last)
		for n := e.First; n <= e.Last; n++ {
			l.missed[name{e.From, n}] = true
		}
		for n := e.First; c.cfg.Confirm && n <= e.Last; n++ { // to be confirmed
			l.again[name{e.From, n}] = true
		}
	case Behind:
		c.behind[e.Peer]++
	}
}

func (c *world) delivered(at coterie.NodeID, l *log, e Delivered) {
	m := name{e.From, e.Number}
	serial, ok := c.sent[m]
	if !ok || binary.BigEndian.Uint64(e.Payload) != serial {
		c.fail("no creation: %s was told %s's message %d, which it did not send so", at, e.From, e.Number)
		return
	}
	if l.again[m] || l.told[m] && !c.cfg.Confirm && c.cfg.Order != BestEffort {
		c.fail("no duplication: %s was told %v again", at, m)
	}
	last := l.upTo[m.from]
	if before := (name{m.from, m.number - 1}); c.cfg.Order >= FIFO && m.number != last+1 && (last > 0 || !l.noted(before)) {
		c.fail("FIFO: %s was told %v after %d", at, m, last)
	}
	for _, dep := range c.before[m] {
		if c.cfg.Order >= Causal && !l.told[dep] && l.upTo[dep.from] < dep.number && !l.noted(dep) {
			c.fail("causal order: %s was told %v before %v", at, m, dep)
		}
	}
	if c.cfg.Order == Total {
		c.total(at, l, m, e.Position)
	}
	l.again[m], l.told[m] = true, true
	l.upTo[m.from] = max(last, m.number)
	l.delivered = append(l.delivered, m)
	l.known.Merge(c.times[m])
	if c.cfg.Order >= Causal { // no test judges the trace of a weaker order
		c.trace = append(c.trace, consistency.Delivery{At: at, From: m.from, Name: fmt.Sprint(m.number), Time: c.times[m]})
	}
	if c.cfg.Confirm && c.Rand().IntN(3) > 0 {
		_ = c.Do(at, func(now time.Time, core coterie.Core) {
			if err := core.(*Core).Confirm(now, m.from, m.number); err != nil && c.cores[at] == core.(*Core) {
				c.fail("%s: %w", at, err)
			}
		})
	}
}

// total checks one delivery against the one order.
func (c *world) total(at coterie.NodeID, l *log, m name, position uint64) {
	if position <= l.position {
		c.fail("total order: %s was told %v at %d after %d", at, m, position, l.position)
	}
	l.position = position
	for uint64(len(c.order)) < position {
		c.order = append(c.order, name{})
	}
	if there := &c.order[position-1]; there.number == 0 {
		*there = m
	} else if *there != m {
		c.fail("total order: %s was told %v at %d, another node %v", at, m, position, *there)
	}
}

// broadcast sends a message from a node that is up.
func (c *world) broadcast(id coterie.NodeID) (sent bool) {
	if !c.Up(id) {
		return false
	}
	c.serial++
	payload := binary.BigEndian.AppendUint64(nil, c.serial)
	payload = append(payload, make([]byte, c.Rand().IntN(40))...)
	_ = c.Do(id, func(now time.Time, core coterie.Core) {
		core.(*Core).journal.Entries += 1000 // the journal is compacted every few messages, so that crashes meet that
		number, err := core.(*Core).Broadcast(now, payload)
		if err != nil {
			if !errors.Is(err, coterie.ErrOverloaded) {
				c.fail("%s: %w", id, err)
			}
			return
		}
		m := name{id, number}
		delete(c.before, m)
		if c.cfg.Order >= Causal {
			for origin, upTo := range c.logs[id].upTo {
				if upTo > 0 && c.logs[id].told[name{origin, upTo}] {
					c.before[m] = append(c.before[m], name{origin, upTo})
				}
			}
		}
		l := c.logs[id]
		l.known.Set(id, number)
		c.times[m] = l.known.Clone()
		c.sent[m] = binary.BigEndian.Uint64(payload) // a number that never left is used again after a crash
		sent = true
	})
	return sent
}

// client sends now and then.
func (c *world) client(id coterie.NodeID, pause time.Duration) {
	if !c.busy {
		return
	}
	for range 1 + c.Rand().IntN(3) {
		c.broadcast(id)
	}
	c.After(time.Duration(c.Rand().Int64N(int64(pause))), func() { c.client(id, pause) })
}

// settled reports whether all are up that will be, and nothing is kept for anybody.
func (c *world) settled() bool {
	for _, id := range c.ids {
		if !c.dead[id] && (!c.Up(id) || len(c.dead) == 0 && c.cores[id].Metrics().Kept > 0) {
			return false
		}
	}
	return true
}

// agreed checks uniform agreement: what one was told all were.
func (c *world) agreed() error {
	for _, a := range c.ids {
		for m := range c.logs[a].told {
			for _, b := range c.ids {
				if l := c.logs[b]; !c.dead[b] && !l.told[m] && !l.missed[m] && !l.noted(m) {
					return fmt.Errorf("uniform agreement: %s was told %v, %s was not", a, m, b)
				}
			}
		}
	}
	return nil
}

// lasting checks validity: what a node that stands sent, all were told.
func (c *world) lasting(first uint64) error {
	for m, serial := range c.sent {
		for _, id := range c.ids {
			if serial >= first && !c.dead[id] && !c.logs[id].told[m] {
				return fmt.Errorf("validity: %s was not told %v", id, m)
			}
		}
	}
	return nil
}

var harsh = sim.Config{
	MaxSkew: time.Second, MaxDrift: 200,
	Link: sim.Link{Loss: 0.1, Duplicate: 0.05, Reorder: 0.1},
	Disk: sim.Disk{Crash: 0.005},
}

// run plays a drawn schedule over busy clients, and then one more message of each node. In every other run a minority of
// the nodes is gone for good by then.
func run(t *testing.T, seed uint64, cfg Config, trace *sim.Trace) (*world, error) {
	t.Helper()
	simcfg := harsh
	simcfg.Seed, simcfg.Trace = seed, trace
	n := 1 + int(seed%5)
	cfg.ElectionTimeout = 60 * time.Millisecond // so that many elections meet
	c := newWorld(t, n, simcfg, cfg)
	c.busy = true
	for _, id := range c.ids {
		c.client(id, 100*time.Millisecond)
	}
	if err := c.Play(sim.DrawSchedule(seed, sim.Limits{Nodes: c.ids, Length: 4 * time.Second, MaxRate: 3})); err != nil {
		return c, err
	}
	c.busy = false
	c.HealAll()
	if seed/5%2 == 1 && cfg.Order != BestEffort { // at the height of the traffic
		for _, place := range c.Rand().Perm(n)[:(n-1)/2] {
			c.dead[c.ids[place]] = true
			c.Crash(c.ids[place])
		}
	}
	if err := c.Run(time.Second); err != nil { // all are up, and nobody sends under a crash that is over
		return c, err
	}
	if cfg.Confirm {
		c.After(5*time.Second, func() { c.confirmAll() })
	}
	first := c.serial + 1
	for _, id := range c.ids {
		for tries := 0; !c.dead[id] && !c.broadcast(id); tries++ {
			if err := c.Run(100 * time.Millisecond); err != nil || tries > 600 {
				return c, errors.Join(fmt.Errorf("%s cannot send", id), err)
			}
		}
	}
	if err := c.RunUntil(c.settled, 2*time.Minute); err != nil {
		return c, err
	}
	rest := time.Second // until the last events have come
	if len(c.dead) > 0 {
		rest = 20 * time.Second // and what goes by intervals
	}
	if err := c.Run(rest); err != nil {
		return c, err
	}
	if cfg.Order != BestEffort {
		if err := c.agreed(); err != nil {
			return c, err
		}
	}
	return c, c.lasting(first)
}

// confirmAll confirms what the applications had left.
func (c *world) confirmAll() {
	inOrder := func(a, b name) int { return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.number, b.number)) }
	for _, id := range c.ids {
		if c.dead[id] {
			continue
		}
		_ = c.Do(id, func(now time.Time, core coterie.Core) {
			for _, names := range []map[name]bool{c.logs[id].again, c.logs[id].missed} {
				for _, m := range slices.SortedFunc(maps.Keys(names), inOrder) { // sorted, so that a seed repeats its run
					_ = core.(*Core).Confirm(now, m.from, m.number)
				}
			}
		})
	}
	c.After(time.Second, c.confirmAll)
}

// Whatever goes wrong, the promises hold; once it is over, all that was delivered anywhere is delivered everywhere,
// what is sent is delivered, and nothing is kept.
func TestPromisesUnderFaults(t *testing.T) {
	for _, order := range orders {
		for _, confirm := range []bool{false, true} {
			if confirm && order == BestEffort {
				continue
			}
			t.Run(fmt.Sprintf("%s/confirm=%v", order, confirm), func(t *testing.T) {
				ran, told, crashes, resent, elections := 0, 0, uint64(0), uint64(0), uint64(0)
				simtest.Seeds(t, testsize.N(10, 2000), func(t *testing.T, seed uint64) {
					c, err := run(t, seed, Config{Order: order, Confirm: confirm}, nil)
					require.NoError(t, err)
					require.Zero(t, c.Stats().Rejected)
					require.Zero(t, c.missed)
					if order >= Causal && !confirm { // what is delivered again is out of order for the judge
						require.Empty(t, consistency.CausalDelivery(c.trace))
					}
					ran++
					crashes += c.Stats().Crashes
					for _, id := range c.ids {
						told += len(c.logs[id].delivered)
						resent += c.cores[id].Metrics().Resent
						elections += c.cores[id].Metrics().Elections
					}
				})
				t.Log(told, "deliveries,", crashes, "crashes,", resent, "sent again,", elections, "elections")
				if testsize.FixedSample() { // it did not pass by doing nothing
					require.Greater(t, told, 100*ran)
					require.Positive(t, crashes)
					require.Positive(t, resent)
					require.Equal(t, order == Total, elections > 0)
				}
			})
		}
	}
}

// Each of these runs meets a rare case, in which a bug of testdata/planted breaks a promise.
func TestPromisesInRareCases(t *testing.T) {
	for _, test := range []struct {
		order Order
		seed  uint64
	}{
		{Reliable, 1}, {Reliable, 7}, {FIFO, 1}, {Causal, 1}, {Total, 2}, {Total, 39}, {Total, 487},
	} {
		t.Run(fmt.Sprintf("%s-%d", test.order, test.seed), func(t *testing.T) {
			_, err := run(t, test.seed, Config{Order: test.order}, nil)
			require.NoError(t, err)
		})
	}
}

func TestDeterministic(t *testing.T) {
	testsize.OneGoroutine(t)
	for _, order := range orders {
		simtest.RequireDeterministic(t, func(trace *sim.Trace) {
			_, err := run(t, 7, Config{Order: order}, trace)
			require.NoError(t, err)
		})
	}
}
