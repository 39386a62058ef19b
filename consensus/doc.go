// Package consensus has the contract of consensus protocols, and the driver that makes a [coterie.Replica] of any of them.
//
// Use consensus where all nodes must apply the same commands in the same order:
//   - For ready-made keys, queues and locks, call [github.com/coterie-go/coterie/consensus/embed.Start].
//   - To replicate a [coterie.StateMachine] of your own, call [github.com/coterie-go/coterie/consensus/raft.Start].
//   - To reach a cluster from a process without a node, call [Dial].
//   - For a protocol of your own, write a [Core]. [StartNode] opens a disk and a network for it.
//
// Other packages are better for many small writes without order among them, or for more data than one disk holds. Package
// [github.com/coterie-go/coterie/replication] compares them.
//
// # Which one?
//
// Of n replicas f can be faulty. The table gives the messages of one commit without batches, and the round trips until a
// proposer at the leader has the answer. A commit waits for a majority, or for 2f+1 replicas if faults are Byzantine.
//
//	package     faults     replicas  messages       round trips       leader            paper
//	raft        crash      2f+1      2(n-1)         1                 elected           Ongaro and Ousterhout 2014
//	paxos       crash      2f+1      2(n-1)         1                 elected           Lamport 1998; Howard et al. 2016
//	epaxos      crash      2f+1      3(n-1)         1; 2 on conflict  none              Ryabinin et al. 2025
//	pbft        Byzantine  3f+1      about 2n(n-1)  1.5               until it fails    Castro and Liskov 1999
//	hotstuff    Byzantine  3f+1      7(n-1)         3                 until it fails    Yin et al. 2019
//	tendermint  Byzantine  3f+1      about 2n(n-1)  1.5 to 2          one for a block   Buchman et al. 2018
//
// Take [github.com/coterie-go/coterie/consensus/raft] unless one of these reasons holds:
//   - Take [github.com/coterie-go/coterie/consensus/paxos] for quorums that are not majorities, for example a small quorum
//     for commits and a large one for elections.
//   - Take [github.com/coterie-go/coterie/consensus/pbft] if the replicas belong to parties that do not trust each other. It
//     costs signatures and more replicas.
//
// Only raft and paxos can change their members. Raft also has learners, witnesses and a hand-over of the leadership.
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
//	vsr              for study  crash      a log          Viewstamped Replication: primaries by turns
//	zab              for study  crash      a log          Zab: the broadcast of ZooKeeper
//	paxos.FastSynod  for study  crash      one value      Fast Paxos: one round trip from any proposer
//	agreement        for study  crash      one value      Ben-Or: random choices in place of time-outs
//	agreement        for study  Byzantine  one value      oral messages OM(m), and Dolev-Strong with signatures
//	blockchain       for study  Byzantine  nothing final  proof of work, stake and delegated stake
//
// The program examples/consensus measures epaxos and all protocols with a log on the same networks.
//
// Two state machines are ready to use: package [github.com/coterie-go/coterie/consensus/kv] is a key-value store, and package
// [github.com/coterie-go/coterie/consensus/mq] is a message queue. Package [github.com/coterie-go/coterie/consensus/embed]
// runs both on one Raft node, from one Config.
//
// # Who may propose
//
// Every node, by a [Proposer]. In raft and paxos its commands reach the leader over the connections of the nodes, and are
// applied exactly once. A plain Propose is one try at one node. If another node leads, the error is a
// [*coterie.NotLeaderError]. Every node answers reads.
//
//	proposer := consensus.NewProposer(node) // keep it for all commands
//	result, err := proposer.Propose(ctx, command)
//
// A process without a node proposes by a [Client], to servers beside the nodes:
//
//	server, err := rpc.NewServer(rpc.ServerConfig{ID: "a", TLS: identity}) // beside each node
//	consensus.Serve(server, node)
//	go server.Serve(listener)
//
//	cluster, err := consensus.Dial(ctx, consensus.ClientConfig{ID: "client", Identity: identity, Addrs: addrs}) // of the servers
//	result, err := cluster.Propose(ctx, command) // applied exactly once
//
// [Handler] serves a replica over HTTP. With [Watchable], reads can wait for changes.
//
// # Leaders and local reads
//
//   - For work that only the leader does, follow [Driver.Leadership]. Begin with [Driver.Barrier], and check by [Driver.VerifyLeader].
//   - To read your own write on another node, pass the index of [Driver.ProposeIndexed] to [Driver.WaitApplied].
//   - [Driver.ReadStale] saves the round trip of a read, and bounds the age of the answer.
//
// # Guarantees
//
// On a Core that keeps the contract:
//   - Every replica applies the same commands in the same order, each once, with the same Entry.Time, which never goes
//     back.
//   - A proposal that returned nil has been applied, and every later Read on any replica sees it. A proposal that returned
//     [coterie.ErrUnknownOutcome] may have been applied, or may be applied later.
//   - A command of a Proposer or a [Session] is applied exactly once while its session lives, however often it is sent, across leaders,
//     restarts and snapshots (Ongaro, Consensus: Bridging Theory and Practice, 2014, §6.3). After the session has expired the
//     error is [ErrSessionExpired], and the command is not applied again.
//   - After a restore from a backup no id of a session is given again. This needs a Core that emits [Upgraded].
//   - The memory for waiting calls is bounded by [Config].MaxPending and MaxPendingBytes, and by limits of the Core. The
//     memory for sessions is bounded by [Config].MaxSessions and MaxSessionBytes.
//
// # Faults
//
// The Core says which faults of nodes and networks it survives. The driver adds these:
//   - A replica stops if its journal fails, if the checksum of a snapshot is wrong, or if a newer version has written the
//     log. [Driver.Done] and [Driver.Err] tell that.
//   - A snapshot that cannot be written is logged, and tried again after a pause that grows from 1 s to 30 s.
//   - A replica that finds its snapshot damaged or gone while it sends it logs that, and writes a new snapshot from its state.
//   - A wall clock can be wrong. While a node with a clock that is ahead leads, sessions and leases end early. After the
//     clock was corrected they end at most a fifteenth of their time and one second late. A clock that leaps ahead by more
//     than 25 hours counts only after 15 minutes; see [Config].Clock.
//
// # State machines
//
// A StateMachine can have the methods of [Checker], [Settler], [SettleChecker], [Setter], [Upgrader], [Kinded], [Restorable],
// [Advancer] and [Waitable], and a method Deadline. Package [github.com/coterie-go/coterie/consensus/consensustest] checks a
// StateMachine of your own. [Driver.CompareStates] finds a replica whose state differs.
//
// A state that outgrows memory lives in a database on each node; see [Batcher] and [Durable].
//
// # A loop of your own
//
// The driver makes its decisions in pure code. [Driver] runs that code on goroutines, and [Inline] runs it within the calls
// of [github.com/coterie-go/coterie/transport/sim]. You can also run a Core in a loop of your own. The comment of [Core]
// lists the events, [SnapshotFiles] does the work with files, and an example shows a whole loop.
package consensus
