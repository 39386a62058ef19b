// Package suzuki is for study: mutual exclusion among peers by one token per name. A node asks for the token by broadcast.
// A service takes lock/leased; package lock lists the reasons.
//
// It suits a few peers with few names, where one node often enters again and again. An entry costs no message if
// the node has the token, and n messages otherwise: n-1 requests and the token. The next holder enters one message
// delay after the previous one left.
//
// Do not use it in these cases:
//
//   - There are many nodes, because every node receives every request.
//   - Names are created dynamically, because a name is remembered forever.
//   - Two holders at once must be impossible: see lock/leased, or set Config.Lost negative.
//
// # Guarantees
//
// Links may lose, repeat, delay and reorder messages, and nodes may crash and restart with their journals.
//
// With Config.Lost negative, tokens are never regenerated. Then two nodes never hold a name at once, and each entry's
// token is larger than all before it, with any behaviour of links and clocks and with any crashes. A name is blocked
// while one of three nodes is down or cut off from the waiting node. These are the node that has its token, the next node
// in its queue, and the node to which the token was sent.
//
// Otherwise, by default, a lost token is regenerated. A name is then blocked for a little more than Lost for each
// crashed node to which the token is sent. It is blocked forever only without a majority.
//
// Regeneration has a price. A holder, or a node with an idle token, may be cut off or paused and not learn of the new
// epoch. Until it hears from the others, it may hold the name, or enter again, beside a holder of the new epoch. Its
// token is then lower than a token that was given before. Two nodes never have equal tokens, and a lock.Fence that has
// seen the newer epoch rejects the older one. So the Fence admits no old holder after the first holder of the new
// epoch.
//
// The maker of the new token repeats the news, at every interval of Lost and until it restarts, to the peers that did
// not promise. A holder that learns of the new epoch gets lock.Forfeited.
//
// No algorithm that enters with no message, or with n, can exclude this and also survive a crash without clocks. To
// know that no newer token exists, a node would have to ask a majority at each entry.
//
// Not tolerated: Byzantine peers, and peers with different Config.Peers, MaxNames or sign of Config.Lost.
//
// # The algorithm
//
// Each node keeps RN, the highest request number that it has heard from each node. The token has LN, the number of each
// node's request that was satisfied last, and a queue. A node that leaves appends all nodes with RN over LN to the
// queue and passes the token to its head (§3 of the paper). Requests are served in the order in which the token finds
// them. At the beginning the token of a name is at a node that all nodes compute from the name.
//
// A request that waits longer than Config.Resend is repeated, even when nothing was lost, because a waiting node gets
// no message. The pause doubles up to eight times Resend. A node that passed the token on keeps a copy. It sends the
// copy again if another node repeats a request and there is no sign that the token arrived. Each token has an epoch and
// a sequence number that counts its passages and entries. A node accepts only a token that is newer than all it has
// had, so copies do no harm. Core.Stats counts the repeats apart from the paper's messages.
//
// Paper: I. Suzuki and T. Kasami, "A distributed mutual exclusion algorithm", ACM TOCS 3(4), 1985. The regeneration of
// a lost token is an addition.
//
// # Crashes
//
// A node saves its token before it reports an entry and before it passes the token on. A restarted node still has the
// token, but holds nothing and asks for nothing. Request numbers begin with the node's incarnation, which is saved. The
// numbers of a restarted node are therefore new without a save for each. The journal must not be lost; a node whose
// disk was wiped must return under another name, with all peers reconfigured.
//
// # Regeneration
//
//  1. A node has waited for Lost without a sign of life of a holder. It asks all peers to promise that they reject
//     tokens of epochs lower than a new one. This is the rule of Paxos' first phase; epochs differ by node.
//  2. A node that promises gives up an idle token. A node in its critical section reports this instead, which delays
//     the new token by Lost.
//  3. When a majority of all peers has promised, and the others were silent for at least eight times Resend, the node
//     makes a token of the new epoch.
//
// The fencing token of an entry is the epoch in the high 24 bits and the sequence number in the low 40. Within an epoch
// it rises by construction, and each epoch is above all epochs that a majority had promised before.
package suzuki
