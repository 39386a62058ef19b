package quorum_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/quorum"
)

func Example() {
	a, b, c, d := quorum.Node("a"), quorum.Node("b"), quorum.Node("c"), quorum.Node("d")
	rw, err := quorum.FromReads(quorum.Or(quorum.And(a, b), quorum.And(c, d)))
	if err != nil {
		panic(err)
	}
	fmt.Println(rw)
	fmt.Println("resilience", rw.Resilience())
	fmt.Println(rw.IsRead(rw.Set("a", "b")), rw.IsWrite(rw.Set("a", "b")), rw.IsWrite(rw.Set("a", "d")))
	// Output:
	// reads (a & b) | (c & d), writes (a | b) & (c | d)
	// resilience 1
	// true false true
}

// Joint consensus: both the old and the new configuration must agree.
func ExampleAnd() {
	joint := quorum.And(quorum.Majority("a", "b", "c"), quorum.Majority("c", "d", "e"))
	vote := quorum.NewTally(joint, 4)
	for _, id := range []coterie.NodeID{"a", "b", "c", "d"} {
		fmt.Println(id, vote.Add(id, true))
	}
	// Output:
	// a pending
	// b pending
	// c pending
	// d won
}

func ExampleSystem_Availability() {
	for _, n := range []coterie.NodeID{"3", "5"} {
		nodes := []coterie.NodeID{"a", "b", "c", "d", "e"}[:n[0]-'0']
		fmt.Printf("%d nodes: %.6f\n", len(nodes), quorum.Majority(nodes...).Availability(0.01))
	}
	// Output:
	// 3 nodes: 0.999702
	// 5 nodes: 0.999990
}

// The example of Whittaker et al. 2021: two nodes are near and slow, two are far and fast.
func ExampleSearch() {
	model := quorum.Model{
		ReadFraction: 1,
		Nodes: map[coterie.NodeID]quorum.Profile{
			"a": {Reads: 200, Writes: 100, Latency: 4 * time.Second},
			"b": {Reads: 200, Writes: 100, Latency: 4 * time.Second},
			"c": {Reads: 100, Writes: 50, Latency: time.Second},
			"d": {Reads: 100, Writes: 50, Latency: time.Second},
		},
		Optimize:   quorum.Latency,
		MaxLoad:    1.0 / 150,
		MaxNetwork: 2,
	}
	found, err := quorum.Search(context.Background(), quorum.SearchConfig{Nodes: []coterie.NodeID{"a", "b", "c", "d"}, Model: model})
	if err != nil {
		panic(err)
	}
	fmt.Println(found.System.Read(), found.Report.Latency)
	// Output: a | b | c | d 1s
}

func ExampleCall() {
	versions := map[coterie.NodeID]int{"a": 3, "b": 4, "c": 4}
	get := func(_ context.Context, id coterie.NodeID) (int, error) { return versions[id], nil }

	nodes := quorum.Majority("a", "b", "c")
	newest, err := quorum.Newest(quorum.Call(context.Background(), nodes, nil, get), cmp.Compare)
	fmt.Println(newest, err)

	down := func(context.Context, coterie.NodeID) (int, error) { return 0, errors.New("connection refused") }
	_, err = quorum.Call(context.Background(), nodes, []coterie.NodeID{"a", "b"}, down).Wait()
	fmt.Println(errors.Is(err, coterie.ErrNoQuorum))
	// Output:
	// 4 <nil>
	// true
}

func ExampleResponses_All() {
	square := func(_ context.Context, id coterie.NodeID) (int, error) { return len(id) * len(id), nil }
	var got []string
	for id, res := range quorum.Call(context.Background(), quorum.Threshold(2, "ab", "abc"), nil, square).All() {
		got = append(got, fmt.Sprint(id, " ", res.Value))
	}
	slices.Sort(got) // they come in any order
	fmt.Println(got)
	// Output: [ab 4 abc 9]
}

func ExampleParse() {
	q, err := quorum.Parse("2 of (a, b, c) & d")
	if err != nil {
		panic(err)
	}
	fmt.Println(q, q.IsQuorum(q.Set("a", "c", "d")))
	// Output: d & 2 of (a, b, c) true
}

func ExampleReadWrite_Analyse() {
	grid, err := quorum.Grid([]coterie.NodeID{"a", "b", "c"}, []coterie.NodeID{"d", "e", "f"})
	if err != nil {
		panic(err)
	}
	best, report, err := grid.Analyse(quorum.Model{ReadFraction: 0.25})
	if err != nil {
		panic(err)
	}
	for _, c := range best.Reads() {
		fmt.Printf("read %v: %.2f\n", grid.IDs(c.Set), c.Probability)
	}
	fmt.Printf("load %.3f, capacity %.3f, %.2f nodes a request\n", report.Load, report.Capacity, report.Network)
	// Output:
	// read [a b c]: 0.50
	// read [d e f]: 0.50
	// load 0.375, capacity 2.667, 2.25 nodes a request
}

func ExampleGrid() {
	grid, err := quorum.Grid([]coterie.NodeID{"a", "b", "c"}, []coterie.NodeID{"d", "e", "f"})
	if err != nil {
		panic(err)
	}
	fmt.Println(grid)
	fmt.Println(grid.IsRead(grid.Set("a", "b", "c")), grid.IsWrite(grid.Set("a", "b")))
	fmt.Println("resilience", grid.Read().Resilience(), grid.Write().Resilience())
	// Output:
	// reads (a & b & c) | (d & e & f), writes (a | b | c) & (d | e | f)
	// true false
	// resilience 1 2
}

func ExampleNRW() {
	_, err := quorum.NRW([]coterie.NodeID{"a", "b", "c"}, 1, 2)
	fmt.Println(err)
	// Output: quorum: read quorum {a} and write quorum {b c} have no node in common
}

func ExampleTally() {
	tally := quorum.NewTally(quorum.Majority("a", "b", "c"), 7)
	fmt.Println(tally.Add("a", true))
	fmt.Println(tally.Add("a", true)) // a duplicate
	fmt.Println(tally.Add("c", true))
	// Output:
	// pending
	// pending
	// won
}

func ExampleSystem_Committed() {
	voters := quorum.Majority("a", "b", "c")
	acked := map[coterie.NodeID]uint64{"a": 7, "b": 5, "c": 4}
	fmt.Println(voters.Committed(func(id coterie.NodeID) uint64 { return acked[id] }))
	// Output: 5
}

// A quorum write, then a quorum read with read repair. A map stands in for three servers.
func ExampleReadRepair() {
	ctx := context.Background()
	var mu sync.Mutex // get and put run concurrently; in a real program they are RPCs
	versions := map[coterie.NodeID]int{}
	get := func(_ context.Context, id coterie.NodeID) (int, error) {
		mu.Lock()
		defer mu.Unlock()
		return versions[id], nil
	}
	put := func(_ context.Context, id coterie.NodeID, version int) error {
		mu.Lock()
		defer mu.Unlock()
		versions[id] = max(versions[id], version) // never replace a newer value
		return nil
	}

	rw, err := quorum.NRW([]coterie.NodeID{"a", "b", "c"}, 2, 2) // R = 2, W = 2; an error unless R + W > N
	if err != nil {
		panic(err)
	}
	write := func(ctx context.Context, id coterie.NodeID) (bool, error) { return true, put(ctx, id, 7) }
	acks, err := quorum.Call(ctx, rw.Write(), nil, write).Wait() // nil asks all nodes; acks maps node to result
	if err != nil {
		panic(err)
	}
	newest, err := quorum.ReadRepair(ctx, quorum.Call(ctx, rw.Read(), nil, get), rw.Write(), cmp.Compare[int], put)
	if err != nil {
		panic(err)
	}
	fmt.Println(len(acks), newest) // 2 7
	// Output: 2 7
}

// Systems nest.
func ExampleMajority() {
	majority := quorum.Majority("a", "b", "c")                    // any two of three
	fmt.Println(majority.IsQuorum(majority.Set("a", "c")))        // true
	joint := quorum.And(majority, quorum.Majority("c", "d", "e")) // two of each: Raft's joint consensus
	fmt.Println(joint.IsQuorum(joint.Set("a", "c")))              // false
	// Output:
	// true
	// false
}

// Of concurrent writes, none is the newest. Merge the responses to keep all siblings.
func ExampleCall_siblings() {
	replicas := map[coterie.NodeID]*clock.DVVSet[string]{"a": {}, "b": {}}
	replicas["a"].Write("a", clock.Vector{}, "milk")
	replicas["b"].Write("b", clock.Vector{}, "tea")
	get := func(_ context.Context, id coterie.NodeID) (clock.DVVSet[string], error) {
		return replicas[id].Clone(), nil
	}

	responses, err := quorum.Call(context.Background(), quorum.Majority("a", "b"), nil, get).Wait()
	var merged clock.DVVSet[string]
	for _, response := range responses {
		merged.Merge(response)
	}
	fmt.Println(merged.Values(), err) // for a read repair, let a write quorum merge this set
	// Output: [milk tea] <nil>
}
