// Package consensus has the parts that all consensus protocols share: exactly-once proposals, remote clients, and the driver.
//
// Use consensus where all nodes must apply the same commands in the same order. For unordered writes, or more data than one disk
// holds, see [github.com/coterie-go/coterie/replication].
//
// Start a node, usually with [github.com/coterie-go/coterie/consensus/raft], and write through a [Proposer].
// The snippets omit the error checks:
//
//	node, err := raft.Start(raft.Config{
//		ID: "a", Voters: map[coterie.NodeID]string{"a": "127.0.0.1:0"}, Dir: dir, StateMachine: new(journalOfBytes),
//	})
//	defer node.Close()
//	proposer := consensus.NewProposer(node) // keep it for all commands
//	result, err := proposer.Propose(ctx, []byte("hello"))
//	value, err := proposer.Read(ctx, nil) // linearizable; the argument goes to Query
//
// On several machines, each node needs its certificate in TLS; see [github.com/coterie-go/coterie/transport.LoadIdentity].
// All nodes get the same Voters, with fixed ports, and each has its own ID and Dir. The first start needs them all.
// You implement the [coterie.StateMachine], and give each node an empty one:
//   - Apply([coterie.Entry]) []byte executes the entry's Command, deterministically. The proposer gets the result.
//   - Query([]byte) ([]byte, error) serves a Read.
//   - Snapshot() (func(io.Writer) error, error) freezes the state. The returned function writes it, concurrently with Apply.
//   - Restore(io.Reader) error replaces the state with a snapshot.
//
// A Proposer works on any node and Transport. It waits for a leader and retries until ctx is done, so give ctx a deadline. In raft and paxos,
// followers forward its commands to the leader. A node's own Propose makes one attempt, and returns a [*coterie.NotLeaderError] on
// a follower. Every node serves reads.
//
// # Remote clients
//
// For a process without a node, run an [rpc.Server] next to each node, on its own [net.Listener]:
//
//	server, err := rpc.NewServer(rpc.ServerConfig{ID: id})
//	defer server.Close()
//	consensus.Serve(server, node)
//	go func() { _ = server.Serve(listener) }()
//
// The process dials those servers, and gets a [Client]. These snippets work on the loopback. Across machines, set
// [rpc.ServerConfig].TLS, and ID and Identity in [ClientConfig]. Without them, both sides need Insecure.
//
//	cluster, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: addrs}) // a map[coterie.NodeID]string
//	defer cluster.Close()
//	result, err := cluster.Propose(ctx, []byte("from afar")) // applied exactly once
//	all, err := cluster.Read(ctx, nil)
//
// # Tasks
//
// The Nodes of raft and paxos embed a [Driver], and have all its methods.
//   - Use a ready-made state machine: [github.com/coterie-go/coterie/consensus/kv] is a key-value store, and
//     [github.com/coterie-go/coterie/consensus/mq] is a message queue.
//     [github.com/coterie-go/coterie/consensus/embed.Start] runs keys, queues and locks on one Raft node.
//   - Run work only on the leader: follow [Driver.Leadership], begin with [Driver.Barrier], and check with [Driver.VerifyLeader].
//   - Read your own write on another node: pass the index of [Driver.ProposeIndexed] to [Driver.WaitApplied].
//   - Read locally, with bounded staleness: [Driver.ReadStale].
//   - Wait for changes: [Watchable] and [Waitable].
//   - Serve HTTP: [Handler].
//   - Back up and restore: [Driver.Freeze] and [Driver.Restore], with [Restorable] or [Advancer].
//   - Keep a state that outgrows memory in a database: [Batcher] and [Durable].
//   - Reject bad commands or foreign data: [Checker] and [Kinded].
//   - Keep settings and versions equal on all replicas: [Settler], [SettleChecker], [Setter] and [Upgrader].
//   - Expire data on time: the optional method Deadline of a [coterie.StateMachine].
//   - Test a state machine: [github.com/coterie-go/coterie/consensus/consensustest]. [Driver.CompareStates] finds a diverged replica.
//   - Write a protocol: implement [Core], and run it with [StartNode], or with [Inline] in [github.com/coterie-go/coterie/transport/sim].
//   - Run a Core in your own loop: [Core] lists the events, [SnapshotFiles] does the file I/O, and an example shows a whole loop.
//
// # Optional methods of a state machine
//
// A node finds the interfaces above by [coterie.As], so a wrapper with Unwrap keeps them; see [coterie.StateMachine].
// These methods have no named interface:
//   - Deadline() time.Time asks for an empty entry at that time.
//   - ClockAhead(by time.Duration) []byte learns that the log's clock is ahead of the leader's wall clock. The leader proposes
//     the result, unless it is nil. Byzantine groups do not call it.
//   - SnapshotsVary() bool says that equal states may give different snapshots. The node then compares no states by itself.
//   - SetLog(*slog.Logger) gets the node's log at the start.
//   - SetLaggards([]coterie.NodeID) gets the members that hold back the rules of an [Upgrader]. It runs beside Apply, and must not
//     block. The list differs between replicas, so Apply must not use it.
//
// # Replicas that differ
//
// In raft, paxos, vsr and zab the replicas compare the results of Apply all the time. The leader logs a checksum 30 s after a
// command, so a difference shows within about a minute. An idle group logs nothing, and a busy group one checksum in 30 s.
//
// A replica with other results logs an error, and sends the event [Diverged]. Raft and Paxos count it in Metrics.Diverged. The
// replica goes on, because a deploy that changes only an error text has the same effect, also in the replay after a restart.
// Only another verdict of kv.Config.Validate stops a replica. "Compare the states of the replicas" in docs/groups.md has the repair.
//
// The comparison cannot see equal results with unequal states, such as a wrong write that returns "ok". [Driver.CompareStates]
// finds those. It also misses the commands between a restored snapshot and the next checksum. A leader of release 7 logs no checksum.
//
// Byzantine groups compare their states at each snapshot instead. In epaxos, and with your own [Core], call CompareStates.
//
// # Deploy a new command
//
// An old replica that skips an unknown command diverges. To prevent that, switch a new command on through the log:
//  1. Make the new version an [Upgrader], with a higher number in Rules. The old version need not be an Upgrader.
//  2. Keep the switch in the state, and in the snapshot. Before the switch, Apply must have the old version's effects and results,
//     also for the new command. The old version must be able to restore the snapshots from before the switch.
//  3. Restart the nodes with the new version, one at a time. When all members run that same version, the cluster commits the switch
//     by itself. A member that is down can delay the switch.
//  4. Let Query report the switch, and propose the new command only after a Read has seen it.
//
// A node can go back until the last member starts the new version. After that, an old version stops or diverges.
// The example of [Upgrader] has such a state machine. The program examples/httptransport is a whole service with typed commands
// and such a deploy.
//
// # Which one?
//
// Up to f of the n replicas can be faulty. The table gives the messages of one commit without batches, and the round trips until a
// proposer at the leader has the result. A commit waits for a majority, or for 2f+1 replicas if faults are Byzantine.
//
//	package     faults     replicas  messages       round trips       leader            paper
//	raft        crash      2f+1      2(n-1)         1                 elected           Ongaro and Ousterhout 2014
//	paxos       crash      2f+1      2(n-1)         1                 elected           Lamport 1998; Howard et al. 2016
//	epaxos      crash      2f+1      3(n-1)         1; 2 on conflict  none              Ryabinin et al. 2025
//	pbft        Byzantine  3f+1      about 2n(n-1)  1.5               until it fails    Castro and Liskov 1999
//	hotstuff    Byzantine  3f+1      7(n-1)         3                 until it fails    Yin et al. 2019
//	tendermint  Byzantine  3f+1      about 2n(n-1)  1.5 to 2          one for a block   Buchman et al. 2018
//
// Use [github.com/coterie-go/coterie/consensus/raft] unless one of these reasons holds:
//   - Use [github.com/coterie-go/coterie/consensus/paxos] for quorums that are not majorities, for example a small quorum
//     for commits and a large one for elections.
//   - Use [github.com/coterie-go/coterie/consensus/pbft] if the replicas belong to parties that do not trust each other. It
//     costs signatures and more replicas.
//
// Only raft and paxos can change their members. Raft also has learners, witnesses and leadership transfer.
//
// Three of these packages have a Node, but are for study:
//   - Package [github.com/coterie-go/coterie/consensus/epaxos] suits clients in several regions whose commands mostly
//     commute. It has no log, so it has its own StateMachine and Node. With 7 replicas its single round trip needs 5 of them.
//   - Package [github.com/coterie-go/coterie/consensus/hotstuff] suits many Byzantine replicas, and
//     [github.com/coterie-go/coterie/consensus/tendermint] a group in which no party may control the order for long.
//
// The other protocols have only a Core:
//
//	package          purpose    faults     decides        protocol
//	vsr              for study  crash      a log          Viewstamped Replication: rotating primaries
//	zab              for study  crash      a log          Zab: the broadcast of ZooKeeper
//	paxos.FastSynod  for study  crash      one value      Fast Paxos: one round trip from any proposer
//	agreement        for study  crash      one value      Ben-Or: random choices in place of timeouts
//	agreement        for study  Byzantine  one value      oral messages OM(m), and Dolev-Strong with signatures
//	blockchain       for study  Byzantine  nothing final  proof of work, stake and delegated stake
//
// The program examples/consensus measures epaxos and all protocols with a log on the same networks.
//
// # Guarantees
//
// On a Core that meets the contract:
//   - Every replica applies the same commands in the same order, each once, with the same Entry.Time, which never goes
//     back.
//   - A proposal that returned nil has been applied, and every later Read on any replica sees it. A proposal that returned
//     [coterie.ErrUnknownOutcome] may have been applied, or may be applied later.
//   - A command of a Proposer or a [Session] is applied exactly once while its session lives, however often it is sent, across leaders,
//     restarts and snapshots (Ongaro, Consensus: Bridging Theory and Practice, 2014, §6.3). After the session has expired the
//     error is [ErrSessionExpired], and the command is not applied again.
//   - After a restore from a backup no session id is reused. This needs a Core that emits [Upgraded].
//   - The memory for waiting calls is bounded by [Config].MaxPending and MaxPendingBytes, and by limits of the Core. The
//     memory for sessions is bounded by [Config].MaxSessions and MaxSessionBytes.
//
// # Faults
//
// Each protocol documents the node and network faults that it tolerates. The driver handles these:
//   - A replica stops if its journal fails, if a snapshot's checksum is wrong, or if a newer version has written the
//     log. [Driver.Done] and [Driver.Err] report that.
//   - A failed snapshot is logged, and retried with a backoff of 1 s to 30 s.
//   - A replica that finds its snapshot damaged or missing during a transfer logs that, and writes a new snapshot.
//   - While the leader's wall clock is ahead, sessions and leases expire early. [Config].Clock has the bounds.
package consensus
