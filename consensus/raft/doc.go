// Package raft replicates a state machine with the Raft consensus protocol. Storage and a TCP transport are built in.
//
// Use it where all replicas must agree and no write may be lost: configuration, metadata, queues, locks and databases.
// Use [github.com/coterie-go/coterie/crdt] if a minority must keep writing, and [github.com/coterie-go/coterie/consensus/pbft]
// if nodes may be Byzantine.
//
// This starts a node, writes and reads. It also imports [coterie] and [consensus]. Error checks are left out.
//
//	node, err := raft.Start(raft.Config{
//		ID:           "a",
//		Voters:       map[coterie.NodeID]string{"a": "127.0.0.1:0"},
//		Dir:          dir,
//		StateMachine: new(register),
//	})
//	defer node.Close()
//
//	proposer := consensus.NewProposer(node)            // keep it for all commands
//	result, err := proposer.Propose(ctx, []byte("42")) // the []byte from Apply
//	value, err := proposer.Read(ctx, nil)              // the []byte from Query
//
// For three nodes, give each the same Voters, with all three addresses and fixed ports. Each has its own ID, Dir and StateMachine.
// On several machines, each also needs its certificate in [Config].TLS; see [transport.LoadIdentity]. Start fails without it, unless
// you set [Config].Insecure.
//
// The first start needs all three nodes. Both calls work on any node and any Transport: they wait for a leader, and retry until
// ctx is done. Each command is applied exactly once.
//
// In a test, leave out Dir. Set Journal to a new [github.com/coterie-go/coterie/transport/host.MemoryJournal], and Snapshots to new
// [github.com/coterie-go/coterie/transport/host.MemorySnapshots]. A [transport.Network] connects the nodes in memory.
//
// You implement [coterie.StateMachine]. It must be deterministic, and empty when its node starts:
//
//	type register struct{ value []byte }
//
//	func (r *register) Apply(e coterie.Entry) []byte       { r.value = e.Command; return r.value }
//	func (r *register) Query([]byte) ([]byte, error)       { return r.value, nil }
//	func (r *register) Restore(from io.Reader) (err error) { r.value, err = io.ReadAll(from); return err }
//	func (r *register) Snapshot() (func(io.Writer) error, error) {
//		value := r.value // the function below runs concurrently with Apply
//		return func(w io.Writer) error { _, err := w.Write(value); return err }, nil
//	}
//
// # Tasks
//
// A [Node] embeds a [consensus.Driver], so call the Driver's methods on the Node. The comment of [Node] lists them all.
//   - Find or watch the leader: [consensus.Driver.WaitLeader], [consensus.Driver.Leadership], [consensus.Driver.VerifyLeader].
//   - Read faster: [Config].LeaseReads, [consensus.Driver.ReadStale], [consensus.Driver.WaitApplied].
//   - Add a node: start it with [Config].Join and an empty directory, then call [Node.AddVoter] or [Node.AddLearner] on the leader.
//   - Begin with one node, and grow later: give all nodes Join, and call [Node.Found] on the first node.
//   - Change the members or the leader: [Node.Remove], [Node.Move], [Node.Reconfigure], [Node.TransferLeadership].
//   - Snapshot, back up and restore: [consensus.Driver.Snapshot], [consensus.Driver.Freeze], [consensus.Driver.Restore].
//   - Monitor: [consensus.Driver.Status], [Node.Metrics], [Node.Events]. [Metrics].Problem and the log say why there is no leader,
//     which voters are dead ([MemberLost]), and whether this node was removed ([ErrRemoved]).
//   - Detect a stopped node: [consensus.Driver.Done], [consensus.Driver.Err]. [Inspect] checks its directory.
//   - Recover from a permanent loss of quorum: [Node.UnsafeRecover].
//   - Use the port of your HTTP or gRPC server: [github.com/coterie-go/coterie/transport/httptunnel],
//     [github.com/coterie-go/coterie/transport/grpctunnel]. The program examples/httptransport is a whole service.
//   - Run many groups in one process: share a [transport.Mux] and a [wal.Log], and set [Config].QuiesceAfter.
//   - Connect from a process without a node: see package [consensus].
//   - Bring your own event loop, or simulate: [Core].
//
// # Guarantees
//
// A committed entry is safe while a majority of the voters keep their disks. All state machines apply the same entries in the
// same order. Lost messages, pauses, crashes and wrong clocks do not change that. Reads are linearizable. With
// [Config].LeaseReads, that holds only while no clock drifts by more than [Config].ClockDrift. The cluster makes
// progress while a majority of the voters can reach each other within [Config].ElectionTimeout.
//
// Each cluster has a random identity, which is in every message and data directory. A node rejects another cluster and logs both
// identities, for example when an address is wrong.
//
// # Fault model
//
// Nodes crash, and restart with the records that their [coterie.Journal] made durable. Links drop, duplicate, delay and
// reorder messages. Clocks drift. No node is Byzantine.
//
// A disk may be wiped, or replaced by an older copy. The node then rejoins under its ID, but does not count toward quorums until
// it has caught up. A cluster of 2f+1 voters tolerates f lost disks; with more, committed entries may be lost.
// An older copy is not always detected. [DiskLost] has the exact limits.
//
// # Features
//
//   - Elections: pre-vote, check-quorum, priorities and leadership transfer. A leader whose disk hangs is replaced.
//   - Membership: learners, witnesses, and joint consensus. A change needs a majority of the old voters and of the new voters.
//   - Reads: ReadIndex or leases, also on followers.
//   - Replication: batching, pipelining and flow control. Snapshot transfers are chunked and resumable.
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
// With three nodes the sum is at most 464 MiB, plus the state machine.
//
// # Limits
//
//   - Editing [Config].Voters does not change the members of an existing cluster.
//   - A witness serves no reads, and cannot elect a voter that has fallen behind; see [Config].Witnesses.
//   - The log in memory takes at most the sum of the first three rows above.
//   - A snapshot is due when the journal has grown by 16 times [Config].MaxLogBytes since the last snapshot. A restart reads
//     all of that journal.
//   - While a follower catches up, the leader spools the log to files next to the snapshots, and may throttle writes.
//     [Config].MaxLogBytes gives the disk space and the rates.
//   - After [Node.Close] on the leader, writes pause for a few milliseconds.
//   - If the leader's process is killed, writes pause for a tenth to a fifth of [Config].ElectionTimeout. The round trips and
//     fsyncs of one election add to that. [Config].LeaseReads adds one ElectionTimeout.
//   - A follower lets the others campaign first if it replays its log, or lags by over a quarter of ElectionTimeout. If all followers
//     do so, the election begins up to one ElectionTimeout later. Such a follower still wins if no majority would elect
//     another node, because its log is longer.
//
// # Papers
//
// Ongaro and Ousterhout, In Search of an Understandable Consensus Algorithm (Extended Version), 2014, whose sections are cited
// as §. Ongaro, Consensus: Bridging Theory and Practice, 2014, cited as thesis §.
package raft
