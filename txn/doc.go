// Package txn defines the types that the transaction packages share. These are the [ID] of a transaction, the [Vote] of a
// participant, and [Participant], a resource that takes part in a transaction across nodes.
//
// Use its child packages where several changes must all happen, or none:
//   - To commit in several SQL databases, call [github.com/coterie-go/coterie/txn/twophase/sqltxn.Open].
//   - To commit on several nodes, call [github.com/coterie-go/coterie/txn/twophase.Start] on each node, then Run on one of
//     them.
//   - For long work whose steps can be compensated, use [github.com/coterie-go/coterie/txn/saga].
//   - For transactions within one node, call [github.com/coterie-go/coterie/txn/mvcc.Open].
//
// If all the data fits into one replicated store, a [github.com/coterie-go/coterie/consensus/kv.Txn] is simpler.
//
// Package txn itself only defines values. They may be copied and used from any goroutine.
//
// # Which one?
//
// For transactions across nodes:
//
//	package      use it for                                 others see      if the coordinator dies
//	twophase     resources that can prepare                 no steps        participants wait for its return
//	percolator   any store with compare-and-swap            snapshots       the next reader decides
//	saga         long work whose steps can be compensated   each step       the saga resumes at its return
//	saga/choreo  the same, if services own their steps      each step       there is none
//
// For transactions within one node. Both stores can be participants of twophase and paxoscommit:
//
//	package      use it for                                              on a conflict
//	mvcc         rare conflicts, long readers, snapshots of many stores  one transaction runs again
//	locking      hot keys, work that is expensive to repeat              one transaction waits
//
// # Isolation
//
// This table shows which anomalies of Kleppmann's Hermitage can occur. A test measures it over each interleaving of
// two or three short transactions. A dash marks an anomaly of scans, in a store without scans.
//
//	store                    G0  G1a  G1b  G1c  OTV  PMP  P4  G-single  G2-item  G2
//	mvcc Serializable        no  no   no   no   no   no   no  no        no       no
//	mvcc Snapshot            no  no   no   no   no   no   no  no        yes      yes
//	locking WoundWait        no  no   no   no   no   no   no  no        no       no
//	locking WaitDie          no  no   no   no   no   no   no  no        no       no
//	locking Detect           no  no   no   no   no   no   no  no        no       no
//	percolator Serializable  no  no   no   no   no   -    no  no        no       -
//	percolator Snapshot      no  no   no   no   no   -    no  no        yes      -
//	ordering                 no  no   no   no   no   -    no  no        no       -
//
// G0 is a dirty write. G1a reads an aborted write, and G1b an intermediate write. In G1c two transactions read each
// other's writes. In OTV an observed transaction vanishes. In PMP two scans of one transaction differ. P4 is a lost
// update, G-single is read skew, G2-item is write skew, and G2 is write skew through a range.
//
// # Packages for study
//
//   - In [github.com/coterie-go/coterie/txn/paxoscommit], 2F+1 acceptors decide if the coordinator dies.
//   - [github.com/coterie-go/coterie/txn/threephase] is three-phase commit.
//   - [github.com/coterie-go/coterie/txn/ordering] is timestamp ordering.
package txn
