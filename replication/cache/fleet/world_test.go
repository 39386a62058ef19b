package fleet

import (
	"bytes"
	"cmp"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/transport/sim"
)

const lease = time.Second

var everyone = []coterie.NodeID{"a", "b", "c", "d"}

// world is a simulated fleet with its master and its database. Each value has its key as a tag.
type world struct {
	*sim.World
	t         *testing.T
	cfg       CoreConfig
	master    Master
	cutOff    map[coterie.NodeID]bool // from the master
	lists     map[coterie.NodeID][]coterie.NodeID
	database  map[string]string // a key without a row has the value "0"
	loads     map[string]int
	watched   []string
	window    int64                // of the nodes that start from now on; 0 for the default
	jobTime   func() time.Duration // before and again after the access to the database
	renewTime func() time.Duration // before and again after the decision of the master
}

// driver is the application of one incarnation.
type driver struct {
	*world
	id      coterie.NodeID
	core    *Core
	callers map[uint64]func(Result)
	round   int
}

func newWorld(t *testing.T, network sim.Config, cfg CoreConfig) *world {
	t.Helper()
	network.Seed = cmp.Or(network.Seed, 1)
	s, err := sim.New(network)
	require.NoError(t, err)
	cfg.Lease, cfg.MaxBytes, cfg.HotAfter, cfg.Stores = lease, cmp.Or(cfg.MaxBytes, 1<<14), cmp.Or(cfg.HotAfter, 1), true
	quick := func() time.Duration { return 2 * time.Millisecond }
	w := &world{
		World: s, t: t, cfg: cfg, jobTime: quick, renewTime: quick, cutOff: map[coterie.NodeID]bool{},
		lists: map[coterie.NodeID][]coterie.NodeID{}, database: map[string]string{}, loads: map[string]int{},
	}
	for _, id := range everyone {
		w.add(id)
	}
	if cfg.Coherence != Timed {
		w.Invariant("copies are coherent", w.coherent)
	}
	w.run(2 * lease)
	return w
}

func (w *world) add(id coterie.NodeID) {
	w.lists[id] = everyone
	require.NoError(w.t, w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
		cfg := w.cfg
		cfg.ID, cfg.Seed = id, incarnation
		core, err := NewCore(cfg)
		require.NoError(w.t, err)
		core.smallValue = 0 // the short values of the tests travel as large ones do
		core.links.maxWindow = cmp.Or(w.window, core.links.maxWindow)
		d := &driver{world: w, id: id, core: core, callers: map[uint64]func(Result){}}
		d.renewAfter(0)
		return core, d
	}}))
}

func (w *world) run(d time.Duration) { require.NoError(w.t, w.Run(d)) }

func (w *world) node(id coterie.NodeID) *Core { return w.Core(id).(*Core) }

func (w *world) state(id coterie.NodeID, key string) State {
	if !w.Up(id) {
		return Invalid
	}
	return w.node(id).State(w.Clock(id).Now(), key)
}

// coherent checks that an Exclusive or Modified copy is the only one, and that Shared copies are equal.
func (w *world) coherent(*sim.World) error {
	nodes := w.Nodes()
	for _, key := range w.watched {
		var first coterie.NodeID
		for _, id := range nodes {
			switch s := w.state(id, key); {
			case s == Invalid:
			case first == "":
				first = id
			case s != Shared || w.state(first, key) != Shared:
				return fmt.Errorf("%q is %v at %s and %v at %s", key, s, id, w.state(first, key), first)
			case !bytes.Equal(w.node(id).store.entries[key].Item.value, w.node(first).store.entries[key].Item.value):
				return fmt.Errorf("%q differs at %s and %s", key, id, first)
			}
		}
	}
	return nil
}

// later runs f in the node's loop, if this incarnation still lives.
func (d *driver) later(delay time.Duration, f func(now time.Time)) {
	d.After(delay, func() {
		if d.Core(d.id) == d.core {
			d.Do(d.id, func(now time.Time, _ coterie.Core) { f(now) })
		}
	})
}

func (d *driver) renewAfter(pause time.Duration) {
	d.round++
	round := d.round
	d.later(pause, func(asked time.Time) {
		if round != d.round {
			return
		}
		d.renewAfter(lease / renewalsPerTerm)
		if d.core.timed() {
			require.NoError(d.t, d.core.SetNodes(asked, d.lists[d.id]))
		} else if !d.cutOff[d.id] {
			command := d.core.Renewal(asked)
			d.After(d.renewTime(), func() {
				response := d.master.Apply(coterie.Entry{Time: d.Now(), Command: command})
				d.later(d.renewTime(), func(now time.Time) {
					pause, err := d.core.Renewed(now, asked, response)
					require.NoError(d.t, err)
					d.renewAfter(pause)
				})
			})
		}
	})
}

func (d *driver) Event(_ time.Time, event any) {
	switch e := event.(type) {
	case RenewalDue:
		d.renewAfter(0)
	case Result:
		d.callers[e.Call](e)
		delete(d.callers, e.Call)
	case Job: // reaches the database even if the node has crashed meanwhile
		d.After(d.jobTime(), func() {
			if e.Store {
				d.database[e.Key] = string(e.Value)
			} else {
				d.loads[e.Key]++
			}
			value, err := cmp.Or(d.database[e.Key], "0"), error(nil)
			if value == "missing" {
				err = cache.ErrNotFound
			}
			d.later(d.jobTime(), func(now time.Time) { d.core.Finish(now, e.Key, []byte(value), []string{e.Key}, err) })
		})
	}
}

// start begins a call. If the node is down or crashes, done is never called.
func (w *world) start(id coterie.NodeID, op kind, key, value string, done func(Result)) {
	w.Do(id, func(now time.Time, _ coterie.Core) {
		d := w.App(id).(*driver)
		switch op {
		case kindSet:
			d.callers[d.core.Set(now, key, []byte(value), []string{key})] = done
		case kindDelete:
			d.callers[d.core.Delete(now, key)] = done
		case kindDeleteTag:
			d.callers[d.core.DeleteTag(now, key)] = done
		case kindClear:
			d.callers[d.core.Clear(now)] = done
		default:
			if r, ok := d.core.Lookup(now, key); ok {
				done(r)
			} else {
				d.callers[d.core.Get(now, key)] = done
			}
		}
	})
}

// call runs the world until a call has ended.
func (w *world) call(id coterie.NodeID, op kind, key, value string) (r Result, took time.Duration) {
	began, ended := w.Elapsed(), false
	w.start(id, op, key, value, func(result Result) { r, ended = result, true })
	require.NoError(w.t, w.RunUntil(func() bool { return ended }, 20*lease))
	return r, w.Elapsed() - began
}

func (w *world) write(id coterie.NodeID, op kind, key, value string) time.Duration {
	r, took := w.call(id, op, key, value)
	require.NoError(w.t, r.Err)
	return took
}

func (w *world) expect(key, want string, at ...coterie.NodeID) {
	for _, id := range at {
		r, _ := w.call(id, kindGet, key, "")
		require.NoError(w.t, r.Err)
		require.Equal(w.t, want, string(r.Value), "%q at %s", key, id)
	}
}

// keyAt returns a new key of a home, and has the invariant watch it.
func (w *world) keyAt(home coterie.NodeID) string {
	for i := range 1000 {
		if key := strconv.Itoa(1000*len(w.watched) + i); w.node(home).Home(key) == home {
			w.watched = append(w.watched, key)
			return key
		}
	}
	w.t.Fatalf("%s is not a home", home)
	return ""
}

func (w *world) writeMessages() (sum int) {
	for _, id := range everyone {
		sum += int(w.node(id).Metrics().WriteMessages)
	}
	return sum
}
