package catalog

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv/internal/storetest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/membership/registry"
)

// model runs some processes beside the obvious definition of a registry: a list of registrations in their order. Of the
// registrations of an id that reach the store, the last one stays, unless the store knows a later removal.
type model struct {
	stores    []*storetest.Store // the current store is the last
	processes [4]process         // the last process only reads
	list      []*modelled
}

type modelled struct {
	real    *registry.Registration
	process int
	id      string
	addr    string
	weight  float64
	removed bool // the current store knows a later removal of the id
	ended   error
}

func (m *model) store() *storetest.Store { return m.stores[len(m.stores)-1] }

func (m *model) active(r *modelled) bool { return r.ended == nil && !m.processes[r.process].Cut.Load() }

func (m *model) drawID(t *rapid.T) string { return rapid.SampledFrom([]string{"x", "y"}).Draw(t, "id") }

func (m *model) drawProcess(t *rapid.T, cut bool) int {
	var fitting []int
	for i, p := range m.processes[:len(m.processes)-1] {
		if p.Cut.Load() == cut {
			fitting = append(fitting, i)
		}
	}
	if len(fitting) == 0 {
		t.Skip("no process fits, so rapid draws another action")
	}
	return rapid.SampledFrom(fitting).Draw(t, "process")
}

func (m *model) drawActive(t *rapid.T) *modelled {
	active := slices.DeleteFunc(slices.Clone(m.list), func(r *modelled) bool { return !m.active(r) })
	if len(active) == 0 {
		t.Skip("no registration is active, so rapid draws another action")
	}
	return active[rapid.IntRange(0, len(active)-1).Draw(t, "registration")]
}

// expire lets the leases of the cut processes end, and the other processes react. It then compares all with the list.
func (m *model) expire(t *rapid.T) {
	settle()
	holders := map[string]*modelled{}
	for _, r := range slices.Backward(m.list) {
		switch {
		case !m.active(r):
		case r.removed || holders[r.id] != nil:
			r.ended = registry.ErrRemoved
		default:
			holders[r.id] = r
		}
		require.ErrorIs(t, r.real.Err(), r.ended, r.addr)
	}
	var want []string
	for _, r := range holders {
		want = append(want, fmt.Sprint(r.addr, "*", r.weight))
	}
	for i, p := range m.processes {
		found, err := p.Find(context.Background(), registry.Query{Service: "s"})
		if p.Cut.Load() {
			require.Error(t, err, "process %d", i)
			continue
		}
		require.NoError(t, err, "process %d", i)
		var got []string
		for _, in := range found {
			got = append(got, fmt.Sprint(in.Addr, "*", in.Weight))
		}
		require.ElementsMatch(t, want, got, "process %d", i)
	}
}

func (m *model) register(t *rapid.T) { m.add(t, m.drawProcess(t, false), m.drawID(t)) }

// takeOver cuts a holder off and registers its id elsewhere. Single steps would rarely meet in this order.
func (m *model) takeOver(t *rapid.T) {
	old, next := m.drawActive(t), m.drawProcess(t, false)
	m.processes[old.process].Cut.Store(old.process != next)
	m.add(t, next, old.id)
}

func (m *model) add(t *rapid.T, process int, id string) {
	r := &modelled{process: process, id: id, addr: fmt.Sprint("host:", len(m.list)+1), weight: 1}
	var err error
	r.real, err = m.processes[r.process].Register(context.Background(), registry.Instance{Service: "s", ID: r.id, Addr: r.addr, Weight: 1})
	require.NoError(t, err)
	m.list = append(m.list, r)
	m.expire(t)
}

func (m *model) update(t *rapid.T) {
	r := m.drawActive(t)
	r.weight++
	require.NoError(t, r.real.Update(context.Background(), r.weight, nil))
	m.expire(t)
}

func (m *model) leave(t *rapid.T) {
	r := m.drawActive(t)
	require.NoError(t, r.real.Close(context.Background()))
	r.ended = coterie.ErrClosed
	m.expire(t)
}

func (m *model) remove(t *rapid.T) {
	p, id := m.processes[m.drawProcess(t, false)], m.drawID(t)
	if err := Remove(context.Background(), p.Catalog, "s", id); err != nil {
		require.ErrorIs(t, err, registry.ErrNotFound)
		require.False(t, slices.ContainsFunc(m.list, func(r *modelled) bool { return r.id == id && m.active(r) }))
	}
	for _, r := range m.list {
		r.removed = r.removed || r.id == id
	}
	m.expire(t)
}

// cut leaves the records of the process in the store, so that the next step meets them.
func (m *model) cut(t *rapid.T) { m.processes[m.drawProcess(t, false)].Cut.Store(true) }

func (m *model) heal(t *rapid.T) {
	p := m.processes[m.drawProcess(t, true)]
	m.expire(t)
	p.Cut.Store(false)
	m.expire(t)
}

// replace starts a store that is empty or restored. Other writes may bring it past the revision of the old store.
func (m *model) replace(t *rapid.T) {
	if rapid.IntRange(0, 3).Draw(t, "kind of store") == 3 {
		m.stores = append(m.stores, m.store().Backup()())
	} else {
		m.stores = append(m.stores, storetest.Start())
		for _, r := range m.list {
			r.removed = false
		}
	}
	for range rapid.SampledFrom([]int{40, 5, 0}).Draw(t, "other writes") {
		_, err := m.store().Client.Put(context.Background(), "other", nil)
		require.NoError(t, err)
	}
	for _, p := range m.processes {
		p.Target.Store(m.store())
	}
	m.expire(t)
}

func (m *model) close() {
	for _, p := range m.processes {
		p.Cut.Store(false)
		p.Close(context.Background())
	}
	for _, s := range m.stores {
		s.Close()
	}
}

func TestCatalogAgreesWithAListOfRegistrations(t *testing.T) {
	testsize.Checks(t, 5, 3000)
	rapid.Check(t, func(t *rapid.T) {
		rapid.SyncTest(t, func(t *rapid.T) {
			m := &model{stores: []*storetest.Store{storetest.Start()}}
			for i := range m.processes {
				client, faults := m.store().Connect()
				c, err := New(Config{Client: client})
				require.NoError(t, err)
				m.processes[i] = process{Catalog: c, Faults: faults}
			}
			defer m.close()
			m.register(t)
			t.Repeat(map[string]func(*rapid.T){
				"register": m.register, "update": m.update, "leave": m.leave, "remove": m.remove,
				"cut": m.cut, "heal": m.heal, "expire": m.expire, "take over": m.takeOver, "replace": m.replace,
			})
		})
	})
}
