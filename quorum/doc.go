// Package quorum defines quorum systems, calls a quorum of nodes, counts votes, and computes the cost of a system.
//
// Use it whenever a protocol waits for some of its nodes. A quorum of responses is not consensus: for agreement, use
// [github.com/coterie-go/coterie/consensus/raft] or another consensus package.
//
// This code writes to two of three replicas, then reads from two and repairs stale replicas. NodeID is a string type
// from package [github.com/coterie-go/coterie]. Error checks are omitted.
//
//	var mu sync.Mutex // get and put run concurrently; in a real program they are RPCs
//	versions := map[coterie.NodeID]int{}
//	get := func(_ context.Context, id coterie.NodeID) (int, error) {
//		mu.Lock()
//		defer mu.Unlock()
//		return versions[id], nil
//	}
//	put := func(_ context.Context, id coterie.NodeID, version int) error {
//		mu.Lock()
//		defer mu.Unlock()
//		versions[id] = max(versions[id], version) // never replace a newer value
//		return nil
//	}
//
//	rw, err := quorum.NRW([]coterie.NodeID{"a", "b", "c"}, 2, 2) // R = 2, W = 2; an error unless R + W > N
//	write := func(ctx context.Context, id coterie.NodeID) (bool, error) { return true, put(ctx, id, 7) }
//	acks, err := quorum.Call(ctx, rw.Write(), nil, write).Wait() // nil asks all nodes; acks maps node to result
//	newest, err := quorum.ReadRepair(ctx, quorum.Call(ctx, rw.Read(), nil, get), rw.Write(), cmp.Compare[int], put)
//	fmt.Println(len(acks), newest) // 2 7
//
// Values may have any type T, with a func(a, b T) int that orders them totally. [Call] sends nothing until its responses are
// read, as by Wait. Once a quorum has responded, it cancels the other requests and waits for them, so they must honor
// their context. If too many nodes fail, the error wraps [coterie.ErrNoQuorum]. [ReadRepair] repairs only until a write
// quorum has the value.
//
// The results of rw.Read and rw.Write have the type [System]. You can also build and nest systems directly:
//
//	majority := quorum.Majority("a", "b", "c")                    // any two of three
//	fmt.Println(majority.IsQuorum(majority.Set("a", "c")))        // true
//	joint := quorum.And(majority, quorum.Majority("c", "d", "e")) // two of each: Raft's joint consensus
//	fmt.Println(joint.IsQuorum(joint.Set("a", "c")))              // false
//
// # Tasks
//
//   - Build a system: [Majority], [Threshold], [Weighted], [And], [Or] and [Choose]. [Parse] reads text such as "2 of
//     (a, b, c) & d".
//   - Use different quorums for reads and writes: [NRW], [Grid] or [NewReadWrite]. [FromReads] derives the best write
//     quorums.
//   - Read without repair: [Newest](responses, compare) or [MajorityValue](responses). Both take the result of Call,
//     and return a value and an error.
//   - Read values that merge, such as siblings or CRDTs: [Responses.Wait], and then merge the results yourself.
//   - Let the slower nodes of a write finish: [CallWith] and [Stragglers].
//   - Count the votes of a ballot: [Tally].
//   - Compute Raft's commit index: [System.Committed].
//   - Find the best system for a workload: [ReadWrite.Analyse] and [Search].
//   - Compute availability and capacity: [github.com/coterie-go/coterie/quorum/plan].
//   - Run registers over any of these systems: [github.com/coterie-go/coterie/quorum/abd].
//
// # Guarantees
//
// Every read quorum of a [ReadWrite] intersects every write quorum. The constructor returns an error if it cannot prove this.
// Sets, systems and strategies are immutable and are safe for concurrent use. A [System] built from invalid arguments has no
// quorum, and [System.Err] returns the reason. A Tally counts each node once, even if messages are duplicated. It reports the
// outcome as early as possible.
//
// A System has at most [MaxNodes] nodes.
//
// # Systems
//
// The table compares systems of 9 nodes, unless it states another number. If reads and writes differ, it shows "read /
// write". The load is the share of all requests that the busiest node serves under the best strategy. The resilience is
// the number of nodes that may fail.
//
//	system                 built by                         quorum   load           resilience
//	majority               Majority                         5        0.556          4
//	weighted               Weighted                         depends on the weights
//	grid 3x3               Grid                             3 / 3    0.333 / 0.333  2 / 2
//	hierarchical 3x3       Hierarchical                     4        0.444          3
//	tree of 15             Tree                             4        0.400          3
//	N, R=3, W=7            NRW                              3 / 7    0.333 / 0.778  6 / 2
//	flexible, phase 2 of 3 FlexiblePaxos                    7 / 3    0.778 / 0.333  2 / 6
//	fast, of 5             FastPaxos (classic / fast)       3 / 4    0.600 / 0.800  2 / 1
//	Byzantine, of 10       Byzantine (f = 3)                7        0.700          3
//	masking                Masking (f = 2)                  7        0.778          2
//
// The grid has less load than a majority and needs fewer messages, but its resilience is lower. For unequal nodes, use
// [Search].
//
// # Papers
//
//   - Garcia-Molina and Barbara 1985 (coteries)
//   - Naor and Wool 1998 (load, capacity, availability)
//   - Malkhi and Reiter 1998 (Byzantine quorums)
//   - Howard, Malkhi and Spiegelman 2016 (flexible quorums)
//   - Whittaker, Charapko, Hellerstein, Howard and Stoica 2021, Read-Write Quorum Systems Made Practical (the analysis)
package quorum
