package crdt_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
)

// Two replicas change one set, and exchange the deltas.
func Example() {
	var a, b crdt.ORSet[string]
	b.Merge(a.Add("a", "milk"))
	a.Merge(b.Add("b", "bread"))

	removal := a.Remove("milk") // b concurrently adds it again
	again := b.Add("b", "milk")
	a.Merge(again)
	b.Merge(removal)
	fmt.Println(slices.Sorted(a.All()), slices.Sorted(b.All()))
	// Output: [bread milk] [bread milk]
}

func ExampleGCounter() {
	var a, b crdt.GCounter
	a.Inc("a", 2)
	b.Inc("b", 3)
	a.Merge(b)
	a.Merge(b) // Merge is idempotent
	fmt.Println(a.Value())
	// Output: 5
}

func ExamplePNCounter() {
	var a, b crdt.PNCounter
	b.Merge(a.Add("a", 10))
	a.Merge(b.Add("b", -4))
	fmt.Println(a.Value(), b.Value())
	// Output: 6 6
}

func ExampleBoundedCounter() {
	var shop, branch crdt.BoundedCounter
	branch.Merge(shop.Inc("shop", 10))
	share, err := shop.Transfer("shop", "branch", 3)
	branch.Merge(share)
	_, rejected := branch.Dec("branch", 4)
	sale, _ := branch.Dec("branch", 3)
	shop.Merge(sale)
	fmt.Println(err, rejected)
	fmt.Println(shop.Value(), "left")
	// Output:
	// <nil> crdt: not enough rights: branch has 3 of 4
	// 7 left
}

func ExampleRWSet() {
	var a, b crdt.RWSet[string]
	b.Merge(a.Add("a", "mallory"))
	a.Merge(b.Add("b", "mallory")) // granted again
	revoked := a.Remove("a", "mallory")
	granted := b.Add("b", "mallory") // at the same time
	a.Merge(granted)
	b.Merge(revoked)
	fmt.Println(a.Contains("mallory"), b.Contains("mallory"))
	// Output: false false
}

func ExampleMVRegister() {
	var a, b crdt.MVRegister[string]
	x, y := a.Set("a", "red"), b.Set("b", "blue")
	a.Merge(y)
	b.Merge(x)
	fmt.Println(a.Values())
	b.Merge(a.Set("a", "violet")) // replaces both values
	fmt.Println(b.Values())
	// Output:
	// [red blue]
	// [violet]
}

func ExampleLWWMap() {
	var a, b crdt.LWWMap[string, string]
	b.Merge(a.Put(a.NextTime("a", time.Now()), "color", "red"))

	slow := time.Now().Add(-time.Hour) // b's clock is behind, but b has seen "red"
	a.Merge(b.Put(b.NextTime("b", slow), "color", "blue"))
	fmt.Println(a.Get("color"))

	b.Merge(a.Delete(a.NextTime("a", time.Now()), "color"))
	fmt.Println(b.Len())
	// Output:
	// blue true
	// 0
}

func ExampleLWWRegister() {
	var a, b crdt.LWWRegister[string]
	b.Merge(a.Set(a.NextTime("a", time.Now()), "draft"))
	a.Merge(b.Set(b.NextTime("b", time.Now()), "final"))
	title, at, _ := a.Get()
	fmt.Println(title, "by", at.Node)
	// Output: final by b
}

func ExampleORMap() {
	var a, b crdt.ORMap[string, crdt.ORSet[string]]
	tag := func(m *crdt.ORMap[string, crdt.ORSet[string]], by coterie.NodeID, tag string) crdt.ORMap[string, crdt.ORSet[string]] {
		return m.Update("photo", func(v *crdt.ORSet[string]) crdt.ORSet[string] { return v.Add(by, tag) })
	}
	b.Merge(tag(&a, "a", "sea"))
	removed := a.Remove("photo")
	a.Merge(tag(&b, "b", "sun"))
	b.Merge(removed)
	tags, _ := b.Get("photo")
	fmt.Println(slices.Sorted(tags.All()))
	// Output: [sun]
}

func ExampleList() {
	var a, b crdt.List[string]
	b.Merge(a.Insert("a", 0, "one"))
	x, y := a.Insert("a", 1, "two"), b.Insert("b", 1, "zwei")
	a.Merge(y)
	b.Merge(x)
	fmt.Println(a.Values(), b.Values())
	// Output: [one two zwei] [one two zwei]
}

func ExampleStability() {
	var a, b crdt.RWSet[string]
	var s crdt.Stability // at a
	s.Join("b")
	b.Merge(a.Add("a", "x"))
	removal := a.Remove("a", "x")
	s.Ack("b", b.Context().Vector())
	fmt.Println(a.Stable(s.Frontier(a.Context().Vector())))
	b.Merge(removal)
	s.Ack("b", b.Context().Vector())
	fmt.Println(a.Stable(s.Frontier(a.Context().Vector())))
	// Output:
	// 0
	// 1
}

// Each change returns a delta. Merge accepts a delta or a full state.
func Example_countersAndSet() {
	var a, b crdt.ORSet[string] // two replicas; the zero value is ready to use
	delta := a.Add("a", "milk") // "a" is the id of the replica that makes the change
	b.Merge(delta)              // at every other replica
	a.Merge(b.Add("b", "tea"))
	a.Merge(b.Remove("milk"))
	fmt.Println(a.Contains("milk"), slices.Sorted(a.All())) // false [tea]

	var hits, otherHits crdt.GCounter
	hits.Inc("a", 2)
	otherHits.Inc("b", 3)
	hits.Merge(otherHits) // Merge also accepts a full state

	var stock crdt.PNCounter
	stock.Add("a", 10)
	stock.Add("a", -4)
	fmt.Println(hits.Value(), stock.Value()) // 5 6, a uint64 and an int64
	// Output:
	// false [tea]
	// 5 6
}

// The last-writer-wins types take a timestamp. The values of an ORMap are CRDTs.
func Example_registerAndMaps() {
	hlc, err := clock.NewHLC(clock.HLCConfig{Node: "a"}) // one per replica
	if err != nil {
		panic(err)
	}
	var title crdt.LWWRegister[string]
	title.Set(hlc.Now(), "draft")
	value, at, found := title.Get() // after a Merge, pass at to hlc.Update
	fmt.Println(value, at.Node, found)

	var settings crdt.LWWMap[string, string]
	settings.Put(hlc.Now(), "color", "red")
	fmt.Println(settings.Get("color")) // red true
	settings.Delete(hlc.Now(), "color")

	var carts crdt.ORMap[string, crdt.ORSet[string]]
	carts.Update("ann", func(cart *crdt.ORSet[string]) crdt.ORSet[string] { return cart.Add("a", "milk") })
	fmt.Println(carts.Get("ann")) // ["milk"] true
	carts.Remove("ann")
	// Output:
	// draft a true
	// red true
	// ["milk"] true
}
