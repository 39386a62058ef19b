// Package tendermint is for study: by Tendermint consensus, 3f+1 replicas agree on one log although f of them are Byzantine.
//
// A service takes consensus/pbft, or consensus/raft where machines only crash.
//
// The protocol suits replicas that do not trust each other, if no party may control the order for long: each block has another
// proposer. With many replicas, consensus/hotstuff sends fewer messages. The package is not a blockchain framework, and does not
// speak the protocols of CometBFT.
//
// [Start] runs a replica, which its caller trusts. [Dial] makes a client that trusts no single replica. Keys and clients follow
// the rules of consensus/pbft.
//
// # Guarantees
//
// At most f of 3f+1 replicas may be Byzantine. The others may crash and restart with their journal. Messages may be lost,
// repeated, delayed and reordered. A replica that loses its disk counts as Byzantine until its way back has ended.
//   - Correct replicas execute the same commands in the same order, each once, regardless of the network.
//   - Proposals and reads at correct replicas are linearizable.
//   - The lock, the valid block and the last votes are one durable record, saved before a vote leaves.
//   - Once messages arrive in time, each height is decided. Replicas repeat their votes and pass on the proofs of their locks.
//   - A replica without a link to one proposer commits within two timeouts. It fetches the blocks of that proposer from
//     a peer, so the other replicas do not wait for it.
//   - A replica that sends but hears nobody slows the others for five timeouts at most, counted from the first command.
//
// # Reports of faults
//
// A replica reports only contradictions that signatures prove, so f faulty replicas cannot make it accuse a correct one.
//   - Two different votes of a peer for one step cause a warning, and count in Metrics.DoubleVotes. A replica compares the
//     newest 256 votes of each peer that it has received since its start, alone or in certificates.
//   - More than f faults can fork the history. A certificate that contradicts a committed block in memory causes an error in the
//     log, and counts in Metrics.Diverged.
//
// # Lost disks
//
// Start the replica with its key, and an empty directory or an older copy. Peers that have met a later start drop its votes until
// the group has committed one new request of it. That needs a quorum of other replicas, or else Config.AcceptJournal.
// So replace one disk at a time: go on when a write at the replica has succeeded, and Metrics.Rejoining is false.
//
// # Limits and costs
//
//   - A block takes one and a half round trips and 2n(n-1) signed messages. Blocks do not overlap. An idle group makes none.
//   - A proposer that is silent or hears nobody costs one Config.Timeout, and one round trip at each later turn. A Byzantine
//     proposer can cost up to two timeouts at each turn.
//   - A replica keeps at most 8 waiting requests and 12 early messages of each peer.
//   - A link should carry the longest block in a tenth of Config.Timeout. A slower link costs repeated messages and leaders.
//   - The members never change, and each has one vote.
//   - The state machine and the bytes of its snapshots must be deterministic. A late replica takes only a snapshot that f+1
//     replicas attest. The snapshot moves in chunks, with 2 MiB in flight.
//   - The log between two snapshots is Config.SnapshotBytes, or from half to twice the size of a larger state.
//   - A replica replaces a damaged snapshot by filling the log up to the next one, with at most Config.SnapshotBytes.
//   - Chunks of snapshots shrink to the limit of the transport. Blocks travel in fragments.
//   - The log stays in memory for two such intervals, and for up to ten while snapshots wait for peers.
//   - A Byzantine replica can propose commands, end sessions, and move the log's clock ahead, so that leases end early.
//   - Three things begin once all replicas have run at one moment. A silent replica delays them.
//     Entries get their Unique, large states get fewer snapshots, and sessions get only limits that a quorum has had.
//   - To compare settings and limits, each replica sends each peer one short message a second. The limits of sessions change
//     only while all replicas run.
//   - With Config.Insecure in place of TLS, an outsider can read all messages and delay late replicas. It cannot forge votes.
//
// # Papers
//
// Buchman, Kwon and Milosevic, The latest gossip on BFT consensus, 2018, arXiv 1807.04938. Here a proposal is also the
// proposer's prevote, which saves a signature.
package tendermint
