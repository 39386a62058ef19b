// Package hotstuff is for study: by chained HotStuff, 3f+1 replicas agree on one log although f of them are Byzantine.
//
// A service takes consensus/pbft, or consensus/raft where machines only crash.
//
// The protocol suits many replicas that do not trust each other. Votes go only to the leader, so the messages of a commit grow
// linearly with the group. With few or distant replicas, consensus/pbft is better: it needs half the round trips.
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
//   - A vote is durable before it leaves, so a replica never contradicts itself after a restart.
//   - A leader stays while it commits. A leader that is silent or passes over a replica's requests is replaced.
//   - Once messages arrive in time, commits go on within f+1 views.
//   - A replica without a link to the leader commits within two timeouts, because its peers pass its requests on.
//   - A replica that sends but hears nobody slows the others for five timeouts at most.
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
//   - A commit takes three round trips and 7(n-1) messages. Under load the blocks overlap, and each takes 2(n-1) messages.
//   - A certificate is 2f+1 ed25519 signatures, not a threshold signature. The bytes and the checks therefore grow with n².
//   - A change of the view takes n² small messages. An idle group sends as many, four times in a Config.Timeout.
//   - A replica keeps at most 8 waiting requests of each peer, and 8 early proposals.
//   - Without a link to the leader, a replica learns of commits only by asking its peers, up to four times in a timeout.
//     It has four requests of up to Config.MaxBatchBytes in flight, so commands beyond that load wait longer.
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
// Yin, Malkhi, Reiter, Gueta and Abraham, HotStuff: BFT Consensus with Linearity and Responsiveness, 2019. The paper can change
// the leader with each block. A commit then needs four correct leaders in a row, and one silent replica of four stops the group
// (Giridharan et al., BeeGees, 2023). For that reason a view here has many blocks.
package hotstuff
