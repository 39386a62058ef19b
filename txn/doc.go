// Package txn defines the types that the transaction packages share: the [ID] of a transaction, the [Vote] of a
// participant, and [Participant], a resource that takes part in a transaction across nodes.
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
// For study: paxoscommit (2F+1 acceptors decide if the coordinator dies), threephase (three-phase commit) and ordering
// (timestamp ordering).
//
// The package itself only defines values. They may be copied and used from any goroutine.
package txn
