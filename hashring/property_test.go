package hashring

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

// schemeMachine changes a scheme beside a list of nodes. The model of the placement is a new scheme with these nodes.
type schemeMachine struct {
	scheme  scheme
	cfg     Config[string]
	locator locator
	nodes   []string // the oldest first
	weights map[string]float64
	habits  habittest.Callback // the habits of Config.Domains

	previous map[string]float64 // the weights at the previous check
	owners   []string           // the owners at the previous check
}

var (
	anyNode   = rapid.SampledFrom(names(10))
	anyWeight = rapid.SampledFrom([]float64{0.5, 1, 3, 0.125})
)

// tiny has tables that are quick to build.
var tiny = Config[string]{Partitions: 32, TableSize: 61, VirtualNodes: 4}

func TestPropertyScheme(t *testing.T) {
	forEach(t, func(t *testing.T, s scheme) {
		testsize.Checks(t, 40, 2000)
		rapid.Check(t, func(t *rapid.T) {
			m := &schemeMachine{scheme: s, cfg: tiny, weights: map[string]float64{}}
			m.cfg.Capacity = rapid.IntRange(0, 12).Draw(t, "capacity")
			if rapid.Bool().Draw(t, "collisions") { // awesomized/libmemcached#41, clohfink/RendezvousHash#1
				m.cfg.hashName = func(name string) uint64 { return Hash(name) % 2 }
			}
			if rapid.Bool().Draw(t, "domains") {
				buffer := make([]string, 1)
				m.cfg.Domains = func(node string) []string { // calls back in, and reuses its result
					require.LessOrEqual(t, m.locator.Len(), 10)
					m.habits.Run()
					buffer[0] = fmt.Sprint(Hash(node) % 3)
					return buffer
				}
			}
			m.locator = m.create(t)
			m.habits.Read = func() { m.read(t) }
			t.Repeat(rapid.StateMachineActions(m))
		})
	})
}

func (m *schemeMachine) create(t *rapid.T, nodes ...string) locator {
	l, err := m.scheme.make(m.cfg, nodes...)
	require.NoError(t, err)
	return l
}

// read runs within a change, and must see the previous nodes.
func (m *schemeMachine) read(t *rapid.T) {
	l := m.locator
	require.ElementsMatch(t, m.nodes, collect(l))
	require.ElementsMatch(t, m.nodes, l.LocateN("key", 20))
	require.ElementsMatch(t, m.nodes, slices.Collect(l.Order(1)))
	for _, node := range m.nodes {
		require.Equal(t, m.weights[node], l.Weight(node))
		require.Len(t, l.Domains(node), 1)
	}
	_, err := l.AppendBinary(nil)
	require.NoError(t, err)
}

func (m *schemeMachine) Add(t *rapid.T) {
	nodes := rapid.SliceOfNDistinct(anyNode, 1, 3, rapid.ID).Draw(t, "nodes")
	var err error
	if m.habits.Do(t, func() { err = m.locator.Add(nodes...) }) {
		return
	}
	if slices.ContainsFunc(nodes, func(node string) bool { return m.weights[node] > 0 }) {
		require.ErrorIs(t, err, ErrDuplicate)
		return
	}
	require.NoError(t, err)
	m.setNodes(slices.Concat(m.nodes, nodes))
}

func (m *schemeMachine) setNodes(nodes []string) {
	m.nodes = nodes
	maps.DeleteFunc(m.weights, func(node string, _ float64) bool { return !slices.Contains(nodes, node) })
	for _, node := range nodes {
		m.weights[node] = cmp.Or(m.weights[node], 1)
	}
}

func (m *schemeMachine) Remove(t *rapid.T) { m.remove(t, anyNode.Draw(t, "node")) }

func (m *schemeMachine) remove(t *rapid.T, node string) {
	err := m.locator.Remove(node)
	switch i := slices.Index(m.nodes, node); {
	case i < 0:
		require.ErrorIs(t, err, ErrUnknown)
	case m.scheme.name == "jump" && i < len(m.nodes)-1:
		require.ErrorIs(t, err, ErrNotLast)
	default:
		require.NoError(t, err)
		m.setNodes(slices.Concat(m.nodes[:i], m.nodes[i+1:]))
	}
}

func (m *schemeMachine) Set(t *rapid.T) {
	nodes := someOf(t, names(10))
	buffer := slices.Clone(nodes)
	if m.habits.Do(t, func() { require.NoError(t, m.locator.Set(buffer...)) }) {
		return
	}
	m.setNodes(nodes)
	clear(buffer)
	if m.scheme.name == "jump" { // its keys belong to positions
		m.owners = nil
	}
}

func (m *schemeMachine) SetWeight(t *rapid.T) {
	m.setWeight(t, anyNode.Draw(t, "node"), anyWeight.Draw(t, "weight"))
}

func (m *schemeMachine) setWeight(t *rapid.T, node string, weight float64) {
	err := m.locator.SetWeight(node, weight)
	switch {
	case m.weights[node] == 0:
		require.ErrorIs(t, err, ErrUnknown)
	case !m.scheme.weights && weight != 1:
		require.ErrorIs(t, err, ErrWeight)
	default:
		require.NoError(t, err)
		m.weights[node] = weight
	}
}

func (m *schemeMachine) Range(t *rapid.T) {
	habittest.Range(t, habittest.Loop[string]{
		Keys: m.nodes, All: m.locator.Nodes(), Snapshot: true,
		Remove: func(node string) { m.remove(t, node) },
		Update: func(node string) { m.setWeight(t, node, 2) },
	})
}

// Failover removes the unreachable nodes while it looks for a healthy node.
func (m *schemeMachine) Failover(t *rapid.T) {
	hash, unreachable := rapid.Uint64().Draw(t, "hash"), someOf(t, m.nodes)
	want := slices.Collect(m.locator.Order(hash))
	require.ElementsMatch(t, m.nodes, want)
	var got []string
	for node := range m.locator.Order(hash) {
		got = append(got, node)
		if slices.Contains(unreachable, node) {
			m.remove(t, node)
		}
	}
	require.Equal(t, want, got)
}

func (m *schemeMachine) Restart(t *rapid.T) {
	state, err := m.locator.AppendBinary(nil)
	require.NoError(t, err)
	m.locator = m.create(t, "stale")
	m.locator.LocateN("fills the caches", 2)
	require.NoError(t, m.locator.UnmarshalBinary(state))
	habittest.Reuse(state)
}

func (m *schemeMachine) Check(t *rapid.T) {
	l := m.locator
	require.Equal(t, len(m.nodes), l.Len())
	require.ElementsMatch(t, m.nodes, collect(l))
	require.ElementsMatch(t, m.nodes, l.LocateN("key", 20))
	for _, node := range names(10) {
		var domains []string
		if m.cfg.Domains != nil && m.weights[node] > 0 {
			domains = m.cfg.Domains(node)
		}
		require.True(t, m.weights[node] == l.Weight(node) && slices.Equal(domains, l.Domains(node)), node)
	}
	require.Equal(t, l.Locate("key"), strings.Join(l.LocateN("key", 1), ""))
	now := owners(l, 50)
	for i, from := range m.owners {
		to := now[i]
		needed := m.weights[from] < m.previous[from] || m.weights[to] > m.previous[to]
		stray := m.scheme.exact && from != to && !needed
		if stray || len(m.nodes) > 0 && m.weights[to] == 0 {
			t.Fatalf("a key went from %q to %q when %v became %v", from, to, m.previous, m.weights)
		}
	}
	m.owners, m.previous = now, maps.Clone(m.weights)
	if m.scheme.name == "anchor" { // depends on its history
		return
	}
	nodes := m.nodes
	if m.scheme.orderFree {
		nodes = slices.Sorted(slices.Values(nodes))
	}
	fresh := m.create(t, nodes...)
	for node, weight := range m.weights {
		if weight != 1 {
			require.NoError(t, fresh.SetWeight(node, weight))
		}
	}
	require.Equal(t, owners(fresh, 50), now)
	require.Equal(t, fresh.LocateN("key", 5), l.LocateN("key", 5))
	require.Equal(t, collect(fresh), collect(l))
}

// The Config also has a Weight, which an Anchor rejects. So the test does not allocate 2^30 buckets.
func TestPropertyAnchorAcceptsEachCapacityInRange(t *testing.T) {
	for _, capacity := range []int{math.MinInt, -1, 0, 1, 1<<30 - 1, 1 << 30, 1<<30 + 1, math.MaxInt} {
		_, err := NewAnchor(Config[string]{Capacity: capacity, Weight: func(string) float64 { return 1 }})
		require.ErrorIs(t, err, ErrWeight)
		require.Equal(t, capacity < 0 || capacity > 1<<30, strings.Contains(err.Error(), "Config.Capacity"), capacity)
	}
}

// boundedMachine has requests in progress while the nodes change.
type boundedMachine struct {
	bounded  *Bounded[string]
	epsilon  float64
	requests []request // the oldest first
}

type request struct {
	node    string
	release func() // nil after Acquire
	removed bool   // the node was removed since
}

// While there are nodes there is room. Adding nodes to a ring at its bounds makes buraksezer/consistent v0.10.0 panic.
func TestPropertyBounded(t *testing.T) {
	testsize.Checks(t, 100, 5000)
	rapid.Check(t, func(t *rapid.T) {
		l, err := rapid.SampledFrom(schemes).Draw(t, "scheme").make(tiny, names(2)...)
		require.NoError(t, err)
		m := &boundedMachine{epsilon: rapid.SampledFrom([]float64{0.01, 0.25, 1}).Draw(t, "epsilon")}
		m.bounded, err = NewBounded(l, m.epsilon)
		require.NoError(t, err)
		t.Repeat(rapid.StateMachineActions(m))
	})
}

// load returns the load of a node, and its limit after some more requests.
func (m *boundedMachine) load(node string, more int) (load, limit int) {
	total, weights := more, 0.0
	for _, r := range m.requests {
		if !r.removed {
			total++
		}
		if !r.removed && r.node == node {
			load++
		}
	}
	for other := range m.bounded.Nodes() {
		weights += m.bounded.Weight(other)
	}
	return load, int(math.Ceil((1 + m.epsilon) * float64(total) * m.bounded.Weight(node) / max(weights, MinWeight)))
}

func (m *boundedMachine) Acquire(t *rapid.T) {
	for _, key := range rapid.SliceOf(rapid.SampledFrom([]string{"x", "y"})).Draw(t, "keys") {
		var r request
		var err error
		if rapid.Bool().Draw(t, "Hold") {
			r.node, r.release, err = m.bounded.Hold(key)
		} else {
			r.node, err = m.bounded.Acquire(key)
		}
		if m.bounded.Len() == 0 {
			require.ErrorIs(t, err, ErrEmpty)
			return
		}
		require.NoError(t, err)
		withRoom := slices.DeleteFunc(slices.Collect(m.bounded.Order(Hash(key))), func(node string) bool {
			load, limit := m.load(node, 1)
			return load >= limit
		})
		require.Equal(t, withRoom[0], r.node)
		m.requests = append(m.requests, r)
	}
}

// Finish ends requests in any order. Done cannot tell the requests of a node apart, and ends the oldest.
func (m *boundedMachine) Finish(t *rapid.T) {
	for range rapid.IntRange(0, len(m.requests)).Draw(t, "requests") {
		i := rapid.IntRange(0, len(m.requests)-1).Draw(t, "request")
		if r := m.requests[i]; r.release != nil {
			r.release()
			r.release()
		} else {
			m.bounded.Done(r.node)
			i = slices.IndexFunc(m.requests, func(o request) bool { return o.node == r.node && o.release == nil })
		}
		m.requests = slices.Delete(m.requests, i, i+1)
	}
}

// Change ignores the errors, which TestPropertyScheme checks.
func (m *boundedMachine) Change(t *rapid.T) {
	node := rapid.SampledFrom(names(4)).Draw(t, "node")
	switch rapid.SampledFrom([]string{"Add", "Remove", "Set", "SetWeight"}).Draw(t, "method") {
	case "Add":
		_ = m.bounded.Add(node)
	case "Remove":
		_ = m.bounded.Remove(node)
	case "Set":
		_ = m.bounded.Set(append(someOf(t, names(4)), node)...)
	case "SetWeight":
		_ = m.bounded.SetWeight(node, anyWeight.Draw(t, "weight"))
	}
	for i, r := range m.requests {
		m.requests[i].removed = r.removed || m.bounded.Weight(r.node) == 0
	}
}

func (m *boundedMachine) Check(t *rapid.T) {
	for _, node := range names(4) {
		load, limit := m.load(node, 0)
		require.Equal(t, load, m.bounded.Load(node))
		require.Equal(t, limit, m.bounded.Limit(node))
	}
}

// unreliableLocator is a user's Locator whose Weight panics for one node.
type unreliableLocator struct {
	Locator[string]
	panicsAt string
}

func (l *unreliableLocator) Weight(node string) float64 {
	if node == l.panicsAt {
		panic(habittest.ErrPanic)
	}
	return l.Locator.Weight(node)
}

func TestBoundedKeepsItsLimitsAfterAPanicOfItsLocator(t *testing.T) {
	nodes, err := NewJump(Config[string]{}, "a", "b")
	require.NoError(t, err)
	l := &unreliableLocator{Locator: nodes, panicsAt: "b"}
	b, err := NewBounded(l, 0.25)
	require.NoError(t, err)
	require.True(t, habittest.Survive(func() { b.Limit("a") }))
	l.panicsAt = ""
	for range 8 {
		_, err := b.Acquire("hot")
		require.NoError(t, err)
	}
	require.Equal(t, 5, b.Limit("a"))
}
