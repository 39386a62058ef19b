// Package paxos implements Multi-Paxos, a replicated log, and single-decree Paxos, which chooses one value.
//
// Use the log where quorums are not majorities. Otherwise use [github.com/coterie-go/coterie/consensus/raft], which has more
// features (learners, witnesses, leadership transfer). Byzantine nodes need [github.com/coterie-go/coterie/consensus/pbft].
//
// [Start] runs a [Node] on disk and TCP. This snippet omits the error checks:
//
//	node, err := paxos.Start(paxos.Config{
//		ID: "a", Voters: map[coterie.NodeID]string{"a": "127.0.0.1:0"}, Dir: dir, StateMachine: new(register),
//	})
//	defer node.Close()
//	proposer := consensus.NewProposer(node) // keep it for all commands
//	result, err := proposer.Propose(ctx, []byte("42"))
//	value, err := proposer.Read(ctx, nil) // linearizable; the argument goes to Query
//
// On several machines, each node needs its certificate in [Config].TLS. Start fails without it, unless you set [Config].Insecure.
//
// In a larger cluster, all nodes get the same Voters, with fixed ports, and each has its own ID and Dir. Start them all before the
// first write. A [consensus.Proposer] works on any node: it waits for a leader, retries until ctx is done, and applies each command
// exactly once. You implement the [coterie.StateMachine], and give each node an empty one:
//   - Apply([coterie.Entry]) []byte executes the entry's Command, deterministically. The proposer gets the result.
//   - Query([]byte) ([]byte, error) serves a Read.
//   - Snapshot() (func(io.Writer) error, error) freezes the state. The returned function writes it, concurrently with Apply.
//   - Restore(io.Reader) error replaces the state with a snapshot.
//
// Quorums are majorities by default. For any other [quorum.ReadWrite], set the same [Config].Quorums on all nodes:
//
//	Quorums: func(members []coterie.NodeID) (quorum.ReadWrite, error) {
//		return quorum.FlexiblePaxos(2, members...) // of five nodes, two commit and four elect
//	},
//
// Read quorums elect (phase 1), and write quorums commit (phase 2). A small phase 2 quorum makes commits cheap, and requires a large
// phase 1 quorum.
//
// # Tasks
//
// A Node embeds a [consensus.Driver], so you call the Driver's methods on the node, as in node.Close(). [Node] lists them all.
//   - Stop a node: [consensus.Driver.Close]. Detect a fatal error: [consensus.Driver.Done] and [consensus.Driver.Err].
//   - Find or follow the leader: [consensus.Driver.WaitLeader], [consensus.Driver.Status] and [consensus.Driver.Leadership].
//   - Read locally: [consensus.Driver.ReadStale] and [consensus.Driver.WaitApplied].
//   - Add a member: start it with [Config].Join, and call [Node.AddVoter] on the leader. Remove or replace members: [Node.Reconfigure].
//   - Serve remote clients: [consensus.Serve] and [consensus.Dial].
//   - Back up and restore: [consensus.Driver.Freeze] and [consensus.Driver.Restore].
//   - Monitor: [Node.Metrics], [Node.Events]. [Metrics].Problem and the log say why there is no leader, which members are dead
//     ([MemberLost]), and whether this node was removed ([ErrRemoved]).
//   - Recover from a permanently lost quorum: [Node.UnsafeRecover].
//   - Run Multi-Paxos in a simulation or in your own loop: [Core].
//   - Choose a single value: [Synod]. Its roles [Proposer], [Acceptor] and [Learner] are plain values, for your own protocol.
//   - Study Fast Paxos, with one round trip from any proposer unless proposals collide: [FastSynod].
//
// # Guarantees
//
// A chosen value is a proposed value, and it stays chosen. Every node applies the chosen values in the order of the slots.
// Lost messages, pauses, crashes and wrong clocks do not change that. Reads are linearizable. With [Config].LeaseReads they
// are linearizable only while no clock gains or loses more than [Config].ClockDrift. The cluster makes progress while a node
// can talk to a phase 1 and a phase 2 quorum in less than [Config].ElectionTimeout.
//
// A deposed leader ends its undecided proposals with [coterie.ErrUnknownOutcome]. They do not wait for the next leader.
//
// # Differences from Raft
//
//   - Slots are accepted and chosen in any order. A lost message therefore delays no later vote.
//   - A new leader proposes again the values that a phase 1 quorum has accepted. Gaps get no-ops.
//   - A node that lacks chosen values asks any other node for them.
//   - A new configuration is a value of the log. It takes effect [Config].Alpha slots later, in one step from any members
//     to any other members.
//
// # Fault model
//
// Nodes crash and come back with the records that their [coterie.Journal] made durable. Links lose, repeat, delay and reorder
// messages. Clocks drift. No node is Byzantine.
//
// A member that restarts with an empty disk does not vote, with or without [Config].Join. Nor does a member on an older copy of its
// disk, once a peer has detected the copy. It catches up, and the leader then restores its vote; see [Unsure].
//
// # Limits
//
//   - The members with healthy disks must form both quorums, in the previous and the next configuration until Reconfigure returns.
//     So two members tolerate no lost disk: they stop, and need [Node.UnsafeRecover]. If a quorum loses its disks, writes may be lost.
//   - Some older copies of a disk cannot be detected; see [Unsure].
//   - Check the addresses before the first start: a new node may follow another cluster that lists its name. See [Start].
//   - The applied log stays in memory until the next snapshot. Driver.SnapshotBytes and [Config].TrailingBytes bound its commands,
//     by default to 80 MiB together. A larger state raises that bound, and so do the writes during a snapshot.
//   - A slot takes about 1.25 times its command in memory, plus 256 bytes. On a follower, a lone command of tens of KiB can take
//     twice its size, because it keeps a read buffer of the transport.
//   - While a peer catches up, a node spools the log to disk and may throttle writes; see [Config].TrailingEntries.
//   - If the leader is closed or removed, writes pause for one election: a few round trips and fsyncs.
//   - If its process is killed and its connections close, add a tenth of [Config].ElectionTimeout. LeaseReads adds a whole timeout.
//   - A follower lets the others campaign first if it replays its log, or lags by over a quarter of a timeout. If all followers do so,
//     the election begins later: by a tenth of a timeout for each member, or by one timeout after a silent leader.
//
// # Papers
//
// Lamport, The Part-Time Parliament, 1998; Lamport, Paxos Made Simple, 2001; Howard, Malkhi and Spiegelman, Flexible Paxos, 2016;
// Chandra, Griesemer and Redstone, Paxos Made Live, 2007 (leases, snapshots). Lamport, Fast Paxos, 2006.
package paxos
