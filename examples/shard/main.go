// Command shard grows a sharded in-memory store from three nodes to five while clients read and write. It prints the
// plan, moves exactly the keys of the plan, and shows the load before and after. No request fails.
//
// With -ranges it keeps ordered keys in three processes. A hot range splits, and one half moves while clients write and scan.
// The mover and each owner are killed once. The store is in ranges.go; its clients and the faults are in ranges_trial.go.
package main

import (
	"flag"
	"fmt"
	"os"
	"sync"

	"github.com/coterie-go/coterie/hashring"
)

const about = "Grows a sharded store from three nodes to five while clients read and write. Exits 1 if a request fails."

// node is one shard of the store.
type node struct {
	mu   sync.Mutex
	data map[string]int
}

func (n *node) get(key string) (int, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	v, ok := n.data[key]
	return v, ok
}

func (n *node) put(key string, value int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.data[key] = value
}

// store routes keys to nodes. While it grows, before is the old placement of the keys, and after is the new one.
type store struct {
	nodes         map[string]*node
	before, after *hashring.Table[string]
	phase         sync.RWMutex // a request sees one phase
}

// put writes to the node that owns the key after the growth.
func (s *store) put(key string, value int) {
	s.phase.RLock()
	defer s.phase.RUnlock()
	s.nodes[s.after.Locate(key)].put(key, value)
}

// get asks the new owner of the key, then the old one. Then it asks the new owner again, because the key may have
// moved in between.
func (s *store) get(key string) (int, bool) {
	s.phase.RLock()
	defer s.phase.RUnlock()
	for _, table := range []*hashring.Table[string]{s.after, s.before, s.after} {
		if v, ok := s.nodes[table.Locate(key)].get(key); ok {
			return v, true
		}
	}
	return 0, false
}

// grow starts a phase in which the added nodes take over keys.
func (s *store) grow(added ...string) (hashring.Plan[string], error) {
	s.phase.Lock()
	defer s.phase.Unlock()
	names := append([]string{}, added...)
	for name := range s.nodes {
		names = append(names, name)
	}
	for _, name := range added {
		s.nodes[name] = &node{data: map[string]int{}}
	}
	after, err := hashring.New(hashring.Config[string]{}, names...)
	if err != nil {
		return hashring.Plan[string]{}, err
	}
	s.after = after
	return hashring.Diff[string](s.before, after), nil
}

// carry moves the keys of one move of the plan and returns their number. If a client has written a key meanwhile,
// the client's value is newer and stays.
func (s *store) carry(m hashring.Move[string]) (moved int) {
	partitions := map[int]bool{}
	for _, p := range m.Partitions {
		partitions[p] = true
	}
	from, to := s.nodes[m.From], s.nodes[m.To]
	from.mu.Lock()
	var leaving []string
	for key := range from.data {
		if partitions[s.after.Partition(hashring.Hash(key))] {
			leaving = append(leaving, key)
		}
	}
	from.mu.Unlock()
	for _, key := range leaving {
		value, _ := from.get(key)
		to.mu.Lock()
		if _, newer := to.data[key]; !newer {
			to.data[key] = value
		}
		to.mu.Unlock()
		from.mu.Lock()
		delete(from.data, key)
		from.mu.Unlock()
	}
	return len(leaving)
}

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	ranges := flag.Bool("ranges", false, "split and move a range of ordered keys instead, and kill each process once")
	flag.Parse()
	mode := run
	if *ranges {
		mode = func() error { return runRanges(flag.Args()) }
	}
	if err := mode(); err != nil {
		fmt.Fprintln(os.Stderr, "shard:", err)
		os.Exit(1)
	}
}

// migrate adds two nodes, prints the plan and executes it.
func migrate(s *store) (moved int, err error) {
	plan, err := s.grow("node-4", "node-5")
	if err != nil {
		return 0, err
	}
	fmt.Printf("plan: %.1f%% of the keys move (2 of 5 nodes are new: at least 40%%)\n", 100*plan.Share())
	for _, m := range plan.Moves {
		fmt.Printf("  %s to %s %5.1f%% %6d partitions\n", m.From, m.To, 100*m.Share, len(m.Partitions))
		moved += s.carry(m)
	}
	s.phase.Lock()
	defer s.phase.Unlock()
	s.before = s.after
	return moved, nil
}
