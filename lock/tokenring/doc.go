// Package tokenring is for study: mutual exclusion by a token for each name that travels along a logical ring. Only the node
// with the token may hold the name. A service takes lock/leased; package lock lists the reasons.
//
// It suits many peers that want a name again and again. When all want it, an entry costs one message, less than in any
// other algorithm among peers. Where a name is wanted seldom, lock/suzuki finds the token faster. A crash blocks the name
// until a failure detector reports the dead node.
//
// # Guarantees and faults
//
// Links may lose, repeat, delay and reorder messages. A restarted node holds nothing and is known by its incarnation: a
// token sent to an earlier incarnation is rejected.
//
// Safety means that there are never two holders and that tokens always rise. It needs no clock and survives all these
// faults. There is one condition: a peer that holds the token, or is about to receive it, must not be called Dead.
//
// If such a peer is called Dead, as in a partition, two nodes may hold a name at once. Their tokens differ, and the
// token of the newer epoch is larger. A lock.Fence that has seen the larger token rejects the other. The overtaken
// holder is told (Forfeited) when it learns of the newer token.
//
// A crashed peer that is not called Dead blocks until it is back: a name while the token must pass the peer, and every
// regeneration. A cut link between neighbours, or from a claimant to a peer, has the same effect. The crash of a peer
// that is called Dead is survived, as long as a majority of all peers runs and can communicate. Without a call of
// Liveness no peer is ever considered dead.
//
// Names are not granted in the order of the requests, but the token goes round and passes over no peer. A node with a
// wiped disk must not return under its old ID.
//
// # Limits
//
// Every name ever used takes memory on every node for good, and a record after it was regenerated. A node that knows
// Config.MaxNames names rejects others. Acquire of a further name returns coterie.ErrOverloaded on that node, and waits
// on a node that still accepts the name. Use a fixed set of names.
//
// # Messages
//
// Without faults an entry costs:
//
//   - 0 messages where the token rests.
//   - 2 to 2(n-1) messages otherwise: if the token rests d peers back, d wants and d passes of the token.
//   - 1 message where all peers always want the name, because a peer that leaves and wants the name again says so in
//     the token.
//
// The token of a new name costs 4(n-1) more messages, once. A peer that waits longer than Config.Resend asks all others
// for the token, which costs 2(n-1) messages. It repeats this at growing intervals, up to 16 times Resend.
//
// # The ring at rest
//
// Le Lann's token circulates forever. Here the token rests where it was used last. A peer that wants the token sends a
// want to its predecessor. The want travels against the ring until it meets the token or a peer that has asked already.
// The token then travels along the ring. An idle ring sends nothing and has no timer.
//
// # A lost token
//
// No message is acknowledged, so a lost message or a crash of the holder loses the token. Then the token is
// regenerated:
//
//  1. A peer that waits too long asks every peer for the token (probe).
//  2. If all answer, none has the token and it has not moved since the previous probe, the peer claims a new epoch.
//  3. A peer without the token promises, durably, to reject tokens of earlier epochs. A peer with an unused token
//     gives it up and promises. A holder keeps the token, and promises when it leaves.
//  4. The claim succeeds when a majority of all peers, and every peer that Liveness does not call Dead, have promised.
//     Then no other token of the name can be used any more, and the claimant makes a new one.
//
// Each epoch number belongs to one claimant, and the highest claim wins.
//
// A token is epoch<<36 + sequence, and rises with each entry. Only a new epoch and a restart are saved, not each pass.
// An epoch ends after 2^36 passes and entries. There are 2^28 epoch numbers for each name, which its n peers share.
//
// # Paper
//
// Le Lann, "Distributed systems: towards a formal approach", IFIP Congress 1977, §§3-4.
package tokenring
