// Package coterie is a library of distributed-systems primitives. This package defines the interfaces that
// connect them.
//
// Each primitive has its own package:
//   - [github.com/coterie-go/coterie/clock] orders events with Lamport, vector and hybrid logical clocks.
//   - [github.com/coterie-go/coterie/crdt] has counters, sets, registers and maps that merge.
//   - [github.com/coterie-go/coterie/consensus] replicates a [StateMachine] by Raft, Paxos or PBFT.
//     Begin with [github.com/coterie-go/coterie/consensus/raft.Start].
//   - [github.com/coterie-go/coterie/replication] has primary-backup, chain and leaderless replication,
//     Merkle trees and a write-ahead log.
//   - [github.com/coterie-go/coterie/quorum] defines read and write quorums, and calls them.
//   - [github.com/coterie-go/coterie/membership] finds the live nodes by SWIM gossip, heartbeats and phi.
//   - [github.com/coterie-go/coterie/hashring] places keys on nodes by consistent hashing.
//   - [github.com/coterie-go/coterie/lock] has locks with leases and fencing tokens.
//   - [github.com/coterie-go/coterie/txn] has two-phase commit, sagas and MVCC.
//   - [github.com/coterie-go/coterie/transport] carries messages in memory, by TCP or UDP, or in a simulator.
//
// [The manual] begins with four tutorials, and the directory examples/start has a short program to copy for each
// common need. For ready-made keys, queues and locks on a cluster, see
// [github.com/coterie-go/coterie/consensus/embed].
//
// Read this package to write a protocol of your own, or to see how the others fit together:
//   - [Core] is a protocol. Begin with its example.
//   - [Transport], [Journal] and [Snapshots] run a protocol.
//   - [StateMachine] is an application on a replicated log, and [Replica] is one node of it.
//
// A coterie is a set of quorums that pairwise intersect (Garcia-Molina and Barbara, 1985).
//
// # One idea
//
// A protocol between peers is a [Core]: a deterministic, single-threaded state machine that does no I/O, starts no goroutine
// and reads no clock. Two environments run the same Core, unchanged. Package [github.com/coterie-go/coterie/transport/host]
// runs it on real networks and disks. Package [github.com/coterie-go/coterie/transport/sim] runs a whole cluster in virtual
// time, where one seed determines every fault.
//
//	application
//	    |  typed calls (Propose, Acquire, Join ...)
//	+---v----------------------------------------------+
//	|  Core   Step(now, from, payload)  Tick(now)      |
//	+---+----------------------------------------------+
//	    |  Ready: save records, send messages, events, wake me at
//	+---v--------------------+   +----------------------------------+
//	|  transport/host        |   |  transport/sim                   |
//	|  goroutine, real time, |   |  virtual time, one seed,         |
//	|  Transport + Journal   |   |  every fault, whole cluster      |
//	+------------------------+   +----------------------------------+
//
// The host guarantees the following to every Core:
//   - Messages and events leave only when the records saved in the same batch are durable. [Outbox.SendEarly] is the exception.
//   - A message from a node to itself comes back after that. So a node counts its own vote or copy exactly when it is
//     safe.
//   - One sync serves a whole batch.
//   - A restart replays the saved records.
//
// # Callbacks
//
// A callback is a function that you hand to the library: in a Config, as an argument, or as a method of an interface.
// These rules hold in all packages:
//   - A callback may call the reading methods of the object that calls it, unless its comment forbids that.
//     It must not call Close of that object or wait for the object's progress, unless its comment permits that.
//   - If a callback runs in your own call, its panic reaches you. The object is whole, so you may recover and go on.
//   - If it runs on a goroutine of the library, its panic ends the process, or stops the node with an error that has the stack.
//   - In both cases its comment may say that a panic becomes an error or a log line with the stack. The work then goes on.
//   - A panic in the Apply of a [StateMachine] ends the process. A panic with a [*FormatError] stops only the replica.
//   - A failure that no caller gets goes to the Log of the Config; see "Logs".
//   - Callbacks that run one at a time also run in the order of their events.
//
// A pure function, such as a hash, a comparison or a codec, must not use the object that calls it.
//
// # Wrappers
//
// To wrap an interface such as [Transport] or [Journal], embed it in a named struct, and override a method.
// The library finds the optional methods of the inner value by [As], whose example shows such a wrapper.
// A wrapper that holds the inner value in a named or unexported field needs a method Unwrap, which returns that value as the interface.
// A wrapper of a [StateMachine] always declares Unwrap, and returns nil from it if it changes commands.
// Methods that carry data, such as SendParts and Seek, are never unwrapped, so no data bypasses a wrapper.
//
// # Durations
//
// A number without a unit counts nanoseconds. So a Config or a declaration rejects a positive duration under 1 ms if it decides
// about data or locks, as a TTL, a retention or an election timeout does. Pauses between retries may be shorter.
//
// # Logs
//
// A nil Log in a Config means [log/slog.Default], from the level Warn up. A healthy start, deploy or stop logs no warning;
// docs/observing.md has the exceptions.
// A Log that you set also gets the level Info, with leaders, members and peers. To silence a node, set its Log to
// slog.New(slog.DiscardHandler). Simulated nodes are silent by default.
//
// # Layers
//
// A package imports lower layers, its parent, and a few shared siblings, such as replication/wal:
//
//	7  examples       whole programs
//	6  txn            transactions across nodes
//	5  lock           mutual exclusion, leases and fencing
//	4  consensus      one log on many nodes, the driver that makes a Replica of it, a store and queues
//	3  replication    logs on disk, copies, caches, backups, history checkers; membership: which nodes are alive
//	2  transport      networks, the host, the simulator; crdt: types that merge
//	1  clock, hashring, quorum: values and functions
//	0  this package
//
// The packages quorum/abd and crdt/gossip stand beside their subjects, but belong to layer 3, because they need a host.
//
// Some functions coordinate other nodes without being a protocol between peers, such as a quorum read or a call with
// retries. They are ordinary blocking Go: a context first, errors returned, goroutines joined before the call returns.
//
// Constructors take a Config. Their error may name several wrong fields.
//
// [The manual]: https://github.com/coterie-go/coterie/blob/main/docs/README.md
package coterie
