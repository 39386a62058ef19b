// Package replication helps to choose among the packages that keep copies of data. It has no code of its own.
//
// Use these packages where data must survive the loss of a machine. Begin with
// [github.com/coterie-go/coterie/consensus/raft.Start], unless one of these reasons holds:
//   - For many strong reads, call [github.com/coterie-go/coterie/replication/chain.Start].
//   - To survive k losses with k+1 copies, or for data that may lose its newest writes, call
//     [github.com/coterie-go/coterie/replication/primarybackup.Start].
//   - If each side of a network partition must accept writes, and values merge, call
//     [github.com/coterie-go/coterie/replication/leaderless.Start].
//   - For single registers without a leader, use [github.com/coterie-go/coterie/quorum/abd].
//   - For values that merge by themselves, without a store, use [github.com/coterie-go/coterie/crdt].
//
// Both chain and primarybackup need a master. It can be a small Raft group that serves many of them.
//
// # Comparison
//
// The table is about n copies. An acknowledged write is a write whose call returned nil.
//
//	                    primarybackup          chain                  leaderless              consensus/raft
//	order of writes     one, by the primary    one, by the head       none: siblings, or a    one, by the leader
//	                                                                  merge function
//	acknowledged on     all, k of them, or     all n disks            W of N disks            a majority of disks
//	                    the primary's alone
//	strong reads        at the primary, by a   at every copy, mostly  none; R+W > N sees      at any copy, by a round
//	                    round                  without a message      acknowledged writes     or a lease of the leader
//	goes on without     copies outside the     copies outside the     N-W, N-R copies; all    a minority
//	                    view                   view, n-1 at most      if sloppy
//	a copy is           a master, or an        a master, or an        not needed              the majority itself
//	excluded by         operator               operator
//	a slow copy slows   writes (but Async)     writes                 nothing                 nothing
//	cut in two          the master's side      the master's side      both sides, as W and R  the side with a
//	                                                                  allow                   majority
//
// The program examples/cap shows the same partition in all of them.
//
// # Other schemes
//
//   - Available copies: a write goes to all available copies, and a read goes to any copy. Package chain is this scheme.
//     Its master decides which copies count as available.
//   - Local write: the primary moves to the node that writes most. See the example LocalWrite of
//     [github.com/coterie-go/coterie/consensus/raft].
//   - Semi-active replication: all nodes apply each command, and one node answers. See the example SemiActive of
//     [github.com/coterie-go/coterie/replication/broadcast].
//
// # Transport and journal
//
// All but raft run over a [github.com/coterie-go/coterie.Transport] and a [github.com/coterie-go/coterie.Journal] that you
// open, and close after the node. In a test these are a [github.com/coterie-go/coterie/transport.Network] and a
// [github.com/coterie-go/coterie/transport/host.MemoryJournal]. For machines see the example OnDisk, which uses
// [github.com/coterie-go/coterie/transport/tcp] and [github.com/coterie-go/coterie/replication/wal].
//
// # Other packages
//
// Package [github.com/coterie-go/coterie/replication/cache] keeps copies of a store's values in one process. Package
// [github.com/coterie-go/coterie/replication/cache/fleet] keeps such copies coherent across processes.
//
//	question                                                     package
//	How do I send to all nodes of a group, in an order?          broadcast
//	In which keys do two copies differ?                          merkle
//	Where does a node keep its log on disk?                      wal
//	Does this history fit a consistency model?                   consistency
//	How does a user see their own writes at any replica?         session
//	How do I keep loaded values in one process?                  cache
//	How do many processes share their cached values?             cache/fleet
//	How do I copy several running stores, and restore them?      backup
//	How do I count, alert and derive views over a log?           stream
//	What is the state of all nodes and links at one cut?         snapshot
//	Is the job finished?                                         snapshot/termination
//	How does a Core without a journal survive a crash?           snapshot/recovery
//	May this shared object be deleted?                           dgc
package replication
