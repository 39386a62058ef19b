// Package merkle finds the keys in which two replicas differ, at a cost proportional to the difference and not to the
// number of keys.
//
// Use it for anti-entropy: background repair of a store whose replicas may miss writes. Replication through a log, a
// leader or consensus has its own way to catch up, and does not need it.
//
// Keep a [Tree] next to each replica, and update it on each write. The in-memory network is from package
// [github.com/coterie-go/coterie/transport]. Error checks are omitted.
//
//	ours, err := merkle.New(merkle.Config{}) // a *merkle.Tree
//	theirs, err := merkle.New(merkle.Config{})
//	ours.Set("x", []byte("v1")) // the key and its version, or the value itself
//	theirs.Set("x", []byte("v2"))
//	for key, side := range merkle.Diff(ours, theirs) { // in one process
//		fmt.Println(key, side) // x both
//	}
//
//	network := transport.NewNetwork(transport.NetworkConfig{}) // or between nodes
//	a, err := merkle.Start(merkle.SyncConfig{Tree: ours, Transport: network.Join("a")})
//	defer a.Close()
//	b, err := merkle.Start(merkle.SyncConfig{Tree: theirs, Transport: network.Join("b")})
//	defer b.Close()
//	err = b.Update(ctx, func(tree *merkle.Tree) { tree.Delete("x") }) // the node now owns its tree
//	differences, _, err := a.Sync(ctx, "b")                           // the second result is the Stats
//	for _, d := range differences {
//		fmt.Println(d.Key, d.Side) // x left
//	}
//
// The package only reports keys. Your store compares and copies the values, and decides how to keep deletions (see
// [Tree.Delete]). Only the initiator of an exchange learns the differences, which is enough to repair both sides:
//   - [Left]: only the initiator, or the first tree of Diff, has the key. Send its value.
//   - [Right]: only the peer has the key. Fetch its value.
//   - [Both]: the versions differ. Send and fetch, and keep the newer value.
//
// The loop over [Diff] may repair either tree.
//
// # Tasks
//
//   - Load many keys at startup: [Build].
//   - Track writes: [Tree.Set] and [Tree.Delete], inside [Node.Update] once a node runs.
//   - Check whether two trees are equal: compare the results of [Tree.Root] with ==.
//   - Compare periodically in the background: set [SyncConfig].Peers and Found on each node that must learn the
//     differences.
//   - Carry the messages in your own protocol: [Exchange] on the initiator, and [Answer] on the peer.
//   - Run exchanges in a simulator or your own host: [Core].
//
// # Guarantees
//
// If neither tree changes meanwhile, an exchange that ends without an error reports exactly the keys that differ. It
// reports each key once, with the correct side. This holds when messages are lost, duplicated, delayed or reordered,
// and when either node restarts, with or without its tree. Clocks only affect retries and timeouts.
//
// Writes during an exchange may be missed until the next exchange, or reported with an outdated side. So treat a
// difference as a reason to compare the values and keep the newer one, by the store's rule. Then no value is lost.
//
// Hash collisions are the exception:
//
//   - A digest has 61 bits. A changed version goes unnoticed with a probability of 2^-61.
//   - Two contents that differ in several keys have the same sum and moment, 122 bits, with a probability of 2^-122.
//   - Several differences look like one other key with a probability below 10^-12, for a million keys.
//
// A Byzantine peer can only report false differences and hide real ones. Its messages are bounded and validated, and an
// exchange with it terminates. Clients that choose keys or versions can force collisions. Against them, use [SHA256]
// with [Config].Secret, and encrypt the link: see [Hash].
//
// # Costs
//
// The tree is not persisted: build it from the store, before or while the node runs. It takes 32 to 50 bytes per key,
// plus the key. Under steady deletes it takes about 65 bytes per key, and up to 80. A tree of some thousand keys can take over 100.
// Set and Delete take O(log n), and the tree is never rebuilt. An exchange costs:
//
//   - Equal trees: one message with a fingerprint each way, 70 bytes.
//   - One differing key: one or two rounds, 120 to 600 bytes.
//   - Up to about 40 keys: two to four rounds, using a set reconciliation sketch.
//   - More keys: about 32 bytes per differing key, by comparing ranges, in about ten rounds for a thousand keys. A key
//     that the peer has to send takes 10 more bytes, plus the key itself.
//
// Sending the differences to the peer as well would double the bytes.
//
// # Papers
//
//   - Meyer, "Range-Based Set Reconciliation" (arXiv 2212.13567, 2022), for the exchange by ranges and for fingerprints
//     that are sums
//   - Yang, Gilad and Alizadeh, "Practical Rateless Set Reconciliation" (arXiv 2402.02668, 2024), for the sketch
//   - DeCandia et al., "Dynamo" (2007, section 4.7), for anti-entropy by trees
//   - Wagner, "A Generalized Birthday Problem" (CRYPTO 2002), for the attack on sums
package merkle
