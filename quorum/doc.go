// Package quorum defines which sets of nodes may decide, counts their votes, computes the cost of a quorum system, and
// asks a quorum of nodes.
//
// Use it whenever a protocol waits for some of its nodes. It is not consensus: a quorum of answers is not yet agreement. For
// agreement use [github.com/coterie-go/coterie/consensus/raft] or another consensus package.
//
// Begin with [Majority]. Systems nest, and reads may have other quorums than writes:
//
//	maj := quorum.Majority("a", "b", "c")                    // any two of three
//	fmt.Println(maj.IsQuorum(maj.Set("a", "c")))             // true
//	joint := quorum.And(maj, quorum.Majority("c", "d", "e")) // two of each: Raft's joint consensus
//	zones := quorum.Choose(2, maj, quorum.Node("d"), quorum.Node("e"))
//	rw, err := quorum.FromReads(zones)                          // with the best writes for these reads
//	rw, err = quorum.NRW([]coterie.NodeID{"a", "b", "c"}, 1, 2) // refused: reads {a} and writes {b c} do not meet
//
// [Parse] reads a system from text: "2 of (a, b, c) & d".
//
// [Tally] counts the votes of one ballot by node. [System.Committed] is Raft's commit rule. [Call] asks nodes concurrently
// until a quorum has answered, over any RPC or function. [Newest], [MajorityValue] and [ReadRepair] combine the answers into
// one. [Stragglers] lets the slower nodes of a write finish.
//
// [ReadWrite.Analyse] and [Search] find the best system for a workload on given nodes. Package
// [github.com/coterie-go/coterie/quorum/abd] has registers that work over any of these systems. Package
// [github.com/coterie-go/coterie/quorum/plan] computes availability and capacity.
//
// # Systems
//
// The table compares systems of 9 nodes, unless it states another number. If reads and writes differ, it shows "read /
// write". The load is the share of all requests that the busiest node serves under the best strategy. The resilience is
// the number of nodes that may fail.
//
//	system                 built by                         quorum   load           resilience
//	majority               Majority                         5        0.556          4
//	weighted               Weighted                         as the weights are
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
// # Guarantees
//
// Every read quorum of a [ReadWrite] intersects every write quorum. The constructor returns an error if it cannot prove this.
// Sets, systems and strategies never change and are safe for concurrent use. A [System] built from invalid arguments has no
// quorum, and [System.Err] returns the reason. A Tally counts each node once, even if messages are repeated. It reports the
// outcome as early as possible.
//
// Papers:
//   - Garcia-Molina and Barbara 1985 (coteries)
//   - Naor and Wool 1998 (load, capacity, availability)
//   - Malkhi and Reiter 1998 (Byzantine quorums)
//   - Howard, Malkhi and Spiegelman 2016 (flexible quorums)
//   - Whittaker, Charapko, Hellerstein, Howard and Stoica 2021, Read-Write Quorum Systems Made Practical (the analysis)
package quorum
