// Package paxos has Multi-Paxos, a replicated log behind [coterie.Replica], and single-decree Paxos, which chooses one value.
//
// Use the log where quorums are not majorities. Otherwise use [github.com/coterie-go/coterie/consensus/raft], which has more
// features (learners, witnesses, transfer of leadership). Byzantine nodes need
// [github.com/coterie-go/coterie/consensus/pbft].
//
// [Start] runs a [Node] on disk and TCP. Every node of a new cluster gets the same Voters and Quorums, and an ID and a folder
// of its own:
//
//	node, err := paxos.Start(paxos.Config{
//		ID: "a", Voters: voters, Dir: "/var/lib/app", StateMachine: app, // voters maps five ids to addresses
//		Quorums: func(members []coterie.NodeID) (quorum.ReadWrite, error) {
//			return quorum.FlexiblePaxos(2, members...) // two nodes commit, four elect
//		},
//	})
//	proposer := consensus.NewProposer(node) // keep it for all commands
//	result, err := proposer.Propose(ctx, command)
//
// [Config].Quorums may return any [quorum.ReadWrite]; the default is majorities. Its reads elect (phase 1), and its writes
// replicate (phase 2). A small phase 2 quorum makes commits cheap, and requires a large phase 1 quorum for elections.
//
// [Synod] chooses one value, once. Its roles [Proposer], [Acceptor] and [Learner] are plain values, for a protocol of your own.
//
// [FastSynod] is Fast Paxos, for study: one round trip for any proposer, unless proposals collide.
//
// [Core] and [Node] are Multi-Paxos: one instance of Paxos for each slot of a log, and one phase 1 for all of them.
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
// # What differs from raft
//
//   - Slots are accepted and chosen in any order. A lost message therefore delays no later vote.
//   - A new leader proposes again the values that a phase 1 quorum has accepted. Gaps get no-ops.
//   - A node that lacks chosen values asks any other node for them.
//   - A new configuration is a value of the log. It comes into force [Config].Alpha slots later, in one step from any members
//     to any other members.
//
// # Fault model
//
// Nodes crash and come back with the records that their [coterie.Journal] made durable. Links lose, repeat, delay and reorder
// messages. Clocks drift. No node is Byzantine.
//
// A cluster has a random identity, which its first leader chooses. A node that knows this identity rejects other clusters.
// Until then it rejects only a foreign node with the name of an initial voter that it has met. It follows any other leader
// that lists its name. Therefore check the addresses before the first start.
//
// A member that comes back with an empty disk only learns, as if it were down, with or without [Config].Join. So does a member on an
// older copy of its disk, once a member that met it before has recognised the copy. It votes again when a quorum without it has chosen
// a new configuration, and it has caught up. A Node that leads sees to that, once it has met every member with a release after 3.
// Otherwise let [Node.Reconfigure] remove the member and add it again. The same holds for a first voter whose first start follows
// a membership change.
//
// These are the bounds:
//   - The members with healthy disks must be both quorums, in the previous and the next configuration until Reconfigure returns.
//     So two members tolerate no lost disk: they stop, and need [Node.UnsafeRecover]. If a quorum loses its disks, writes may be lost.
//   - Only a member that has met a later start of the node recognises an older copy. The other nodes count its votes until it hears
//     of its loss. A copy from the node's last run is never recognised, nor is a copy in which the node is the only member.
//   - A wiped node that is a quorum of its [Config].Voters bootstraps a second cluster, unless it has Join.
//
// Give Join to the first node once its cluster has grown. A lone voter without data rejects requests while a cluster
// that lists it calls. With data it continues. In both cases both clusters log the conflict, and [Metrics].Problem names it.
//
// [Metrics].Problem and the log say why a cluster has no leader. If the quorum is lost for good, call [Node.UnsafeRecover].
//
// A new cluster begins when all first voters have greeted each other. If some of them are absent, the others wait for 60 election
// timeouts. An empty first voter takes the log of an existing cluster only if that cluster lists it, or is about to add it.
// If another first voter belongs to a cluster that lists the empty voter, the empty voter begins no cluster. If that cluster
// does not list it, it waits while the other voter answers, and at most ten election timeouts longer.
//
// # Limits
//
// For a node that catches up, a Node spools the log to its disk and may slow its writers, as in package raft. In the place of
// MaxLogBytes stands Driver.SnapshotBytes, or four times [Config].TrailingBytes if that is more.
//
// # Papers
//
// Lamport, The Part-Time Parliament, 1998; Lamport, Paxos Made Simple, 2001; Howard, Malkhi and Spiegelman, Flexible Paxos, 2016;
// Chandra, Griesemer and Redstone, Paxos Made Live, 2007 (leases, snapshots). Lamport, Fast Paxos, 2006.
package paxos
