package hashring

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/wire"
)

// ErrEmpty is returned by Bounded.Acquire when there is no node.
var ErrEmpty = errors.New("hashring: no nodes")

// Bounded is consistent hashing with bounded loads over any Locator (Mirrokni, Thorup and Zadimoghaddam, 2018). A key
// goes to the first node with free capacity in its order of preference. No node holds more than ceil((1+epsilon) * its
// weight's share of the total load). With a small epsilon the loads are even; with a large epsilon fewer keys move.
//
// Change the nodes through the Bounded, so that it discards the load of removed nodes. It is safe for concurrent
// use.
type Bounded[N comparable] struct {
	Locator[N]
	epsilon float64

	mu     sync.Mutex // guards the fields below
	load   map[N]int
	old    map[N]int  // held by earlier incarnations of nodes that were removed
	leased map[N]*int // the part of load that Hold has added; each incarnation has its own counter
	total  int
	weight float64 // the total weight of all nodes; 0 if it must be summed again
}

// NewBounded returns a Bounded over nodes. It returns an error if epsilon is not a positive number.
// The methods of nodes and the functions of its Config run under the Bounded's lock, so they must not call Load or Limit.
func NewBounded[N comparable](nodes Locator[N], epsilon float64) (*Bounded[N], error) {
	if !(epsilon > 0) || math.IsInf(epsilon, 0) {
		return nil, errors.New("hashring: NewBounded: epsilon is not a positive number")
	}
	return &Bounded[N]{
		Locator: nodes, epsilon: epsilon, load: make(map[N]int), old: make(map[N]int), leased: make(map[N]*int),
	}, nil
}

// Acquire picks a node for a key and adds 1 to the node's load until Done. The error is ErrEmpty. As long as there are
// nodes, one has free capacity.
func (b *Bounded[N]) Acquire(key string) (N, error) {
	hash := xxhash.Sum64String(key)
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.acquire(hash)
}

// Hold is Acquire for nodes that may be removed and added again. Call release in place of Done; a second call does
// nothing. Load from before a removal never counts against the node's next incarnation. The error is ErrEmpty.
func (b *Bounded[N]) Hold(key string) (node N, release func(), err error) {
	hash := xxhash.Sum64String(key)
	b.mu.Lock()
	defer b.mu.Unlock()
	if node, err = b.acquire(hash); err != nil {
		return node, nil, err
	}
	count := b.leased[node]
	if count == nil {
		count = new(int)
		b.leased[node] = count
	}
	*count++
	return node, sync.OnceFunc(func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.leased[node] == count && giveBack(b.load, node) {
			*count--
			b.total--
		}
	}), nil
}

// acquire picks a node and adds 1 to its load; the caller holds mu.
func (b *Bounded[N]) acquire(hash uint64) (N, error) {
	node := b.LocateHash(hash)
	if !b.room(node) {
		var found bool
		if node, found = b.next(hash); !found {
			return node, ErrEmpty
		}
	}
	b.load[node]++
	b.total++
	return node, nil
}

// next finds the first node with free capacity; the caller holds mu.
func (b *Bounded[N]) next(hash uint64) (N, bool) {
	for node := range b.Order(hash) {
		if b.room(node) {
			return node, true
		}
	}
	var none N
	return none, false
}

// Done subtracts 1 from the load that Acquire added to a node. Call it once for each Acquire, even if the node has been
// removed since. If the node was removed and added again, Done releases requests from before the removal first. While
// those requests hang, the node's load may therefore be too high by their number. [Bounded.Hold] is exact.
func (b *Bounded[N]) Done(node N) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !giveBack(b.old, node) && giveBack(b.load, node) {
		b.total--
	}
}

// giveBack subtracts 1, or returns false if the load is 0.
func giveBack[N comparable](held map[N]int, node N) bool {
	n := held[node]
	if n <= 1 {
		delete(held, node)
	} else {
		held[node] = n - 1
	}
	return n > 0
}

// room reports whether a node has free capacity; the caller holds mu.
func (b *Bounded[N]) room(node N) bool {
	limit := b.limit(node, b.total+1)
	return limit > 0 && b.load[node] < limit
}

func (b *Bounded[N]) limit(node N, total int) int {
	own := b.Weight(node)
	if own == 0 {
		return 0
	}
	if b.weight == 0 {
		sum := 0.0 // a panic of the Locator must not leave a partial sum in b
		for n := range b.Nodes() {
			sum += b.Weight(n)
		}
		b.weight = sum
	}
	const most = math.MaxInt / 2 // a higher limit would overflow int
	return int(min(math.Ceil((1+b.epsilon)*float64(total)*own/b.weight), most))
}

// Load returns the current load of a node.
func (b *Bounded[N]) Load(node N) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.load[node]
}

// Limit returns the highest load that a node may have at the current total load.
func (b *Bounded[N]) Limit(node N) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.limit(node, b.total)
}

// Add adds nodes as the Locator does.
func (b *Bounded[N]) Add(nodes ...N) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.weight = 0
	return b.Locator.Add(nodes...)
}

// Remove removes nodes as the Locator does. Their load no longer counts.
func (b *Bounded[N]) Remove(nodes ...N) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.Locator.Remove(nodes...); err != nil {
		return err
	}
	b.weight = 0
	for _, node := range nodes {
		b.discard(node)
	}
	return nil
}

// Set replaces all nodes as the Locator's Set method does. Nodes that stay keep their load, and the load of the others
// is discarded. Every scheme of this package has that method; without it the error is [errors.ErrUnsupported].
func (b *Bounded[N]) Set(nodes ...N) error {
	scheme, ok := b.Locator.(interface{ Set(nodes ...N) error })
	if !ok {
		return fmt.Errorf("hashring: %T has no Set method: %w", b.Locator, errors.ErrUnsupported)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	removed := make(map[N]bool, b.Len())
	for node := range b.Nodes() {
		removed[node] = true
	}
	for _, node := range nodes {
		delete(removed, node)
	}
	if err := scheme.Set(nodes...); err != nil {
		return err
	}
	b.weight = 0
	for node := range removed {
		b.discard(node)
	}
	return nil
}

// discard drops the load of a removed node; the caller holds mu.
func (b *Bounded[N]) discard(node N) {
	held := b.load[node]
	b.total -= held
	if count := b.leased[node]; count != nil {
		held -= *count // no Done follows for these requests
	}
	if held > 0 {
		b.old[node] += held
	}
	delete(b.load, node)
	delete(b.leased, node)
}

// SetWeight changes a node's share and limit.
func (b *Bounded[N]) SetWeight(node N, weight float64) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.weight = 0
	return b.Locator.SetWeight(node, weight)
}

// UnmarshalJSON accepts the object that encoding/json writes, and leaves b unchanged. Rebuild b before you use it.
func (b *Bounded[N]) UnmarshalJSON(text []byte) error {
	var fields map[string]json.RawMessage
	if json.Unmarshal(text, &fields) == nil && len(fields) == 1 && fields["Locator"] != nil {
		text = fields["Locator"]
	}
	return wire.SkipJSON(b, text)
}
