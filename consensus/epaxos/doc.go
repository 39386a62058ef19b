// Package epaxos is for study: it replicates a state machine without a leader, by Egalitarian Paxos.
//
// It cannot replace a lost member, so a service takes package raft. The protocol suits clients in several regions whose
// concurrent commands mostly commute. Every replica commits a command in one round trip to its nearest peers, unless a
// conflicting command is in progress. It has no advantage within one data centre, or if most commands conflict.
//
// Replicas execute commands that commute in different orders. So there is no log: a [StateMachine] gets no index and no time,
// and a [Node] is no coterie.Replica. A [UniqueApplier] gets a number with each command, for ids.
//
// # Guarantees
//
//   - Commands and reads are linearizable, if StateMachine.Conflicts reports every pair that does not commute.
//   - Every replica executes a command at most once, and only after the commit is on its disk.
//   - The cluster works while a majority is connected. If a replica fails, only commands that depend on its unfinished commands
//     wait. The other replicas begin to finish those commands after one or two Config.Timeout.
//   - A replica that sends but hears nobody slows the others for five timeouts at most, because it stops opening instances.
//   - A steady stream of conflicts does not starve execution.
//   - [Node.CompareStates] finds a replica whose state differs.
//
// Nodes may crash and come back with their disks. Links may lose, repeat, delay and reorder messages. Safety needs no clock.
// No node is Byzantine.
//
// # Limits and costs
//
//   - The members are fixed, at most 15. A member that lost its disk cannot return: it stops with [ErrDiskLost]. Only members
//     that met it before recognise the loss.
//   - Never restore one member from a backup. It stops if a peer shows it a start or an own command that the copy lacks. Forgotten
//     votes go unnoticed, and can make the replicas differ.
//   - A member trusts the first disk that it meets under each name, and then rejects nodes of other clusters. So the addresses
//     must be right at the first start.
//   - One round trip needs 2 of 3, 3 of 5, or 5 of 7 replicas. A conflict costs a second round trip, and the wait for the other
//     command.
//   - A command waits for three syncs in a row: the proposal, the vote and the commit.
//   - The commands of one replica execute in the order of their instances. A command that waits delays the later ones.
//   - A replica has about 4 MiB of commands in flight at most. On a slow link, Config.Timeout should exceed the time to send them.
//   - A read costs as much as a command. It conflicts with every command, unless the state machine is an [Affecter].
//   - Each command is compared with the commands that other replicas have in progress. Beyond 2,048 commands of one replica a
//     conflict is assumed.
//   - A replica keeps about twice Config.SnapshotBytes of executed commands in memory, and up to four times that while it sends
//     a snapshot. If a snapshot is larger than SnapshotBytes, its size counts instead.
//   - A replica keeps at most 2,048 instances of each member that it cannot execute yet. An instance holds a batch of up to
//     256 KiB, or one larger command.
//
// # Papers
//
// The protocol is EPaxos*: Ryabinin, Gotsman and Sutra, Making Democracy Work: Fixing and Simplifying Egalitarian Paxos, 2025
// (arXiv 2511.02743). The recovery of 2013 is unsafe: Sutra, On the correctness of Egalitarian Paxos, 2019 (arXiv 1906.10917).
//
// This package adds durable promises, repeated messages, batches, dependencies as vectors, and snapshots. The paper's proof
// does not cover these additions. Simulations test them.
package epaxos
