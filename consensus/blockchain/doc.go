// For study: package blockchain is Nakamoto's consensus by the heaviest chain, with proof of work, stake or delegated stake. For a
// service use consensus/pbft, whose decisions are final.
//
// A [Core] is one node, for transport/sim. Its [Rule] says which node may make the next block: [Work], [Stake] or [Delegated].
// A block can be undone. So the events are [Extended] and [Reorganized], and there is no coterie.Replica. [DoubleSpend] gives the
// risk of trusting a block. A [Slasher] finds validators that vote for conflicting checkpoints.
//
// # Guarantees
//
//   - A node follows the valid branch with the most work, which need not be the longest branch. In a tie it stays.
//   - Connected nodes converge on all but the newest blocks, if blocks travel much faster than they are made, and
//     the forks fit in Config.MaxForkBytes.
//   - A node takes a block from a clock that is up to half an Interval ahead. A miner builds on that block at once.
//   - A block is durable before it is announced. A node signs one block for a slot, also after a restart.
//
// An attacker with more than half of the power can undo any block. Less than half does not make mining fair: selfish miners
// withhold blocks, and gain more than their share below half of the power. A third is enough, and less with good connections.
//
// # Limits
//
//   - Transactions are opaque bytes. There is no currency, so the application must judge conflicts and repetitions.
//   - Peers and stakes are fixed. The order of the producers by stake is public, so an attacker can silence the next producer.
//   - A block from a clock that is over half an Interval ahead counts only later. When that clock is corrected, its miner
//     rests until a branch of the other miners wins. If all miners were ahead, the chain rests until the time of its tip.
//     A producer by stake always rests until the time of its last block, because it must not sign a slot twice.
//   - Signed blocks cost nothing to make. Stolen old keys can rewrite a chain by stake.
//   - All blocks stay in memory and in the journal. Each peer may add Config.MaxForkBytes of losing blocks, and 1 MiB of
//     waiting transactions. Waiting transactions are not durable.
//
// # Papers
//
// Nakamoto, Bitcoin: A Peer-to-Peer Electronic Cash System, 2008.
//
//nolint:revive,godoclint,staticcheck // the comment must begin with the warning, not with the name
package blockchain
