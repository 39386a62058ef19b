package hashring

import (
	"fmt"
	"iter"
	"math/bits"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/valid"
)

// Anchor is AnchorHash (Mendelson et al., 2020). It balances keys as evenly as the hash function allows, and any node
// may be removed. A change costs a few writes for any number of nodes. Beyond its initial capacity it grows like
// MementoHash (Coluzzi et al., 2023), by jump consistent hashing over the added buckets. A node that joins takes keys
// from the others and moves no key between them. When a node leaves, only its own keys move.
//
// The owner depends on the history of additions and removals. Processes agree only if they make the same changes in the
// same order, or copy the state by AppendBinary. Every node has weight 1. With 100 or more string nodes it takes about
// 100 bytes per node, plus the names. A long iteration of Order, as for a large LocateN, caches about 75 more bytes per
// node until the next change. So does LocateN with Config.Domains.
//
// It is safe for concurrent use. Locate and LocateHash take no lock: they retry if a writer interfered. The other
// methods wait for writers. An assigned copy is the same Anchor.
type Anchor[N comparable] struct {
	naming naming[N]
	*buckets[N]
}

// buckets is the part of an Anchor that changes in place.
type buckets[N comparable] struct {
	version atomic.Uint64 // odd while a writer is at work
	tables  atomic.Pointer[anchorTables[N]]

	writing sync.Mutex // serializes writers; taken before mu

	// mu guards the fields below; writing is enough to read where. Config.Domains runs without mu, so it may read the Anchor.
	mu      sync.Mutex
	where   map[string]uint32
	removed []uint32 // buckets without a node, the last removed at the end
	l, w    []uint32 // the paper's L and W: each bucket's position among the working buckets, and those buckets
	domains map[string][]string
	sorted  *memberList[N] // the result of byName, kept by current; nil after a change
}

// anchorTables is the part that readers use. All arrays have the same length. For each bucket, a holds A of the paper:
// 0 for a working bucket, otherwise the number of buckets that still worked after its removal.
type anchorTables[N comparable] struct {
	first   uint32 // buckets that the first hash chooses from
	size    atomic.Uint32
	working atomic.Uint32
	a, k    []atomic.Uint32
	nodes   []atomic.Pointer[N]
}

// NewAnchor returns an Anchor with the nodes in the given order. The error names the invalid Config field, or is
// ErrDuplicate.
func NewAnchor[N comparable](cfg Config[N], nodes ...N) (*Anchor[N], error) {
	n, err := cfg.unweightedNaming()
	v := valid.New("hashring: Config.", err)
	v.Refuse(cfg.Capacity < 0 || cfg.Capacity > 1<<30, "Capacity %d is not between 0 and 2^30", cfg.Capacity)
	if err := v.Err(); err != nil {
		return nil, err
	}
	a := &Anchor[N]{naming: n, buckets: new(buckets[N])}
	capacity := max(cfg.Capacity, len(nodes), 1)
	a.reset(capacity, capacity)
	return a, a.Add(nodes...)
}

// reset marks all buckets as removed, with the lowest bucket removed last.
func (a *Anchor[N]) reset(capacity, first int) {
	t := newAnchorTables[N](capacity)
	t.first = uint32(first)
	t.size.Store(uint32(capacity))
	a.l, a.w = make([]uint32, capacity), make([]uint32, capacity)
	a.removed = make([]uint32, 0, capacity)
	a.where, a.domains, a.sorted = make(map[string]uint32), make(map[string][]string), nil
	for b := range uint32(capacity) {
		t.k[b].Store(b)
		a.l[b], a.w[b] = b, b
		t.a[b].Store(b)
	}
	for b := capacity - 1; b >= 0; b-- {
		a.removed = append(a.removed, uint32(b))
	}
	a.tables.Store(t)
}

func newAnchorTables[N comparable](length int) *anchorTables[N] {
	return &anchorTables[N]{
		a: make([]atomic.Uint32, length), k: make([]atomic.Uint32, length), nodes: make([]atomic.Pointer[N], length),
	}
}

// Locate returns the node that owns a key.
func (a *Anchor[N]) Locate(key string) N { return a.LocateHash(xxhash.Sum64String(key)) }

// LocateHash returns the node that owns a hash.
func (a *Anchor[N]) LocateHash(hash uint64) (owner N) {
	for {
		version := a.version.Load()
		if version&1 == 0 {
			t := a.tables.Load()
			var node *N
			if t.working.Load() > 0 {
				node = t.nodes[a.bucket(t, hash, version)].Load()
			}
			if a.version.Load() == version {
				if node != nil {
					owner = *node
				}
				return owner
			}
		}
		runtime.Gosched()
	}
}

// bucket is GETBUCKET of the paper. It returns an arbitrary bucket if a writer has changed the version meanwhile.
func (a *Anchor[N]) bucket(t *anchorTables[N], hash, version uint64) uint32 {
	first, _ := bits.Mul64(hash, uint64(t.first))
	b := uint32(first)
	if size := t.size.Load(); size > t.first {
		b = uint32(jump(hash, int(b), int(t.first), int(size)))
	}
	for steps := 1; ; steps++ {
		limit := t.a[b].Load()
		if limit == 0 {
			return b
		}
		hash = mix(hash ^ uint64(b))
		next, _ := bits.Mul64(hash, uint64(limit))
		h := uint32(next)
		for t.a[h].Load() >= limit {
			h = t.k[h].Load()
			if steps++; steps&63 == 0 && a.version.Load() != version {
				return 0
			}
		}
		b = h
	}
}

// Add adds all nodes or none. They get the buckets that were freed last, then new ones. The error is ErrDuplicate.
func (a *Anchor[N]) Add(nodes ...N) error {
	a.writing.Lock()
	defer a.writing.Unlock()
	members := make([]member[N], len(nodes))
	names := make(map[string]bool, len(nodes))
	for i, node := range nodes {
		m := a.naming.member(node, 1)
		if _, there := a.where[m.name]; there || names[m.name] {
			return fmt.Errorf("add %q: %w", m.name, ErrDuplicate)
		}
		names[m.name] = true
		members[i] = m
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.version.Add(1)
	defer a.version.Add(1)
	for i := range members {
		a.add(&members[i])
	}
	return nil
}

// add assigns a bucket to a node.
func (a *Anchor[N]) add(m *member[N]) {
	if len(a.removed) == 0 {
		a.grow()
	}
	node := m.node // not to hold on to all of m
	a.where[m.name], a.sorted = a.addBucket(&node), nil
	if len(m.domains) > 0 {
		a.domains[m.name] = m.domains
	}
}

// addBucket is ADDBUCKET of the paper.
func (a *Anchor[N]) addBucket(node *N) uint32 {
	t := a.tables.Load()
	last := len(a.removed) - 1
	b := a.removed[last]
	a.removed = a.removed[:last]
	n := t.working.Load()
	t.a[b].Store(0)
	a.l[a.w[n]] = n
	a.w[a.l[b]] = b
	t.k[b].Store(b)
	t.nodes[b].Store(node)
	t.working.Store(n + 1)
	return b
}

// grow adds one bucket, which counts as just removed. All others work.
func (a *Anchor[N]) grow() {
	t := a.tables.Load()
	size := t.size.Load()
	if int(size) == len(t.a) {
		grown := newAnchorTables[N](2 * len(t.a))
		grown.first = t.first
		grown.working.Store(t.working.Load())
		for b := range size {
			grown.a[b].Store(t.a[b].Load())
			grown.k[b].Store(t.k[b].Load())
			grown.nodes[b].Store(t.nodes[b].Load())
		}
		a.tables.Store(grown)
		t = grown
	}
	t.k[size].Store(size)
	t.a[size].Store(size)
	a.l, a.w = append(a.l, size), append(a.w, size)
	a.removed = append(a.removed, size)
	t.size.Store(size + 1)
}

// Remove removes all given nodes or none. The error is ErrUnknown.
func (a *Anchor[N]) Remove(nodes ...N) error {
	a.writing.Lock()
	defer a.writing.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	t := a.tables.Load()
	names := make([]string, len(nodes))
	twice := make(map[string]bool, len(nodes))
	for i, node := range nodes {
		names[i] = a.naming.name(node)
		b, ok := a.where[names[i]]
		if !ok || *t.nodes[b].Load() != node || twice[names[i]] {
			return fmt.Errorf("remove %q: %w", names[i], ErrUnknown)
		}
		twice[names[i]] = true
	}
	a.version.Add(1)
	defer a.version.Add(1)
	for _, name := range names {
		a.remove(name)
	}
	return nil
}

func (a *Anchor[N]) remove(name string) {
	a.removeBucket(a.where[name])
	delete(a.where, name)
	delete(a.domains, name)
	a.sorted = nil
}

// removeBucket is REMOVEBUCKET of the paper.
func (a *Anchor[N]) removeBucket(b uint32) {
	t := a.tables.Load()
	a.removed = append(a.removed, b)
	n := t.working.Load() - 1
	t.working.Store(n)
	t.a[b].Store(n)
	a.w[a.l[b]] = a.w[n]
	a.l[a.w[n]] = a.l[b]
	t.k[b].Store(a.w[n])
	t.nodes[b].Store(nil)
}

// Set replaces all nodes in one atomic change. No key moves between the nodes that stay. The order of the list does not
// matter, but the history does: Anchors agree only if they have seen the same sequence of lists. So do not let each
// process follow its own view of the members. The error is ErrDuplicate.
func (a *Anchor[N]) Set(nodes ...N) error {
	a.writing.Lock()
	defer a.writing.Unlock()
	old := a.members()
	members, err := a.naming.replace(old, nodes)
	if err != nil {
		return err
	}
	sortMembers(members)
	if sameNodes(members, old) {
		return nil
	}
	listed := make(map[string]bool, len(members))
	for i := range members {
		listed[members[i].name] = true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.version.Add(1)
	defer a.version.Add(1)
	for i := range old {
		if !listed[old[i].name] {
			a.remove(old[i].name)
		}
	}
	for i := range members {
		m := &members[i]
		switch b, known := a.where[m.name]; {
		case !known:
			a.add(m)
		case *a.tables.Load().nodes[b].Load() != m.node:
			a.remove(m.name)
			a.add(m) // it gets the bucket that was just freed
		}
	}
	return nil
}

// SetWeight returns ErrWeight for any weight except 1, and ErrUnknown for an unknown node.
func (a *Anchor[N]) SetWeight(node N, weight float64) error {
	return onlyOne(a.naming.name(node), a.Weight(node) != 0, weight)
}

// Weight returns 1, or 0 for an unknown node.
func (a *Anchor[N]) Weight(node N) float64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, ok := a.where[a.naming.name(node)]; !ok {
		return 0
	}
	return 1
}

// Domains returns a node's failure domains, outermost first.
func (a *Anchor[N]) Domains(node N) []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.domains[a.naming.name(node)]
}

// LocateN returns n nodes for a key, spread over the failure domains.
func (a *Anchor[N]) LocateN(key string, n int) []N {
	hash := xxhash.Sum64String(key)
	a.mu.Lock()
	near := a.near(hash)
	if a.naming.domains == nil && n <= len(near) { // the usual call needs no list of all members
		a.mu.Unlock()
		return spread(slices.Values(near), n, nil)
	}
	v := a.current()
	a.mu.Unlock()
	return spread(nearThenRanked(near, hash, func() []member[N] { return v.members }), n, v.topology())
}

// Order yields the owner of a hash, then the owners of a few rehashes of it, and finally the rest in rendezvous order.
func (a *Anchor[N]) Order(hash uint64) iter.Seq[N] {
	a.mu.Lock()
	defer a.mu.Unlock()
	return nearThenRanked(a.near(hash), hash, a.members)
}

// members returns the current members; mu is not held.
func (a *Anchor[N]) members() []member[N] {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.current().members
}

// near returns the distinct owners of a hash and of a few rehashes of it; mu is held.
func (a *Anchor[N]) near(hash uint64) (near []N) {
	t := a.tables.Load()
	for h, i := hash, 0; i < min(2*len(a.where), probes); h, i = mix(h), i+1 {
		if node := *t.nodes[a.bucket(t, h, a.version.Load())].Load(); !slices.Contains(near, node) {
			near = append(near, node)
		}
	}
	return near
}

// current returns the current members; mu is held.
func (a *Anchor[N]) current() *memberList[N] {
	if a.sorted == nil {
		a.sorted = a.naming.list(a.byName())
	}
	return a.sorted
}

// byName returns the members by name; mu is held.
func (a *Anchor[N]) byName() []member[N] {
	t := a.tables.Load()
	members := make([]member[N], 0, len(a.where))
	for name, b := range a.where {
		members = append(members, member[N]{node: *t.nodes[b].Load(), name: name, hash: a.naming.hash(name), weight: 1, domains: a.domains[name]})
	}
	sortMembers(members)
	return members
}

// Nodes yields the nodes, in an order that depends on their names alone.
func (a *Anchor[N]) Nodes() iter.Seq[N] {
	a.mu.Lock()
	defer a.mu.Unlock()
	return nodesOf(a.byName())
}

// Len returns the number of nodes.
func (a *Anchor[N]) Len() int {
	for { // takes no lock, because Config.Name may run under it and call Len
		version := a.version.Load()
		n := a.tables.Load().working.Load()
		if version&1 == 0 && a.version.Load() == version {
			return int(n)
		}
		runtime.Gosched()
	}
}
