package leaderless

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

func ids(n int) []coterie.NodeID {
	all := make([]coterie.NodeID, n)
	for i := range all {
		all[i] = coterie.NodeID(rune('a' + i))
	}
	return all
}

func ring(tb testing.TB, nodes ...coterie.NodeID) *hashring.Table[coterie.NodeID] {
	tb.Helper()
	t, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, nodes...)
	require.NoError(tb, err)
	return t
}

// write is what became of one write or delete of a key.
type write struct {
	value  string // empty for a delete
	covers []string
	acked  bool
}

// history is what the clients of one key did, and what may be said of a read.
type history struct {
	writes  []*write
	values  map[string]*write
	covered map[string]bool // the values that any of the writes replaces, acknowledged or not
}

// judge tells what is wrong with a read that began when the first acked ones of the writes were acknowledged.
func (h *history) judge(got [][]byte, acked []*write) error {
	seen := map[string]bool{}
	for _, value := range got {
		if h.values[string(value)] == nil {
			return fmt.Errorf("read %q, which nobody wrote", value)
		}
		seen[string(value)] = true
	}
	for _, w := range acked {
		if w.value != "" && !seen[w.value] && !h.covered[w.value] {
			return fmt.Errorf("read %q: acknowledged %q is lost", got, w.value)
		}
		for _, v := range w.covers {
			if seen[v] {
				return fmt.Errorf("read %q: %q is back, which was replaced by %q", got, v, w.value)
			}
		}
	}
	return nil
}

// world is a cluster in the simulator with clients at every node.
type world struct {
	*sim.World
	t       testing.TB
	all     []coterie.NodeID
	cfg     Config
	keys    map[string]*history
	pending map[coterie.NodeID]map[uint64]func(event any)
	next    uint64
	broken  error
	busy    bool
	placed  map[coterie.NodeID]Placement // by the operator
	moving  bool

	keepsConfig bool           // the operator never edits Config.Ring
	onlyWaits   bool           // in step 2 the operator does not repeat the placement
	neglects    bool           // the operator rebuilds no rejected node
	absent      coterie.NodeID // the operator does not wait for this node while it is down

	rounds        map[pair][2]time.Time // when the last two rounds of anti-entropy ended, the earlier one first
	rejections    []pair
	rejectsByHand bool // the test calls Core.reject itself

	moves, reads, writes, unknown, rebuilt, accepted, hints, expired int
}

func newWorld(tb testing.TB, n int, cfg Config, simulated sim.Config) *world {
	tb.Helper()
	w, err := sim.New(simulated)
	require.NoError(tb, err)
	c := &world{
		World: w, t: tb, all: ids(n), cfg: cfg,
		keys: map[string]*history{}, pending: map[coterie.NodeID]map[uint64]func(any){},
		placed: map[coterie.NodeID]Placement{}, rounds: map[pair][2]time.Time{},
	}
	for _, id := range c.all {
		c.add(id)
	}
	w.Invariant("history", func(*sim.World) error { return c.broken })
	events := 0
	w.Invariant("core", func(*sim.World) error {
		if events++; events%32 != 0 { // it looks at everything
			return nil
		}
		for _, id := range c.all {
			if core := c.core(id); core != nil {
				if err := core.check(); err != nil {
					return fmt.Errorf("%s: %w", id, err)
				}
			}
		}
		return nil
	})
	return c
}

func (c *world) add(id coterie.NodeID) {
	require.NoError(c.t, c.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
		cfg := c.cfg
		cfg.ID, cfg.Seed = id, c.Seed()*1000+incarnation
		if cfg.Ring == nil {
			cfg.Ring = ring(c.t, c.all...)
		}
		if p := c.placed[id]; p.Ring != nil {
			if !c.keepsConfig {
				cfg.Ring = p.Ring
			}
			c.After(0, func() { // the node may have missed steps
				c.do(id, func(now time.Time, core *Core) {
					core.enter(now) // restores the stored placement, which may override Config.Ring
					if c.lacksPlacement(id) {
						require.NoError(c.t, core.SetPlacement(now, c.placed[id]))
					}
				})
			})
		}
		cfg.Clock = func() time.Time { return c.Clock(id).Now() }
		core, err := NewCore(cfg)
		require.NoError(c.t, err)
		c.pending[id] = map[uint64]func(any){}
		return &ahead{Core: core}, sim.EventFunc(func(_ time.Time, event any) { c.event(id, event) })
	}}))
}

func (c *world) do(id coterie.NodeID, f func(now time.Time, core *Core)) {
	_ = c.Do(id, func(now time.Time, core coterie.Core) { f(now, core.(*ahead).Core) })
}

// core returns a node's, nil if it is down.
func (c *world) core(id coterie.NodeID) *Core {
	if a, ok := c.Core(id).(*ahead); ok {
		return a.Core
	}
	return nil
}

func (c *world) event(id coterie.NodeID, event any) {
	switch e := event.(type) {
	case Got:
		c.finish(id, e.ID, event)
	case Done:
		c.finish(id, e.ID, event)
	case HintDelivered:
		c.hints++
	case HintExpired:
		c.expired++
	case Synced:
		c.noteRound(pair{id, e.Peer})
	case PeerRefused:
		c.judgeRejection(pair{id, e.Peer})
	case Refused:
		if !c.neglects {
			c.After(50*time.Millisecond, func() { c.rebuild(id, 0) })
		}
	case Rebuilt:
		c.rebuilt++
	}
}

// rebuild does what an operator does: one node at a time, and if too few are left to fill one from, he takes them back.
func (c *world) rebuild(id coterie.NodeID, waited time.Duration) {
	const pause = 200 * time.Millisecond
	core := c.core(id)
	if core == nil { // a node that restarts during its rebuild emits no further Refused
		c.After(pause, func() { c.rebuild(id, waited) })
		return
	}
	if core.serving() {
		return
	}
	others := 0
	for _, other := range c.all {
		if o := c.core(other); o != nil && other != id && !o.serving() {
			others++
		}
	}
	switch {
	case core.meta.refill && waited <= 5*time.Second:
	case others == 0 && core.meta.stale:
		c.do(id, func(now time.Time, core *Core) { _ = core.Rebuild(now) })
		waited = 0
	case others > 0 && waited > 5*time.Second:
		c.accepted++
		for _, one := range c.all {
			c.do(one, func(now time.Time, core *Core) {
				for _, other := range c.all {
					_ = core.Accept(now, other)
				}
			})
		}
		waited = 0
	}
	c.After(pause, func() { c.rebuild(id, waited+pause) })
}

func (c *world) finish(id coterie.NodeID, op uint64, event any) {
	if f := c.pending[id][op]; f != nil {
		delete(c.pending[id], op)
		f(event)
	}
}

func (c *world) history(key string) *history {
	if c.keys[key] == nil {
		c.keys[key] = &history{values: map[string]*write{}, covered: map[string]bool{}}
	}
	return c.keys[key]
}

// acked are the writes that were acknowledged.
func (h *history) acked() (list []*write) {
	for _, w := range h.writes {
		if w.acked {
			list = append(list, w)
		}
	}
	return list
}

// get reads a key at a node, judges the response and passes it on.
func (c *world) get(id coterie.NodeID, key string, q Quorum, then func(Got)) {
	h := c.history(key)
	acked := h.acked()
	c.next++
	op := c.next
	c.do(id, func(now time.Time, core *Core) {
		c.pending[id][op] = func(event any) {
			got := event.(Got)
			if got.Err == nil {
				c.reads++
				if err := h.judge(got.Values, acked); err != nil && c.broken == nil && c.accepted == 0 && !c.cfg.Sloppy {
					c.broken = fmt.Errorf("%s: key %q: %w", id, key, err)
				}
			}
			then(got)
		}
		if err := core.Get(now, op, key, q); err != nil {
			delete(c.pending[id], op)
			then(Got{Err: err})
		}
	})
}

// put writes a new value, or deletes if it is empty.
func (c *world) put(id coterie.NodeID, key, value string, covers [][]byte, context []byte, then func(error)) {
	h := c.history(key)
	w := &write{value: value}
	for _, v := range covers {
		w.covers = append(w.covers, string(v))
	}
	c.next++
	op := c.next
	c.do(id, func(now time.Time, core *Core) {
		h.writes = append(h.writes, w)
		for _, v := range w.covers {
			h.covered[v] = true
		}
		if value != "" {
			h.values[value] = w
		}
		c.pending[id][op] = func(event any) {
			done := event.(Done)
			if w.acked = done.Err == nil; w.acked {
				c.writes++
			} else {
				c.unknown++
			}
			then(done.Err)
		}
		err := error(nil)
		if value == "" {
			err = core.Delete(now, op, key, context, Quorum{})
		} else {
			err = core.Put(now, op, key, []byte(value), context, Quorum{})
		}
		if err != nil {
			delete(c.pending[id], op)
			then(err)
		}
	})
}

// client reads and writes at a node, now and then.
func (c *world) client(id coterie.NodeID, number int, keys []string) {
	if !c.busy {
		return
	}
	again := func() {
		c.After(time.Duration(c.Rand().Int64N(int64(100*time.Millisecond))), func() { c.client(id, number, keys) })
	}
	if !c.Up(id) {
		again()
		return
	}
	incarnation := c.Incarnation(id)
	answered := false
	c.After(1500*time.Millisecond, func() { // the node may have crashed
		if !answered {
			answered = true
			again()
		}
	})
	then := func() {
		if !answered && c.Incarnation(id) == incarnation {
			answered = true
			again()
		}
	}
	key := keys[c.Rand().IntN(len(keys))]
	c.next++
	value := fmt.Sprintf("%s%d", id, c.next)
	switch c.Rand().IntN(8) {
	case 0, 1 - len(keys)/8: // a blind write, fewer of many keys
		c.put(id, key, value, nil, nil, func(error) { then() })
	default:
		remove := c.Rand().IntN(3) < 1+len(keys)/8
		c.get(id, key, Quorum{}, func(got Got) {
			if got.Err != nil || !c.busy || c.Rand().IntN(4) == 0 {
				then()
				return
			}
			c.After(time.Duration(c.Rand().Int64N(int64(30*time.Millisecond))), func() {
				if !c.Up(id) {
					then()
					return
				}
				if remove {
					value = ""
				}
				c.put(id, key, value, got.Values, got.Context, func(error) { then() })
			})
		})
	}
}

// converged reports whether all replicas of every key hold the same.
func (c *world) converged() bool {
	if c.moving {
		return false
	}
	for key := range c.keys {
		var first *siblings
		for _, id := range c.all {
			core := c.core(id)
			if core == nil || !core.serving() {
				return false
			}
			if !core.owns(key) {
				if core.items[key] != nil {
					return false
				}
				continue
			}
			var set siblings
			if it := core.items[key]; it != nil && it.set.len() > 0 {
				set = it.set
			}
			if first == nil {
				first = &set
			} else if !slices.Equal(set, *first) {
				return false
			}
		}
	}
	return true
}

// debtFree reports whether no hint is left.
func (c *world) debtFree() bool {
	for _, id := range c.all {
		if core := c.core(id); core == nil || core.Status().Hints > 0 {
			return false
		}
	}
	return true
}

var faults = sim.Link{Loss: 0.03, Duplicate: 0.05, Reorder: 0.1}

func testConfig() Config {
	return Config{
		Timeout: time.Second, Resend: 50 * time.Millisecond, HintAfter: 150 * time.Millisecond,
		SyncEvery: 400 * time.Millisecond, MaxSiblings: 1000,
	}
}

// run plays a drawn schedule over busy clients, heals, and waits for the replicas to become equal.
func run(tb testing.TB, seed uint64, trace *sim.Trace, change func(*Config), begin ...func(*world)) (*world, error) {
	tb.Helper()
	cfg := testConfig()
	if seed%2 == 0 {
		cfg.Grace = 2 * time.Second
	}
	change(&cfg)
	c := newWorld(tb, 3+int(seed%3), cfg, sim.Config{
		Seed: seed, Trace: trace, MaxSkew: time.Second, MaxDrift: 200, Link: faults, Disk: sim.Disk{Crash: 0.001},
	})
	c.busy = true
	for _, f := range begin {
		f(c)
	}
	keys := []string{"x", "y", "z"}
	limits := sim.Limits{Nodes: c.all, Length: 6 * time.Second, MaxRate: 2}
	if cfg.Grace > 0 && cfg.Grace < time.Second { // deletions are to be forgotten, and nodes to be away for longer
		keys = []string{"s", "t", "u", "v", "w", "x", "y", "z"}
		limits.MaxFor, limits.MaxRate, limits.Length = 1500*time.Millisecond, 0.5, 8*time.Second
	}
	for i, id := range c.all {
		c.client(id, i, keys)
		c.client(id, i+10, keys)
	}
	if err := c.Play(sim.DrawSchedule(seed, limits)); err != nil {
		return c, err
	}
	if err := c.Run(time.Second); err != nil {
		return c, err
	}
	c.busy = false
	for range 2 { // the second time after what is to be rejected was rejected
		if err := c.RunUntil(func() bool { return c.converged() && c.debtFree() }, 2*time.Minute); err != nil {
			return c, err
		}
		if err := c.Run(time.Second); err != nil {
			return c, err
		}
	}
	if err := c.RunUntil(func() bool { return c.converged() && c.debtFree() }, 2*time.Minute); err != nil {
		return c, err
	}
	left := 0
	for _, key := range keys {
		for _, id := range c.all {
			left++
			c.get(id, key, Quorum{}, func(got Got) {
				if left--; got.Err != nil && c.broken == nil {
					c.broken = fmt.Errorf("%s: %q after all was healed: %w", id, key, got.Err)
				}
			})
		}
	}
	return c, c.RunUntil(func() bool { return left == 0 }, 10*time.Second)
}

func plain(*Config) {}

// With R+W > N whatever is acknowledged is in every later read or was replaced, what was replaced or deleted never comes
// back, and the replicas become equal once all is healed; also when deletions are forgotten, nodes that were away are
// rejected and rebuilt, and with any fault.
func TestAcknowledgedWritesAreReadUnderFaults(t *testing.T) {
	var reads, writes, unknown, rebuilt, accepted, hints, expired, reaped int
	simtest.Seeds(t, testsize.N(10, 10_000), func(t *testing.T, seed uint64) {
		t.Helper()
		c, err := run(t, seed, nil, plain)
		require.NoError(t, err)
		require.Zero(t, c.Stats().Rejected)
		reads, writes, unknown = reads+c.reads, writes+c.writes, unknown+c.unknown
		rebuilt, accepted = rebuilt+c.rebuilt, accepted+c.accepted
		hints, expired = hints+c.hints, expired+c.expired
		for _, id := range c.all {
			reaped += int(c.core(id).Metrics().Reaped)
		}
	})
	t.Logf("%d reads, %d writes, %d unknown, %d hints delivered, %d expired, %d deletions forgotten, %d nodes rebuilt, %d accepted",
		reads, writes, unknown, hints, expired, reaped, rebuilt, accepted)
}

// The same with keys that are mostly deleted, a grace that is short, and nodes that are away for longer.
func TestDeletedStaysDeletedUnderFaults(t *testing.T) {
	var reaped, rebuilt, accepted int
	simtest.Seeds(t, testsize.N(5, 5000), func(t *testing.T, seed uint64) {
		t.Helper()
		c, err := run(t, seed, nil, func(cfg *Config) {
			cfg.Grace, cfg.SyncEvery, cfg.Timeout = 700*time.Millisecond, 150*time.Millisecond, 350*time.Millisecond
		})
		require.NoError(t, err)
		rebuilt, accepted = rebuilt+c.rebuilt, accepted+c.accepted
		for _, id := range c.all {
			reaped += int(c.core(id).Metrics().Reaped)
		}
	})
	t.Logf("%d deletions forgotten, %d nodes rebuilt, %d accepted", reaped, rebuilt, accepted)
}

// With sloppy quorums a read may miss what was acknowledged, until the hints are home: then nothing is missing, unless a
// hint expired, which none does in this time.
func TestSloppyWritesComeHomeUnderFaults(t *testing.T) {
	simtest.Seeds(t, testsize.N(5, 5000), func(t *testing.T, seed uint64) {
		t.Helper()
		c, err := run(t, seed, nil, func(cfg *Config) { cfg.Sloppy, cfg.Grace = true, 0 })
		require.NoError(t, err)
		for key, h := range c.keys {
			var set siblings
			for _, id := range c.all {
				if it := c.core(id).items[key]; it != nil {
					set, _ = set.joined(it.set)
				}
			}
			require.NoError(t, h.judge(set.values(), h.acked()), "key %q", key)
		}
	})
}

// onDisks plays a schedule over disks that often lose what they were saving, with n copies and writes that need w of them.
func onDisks(tb testing.TB, seed uint64, n, w int) error {
	tb.Helper()
	_, err := run(tb, seed, nil, func(cfg *Config) { cfg.N, cfg.W, cfg.R, cfg.Grace = n, w, n+1-w, 0 }, func(c *world) {
		for _, id := range c.all {
			require.NoError(tb, c.SetDisk(id, sim.Disk{Crash: 0.01}))
		}
	})
	return err
}

// Clients are answered before the records of the same round are saved. No response rests on those: what was acknowledged by W
// disks, one of them the coordinator's, is on them whenever that one crashes. A single copy hides nothing.
func TestResponsesRestOnWhatIsOnDisk(t *testing.T) {
	simtest.Seeds(t, testsize.N(5, 5000), func(t *testing.T, seed uint64) {
		t.Helper()
		require.NoError(t, onDisks(t, seed, 1, 1))
		require.NoError(t, onDisks(t, seed, 3, 1+int(seed%3)))
	})
}

func TestDeterministic(t *testing.T) {
	testsize.OneGoroutine(t)
	simtest.RequireDeterministic(t, func(trace *sim.Trace) {
		_, err := run(t, 8, trace, plain)
		require.NoError(t, err)
	})
}
