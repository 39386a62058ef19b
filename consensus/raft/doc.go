// Package raft is the Raft consensus protocol: a replicated log that survives crashes and partitions, with everything that a
// production cluster needs around it.
//
// Use it where every copy must be the same and none may be lost: configuration, metadata, queues, locks, whole databases.
// [Start] runs a node on disk and TCP. Many groups in one process share a transport ([transport.Mux]) and a log (the streams
// of [wal.Log]). Use package [github.com/coterie-go/coterie/crdt] where a minority must go on writing, and
// [github.com/coterie-go/coterie/consensus/pbft] where nodes may be Byzantine.
//
// Every node of a new cluster is started with the same Voters, and with an ID and a folder of its own:
//
//	node, err := raft.Start(raft.Config{
//		ID:     "a",
//		Voters: map[coterie.NodeID]string{"a": "10.0.0.1:7000", "b": "10.0.0.2:7000", "c": "10.0.0.3:7000"},
//		Dir:    "/var/lib/app", StateMachine: app,
//	})
//	proposer := consensus.NewProposer(node) // keep it for all commands
//	result, err := proposer.Propose(ctx, command)
//
// Every node answers reads. By a [consensus.Proposer], every node also takes proposals.
// Package [consensus] shows how processes without a node take part.
//
// # Guarantees
//
// A committed entry is safe while a majority of the voters keep their disks. All state machines apply the same entries in the
// same order. Lost messages, pauses, crashes and wrong clocks do not change that. Reads are linearizable. With
// [Config].LeaseReads they are linearizable only while no clock gains or loses more than [Config].ClockDrift. There is
// progress while a majority of the voters can talk to each other in less than [Config].ElectionTimeout.
//
// # Fault model
//
// Nodes crash, and come back with the records that their [coterie.Journal] made durable. Links lose, repeat, delay and
// reorder messages. Clocks drift. No node is Byzantine.
//
// A disk may be wiped, or replaced by an older copy of its folder. The node then returns under its name, but it does not vote,
// and its copies do not count for commits. The leader sends it the log. The node counts again when it has every entry that it
// had ever acknowledged. Other voters must confirm that: both of them in a cluster of three, the other one in a cluster of two.
// Thus a cluster of 2f+1 voters bears f lost disks. If more disks are lost, committed entries may be lost. These limits remain:
//   - An older copy is recognised by a peer that has met a later start of the node, or by the leader that had its answers. If
//     all of these are down, the node counts at once. So no peer recognises a copy that was made of the leader while it ran.
//   - Until every member has once run a version after release 2, a peer forgets the starts that it has met when it restarts.
//     A node that restarts may then have to prove its new disk a second time.
//   - An entry that a witness and one voter hold is lost with the disk of that voter.
//   - Until the last founding member has been up to date once, it counts as a lost disk. So does a new witness.
//   - During a membership change the bound applies to the old and to the new voters. Two losses within one election count together.
//   - A leader of release 4 or earlier adds or removes one voter in a single step. A voter that has missed that step counts as a
//     lost disk, even if it was removed. The same holds if the leader of two voters removes the other one: see [Node.Remove].
//
// If a majority starts on empty folders, for example on unmounted volumes, it can return on its own disks.
// The own disk of a node in a minority counts as lost then, so the node needs a majority without it.
// [Metrics].Problem and the log say why a cluster has no leader.
//
// # Clusters do not mix
//
// A cluster has a random identity, which every message and every folder names. A node refuses another cluster and logs both
// identities, for example when an address is wrong. These ways lead to one cluster:
//   - To grow, start the new node with [Config].Join and an empty folder, then call [Node.AddVoter].
//     Another list of Voters on a node that has data changes nothing; on nodes without data it can begin a second cluster.
//   - After the loss of a majority, [Node.UnsafeRecover] makes a new cluster of the voters that it names.
//
// A node with an empty folder asks the other [Config].Voters before it founds a cluster. If one of them has a cluster that
// lists the node, the node waits for the data of that cluster. If that cluster does not list the node, the node waits while
// that voter answers, and at most ten election time-outs longer. A silent voter delays nothing: a majority of empty Voters
// founds a cluster.
//
// A lone voter has no peer to ask. If a cluster has grown from one node, give that node [Config].Join and the other Voters.
// Otherwise it bootstraps a second cluster after a wipe, and serves requests until the first cluster calls it. While these calls last,
// it rejects requests, unless it has commands or a snapshot. The node and its caller log the conflict, and [Metrics].Problem names it.
// A quiet cluster calls only when it wakes, and learners never call.
//
// # Features
//
//   - Elections: pre-vote, check-quorum, priorities and a transfer of the leadership. A leader whose disk hangs loses its place.
//   - Members: learners, witnesses, and joint consensus. A change needs a majority of the old voters and of the new voters.
//   - Reads: by ReadIndex or by a lease, also on followers.
//   - Replication: batches, pipelining and flow control. Snapshots travel in chunks, and resume after a loss.
//   - Many groups in one process: a quiet group sleeps.
//   - Clients: sessions that apply each command exactly once.
//
// A simulation checks the invariants of the paper's figure 3 after every event of thousands of runs. It also bounds the time to
// the next commit after a lasting fault, on slow links and disks.
//
// # Memory
//
// Four Configs bound the memory of one node of a group. An idle node takes almost none of it.
//
//	part                           field                              default
//	applied entries                Config.MaxLogBytes                 64 MiB; as much again on its way to the spool
//	entries not yet committed      Config.MaxPendingBytes             64 MiB
//	entries not yet applied        Config.MaxUnapplied                16 MiB
//	waiting proposals and reads    consensus.Config.MaxPendingBytes   64 MiB
//	results of client sessions     consensus.Config.MaxSessionBytes   64 MiB
//	received messages              host.Config.InboxBytes             64 MiB
//	messages to send               tcp.Config.QueueBytes              16 MiB, twice for each peer
//
// With three nodes the sum is at most 464 MiB, beside the state machine.
//
// # Limits
//
//   - The log in memory takes at most the sum of the first three rows above.
//   - A snapshot is due when the journal has grown by 16 times [Config].MaxLogBytes since the last snapshot. A restart reads
//     all of that journal.
//   - For a follower that catches up, the leader spools the log to files beside the snapshots. They take at most 4 times
//     MaxLogBytes. A state is large if it is [consensus.Durable], or exceeds MaxLogBytes. Then the bound is 16 times MaxLogBytes,
//     or twice the snapshot.
//   - With a large state the leader slows its writers from half of that bound on, while a follower that has needed a snapshot
//     makes progress. By default they keep at least 1 MiB/s. At the bound the leader warns, and the follower gets another
//     snapshot. It slows the writers no more, until it restarts or the leader changes.
//   - After [Node.Close] of the leader, writes pause for some milliseconds.
//   - If the leader's process is killed, writes pause for a tenth to a fifth of [Config].ElectionTimeout. The round trips and
//     fsyncs of one election add to that. [Config].LeaseReads adds one ElectionTimeout.
//
// # Upgrades
//
// A cluster of release 1 gets an identity when all its members run a newer version. Until then nodes write only what
// release 1 reads, so that each of them can go back. It tolerates a lost disk once all members have stored the identity.
//
// # Papers
//
// Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm (Extended Version), 2014, whose sections are cited
// as §. Ongaro, Consensus: Bridging Theory and Practice, 2014, cited as thesis §.
package raft
