package hashring

import (
	"cmp"
	"iter"
	"math"
	"slices"
	"sync"
)

// domain is a failure domain. Two racks with the same name in two zones are different domains.
type domain struct {
	inner   []*domain // sorted by nearest
	direct  int       // the number of nodes whose innermost domain this is
	nearest int       // the fewest levels from this domain down to the innermost domain of a node
}

// topology is the tree of the failure domains of one version of the members. It never changes.
type topology[N comparable] struct {
	root  domain
	paths map[N][]*domain // each node's domains, outermost first
}

func newTopology[N comparable](members []member[N]) *topology[N] {
	type key struct {
		outer *domain
		name  string
	}
	t := &topology[N]{paths: make(map[N][]*domain, len(members))}
	all := map[key]*domain{}
	for _, m := range members {
		outer := &t.root
		path := make([]*domain, len(m.domains))
		for level, name := range m.domains {
			d := all[key{outer, name}]
			if d == nil {
				d = &domain{nearest: math.MaxInt}
				all[key{outer, name}] = d
				outer.inner = append(outer.inner, d)
			}
			d.nearest = min(d.nearest, len(path)-1-level)
			path[level] = d
			outer = d
		}
		outer.direct++
		t.paths[m.node] = path
	}
	t.root.sort()
	return t
}

func (d *domain) sort() {
	slices.SortFunc(d.inner, func(a, b *domain) int { return cmp.Compare(a.nearest, b.nearest) })
	for _, inner := range d.inner {
		inner.sort()
	}
}

// lazyTopology returns a function that builds the members' topology on first use. Without Config.Domains it returns nil.
func (n naming[N]) lazyTopology(members []member[N]) func() *topology[N] {
	if n.domains == nil {
		return func() *topology[N] { return nil }
	}
	return sync.OnceValue(func() *topology[N] { return newTopology(members) })
}

// usage counts the replicas of one key. A node's cost lists the replicas in each of its domains, outermost first.
// Costs are ordered by slices.Compare.
type usage struct {
	within map[*domain]int // the replicas in a domain, including its inner domains
	direct map[*domain]int // the replicas by their innermost domain
}

func (u usage) add(root *domain, path []*domain) {
	innermost := root
	for _, d := range path {
		u.within[d]++
		innermost = d
	}
	u.direct[innermost]++
}

func (u usage) cost(path []*domain) []int {
	cost := make([]int, len(path))
	for level, d := range path {
		cost[level] = u.within[d]
	}
	return cost
}

// leastCost returns the least cost, counted below d, of the nodes in d that hold no replica. It reports false if there
// is no such node. It descends only into domains with a replica, so its time does not depend on the number of nodes.
func (u usage) leastCost(d *domain) (least []int, found bool) {
	if u.direct[d] < d.direct {
		return nil, true
	}
	for _, inner := range d.inner {
		if u.within[inner] == 0 {
			return make([]int, 1+inner.nearest), true
		}
	}
	for _, inner := range d.inner {
		below, free := u.leastCost(inner)
		if !free {
			continue
		}
		cost := append([]int{u.within[inner]}, below...)
		if !found || slices.Compare(cost, least) < 0 {
			least, found = cost, true
		}
	}
	return least, found
}

// unbeatable reports whether the search ends at a node of this cost. All nodes outside the used outermost domains are
// equally good, however many levels of domains they have.
func unbeatable(cost, least []int) bool {
	return len(cost) == 0 || cost[0] == 0 || slices.Equal(cost, least)
}

// spread takes n nodes from a key's order of preference. Each is the first node whose failure domains have been used
// least so far, outermost domain first. The choice does not depend on n, so a shorter result is a prefix of a longer
// one. With a nil topology it takes the first n nodes.
func spread[N comparable](order iter.Seq[N], n int, t *topology[N]) []N {
	if n < 1 {
		return nil
	}
	if t != nil {
		return t.spread(order, n)
	}
	taken := make([]N, 0, min(n, 16))
	for node := range order {
		taken = append(taken, node)
		if len(taken) == n {
			break
		}
	}
	return taken
}

func (t *topology[N]) spread(order iter.Seq[N], n int) (taken []N) {
	next, stop := iter.Pull(order)
	defer stop()
	var passed []N // the nodes that were read from order and not taken
	used := usage{within: map[*domain]int{}, direct: map[*domain]int{}}
	for len(taken) < n {
		least, _ := used.leastCost(&t.root) // if no node is free, the order ends too
		best, bestCost := -1, []int(nil)
		for i := 0; best < 0 || !unbeatable(bestCost, least); i++ {
			if i == len(passed) {
				node, more := next()
				if !more {
					break
				}
				passed = append(passed, node)
			}
			if cost := used.cost(t.paths[passed[i]]); best < 0 || slices.Compare(cost, bestCost) < 0 {
				best, bestCost = i, cost
			}
		}
		if best < 0 {
			break
		}
		used.add(&t.root, t.paths[passed[best]])
		taken = append(taken, passed[best])
		passed = slices.Delete(passed, best, best+1)
	}
	return taken
}
