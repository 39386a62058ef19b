// Package shard assigns keys to shards by range or by list, in a map that changes while clients run.
//
// Use ranges for a store with ordered scans, and a list for data that is bound to regions or tenants. For sharding by hash
// use hashring.Table. The package has no I/O and no clock. The program examples/shard -ranges is a whole store.
//
//	m, err := shard.NewRanges("a") // one shard with all keys, at owner a
//	m, err = m.Split("m")          // ["","m") and ["m",)
//	m, err = m.Move(m.Locate("zebra").ID, "b")
//
// The [Map] lives in a store with compare-and-set, such as consensus/kv. Nobody may use a changed map before it is stored there.
// A client finds a shard by its [Router], and sends the shard's [Ref] with each request. The owner calls [Map.Check].
// If the Ref has a higher epoch than its map, the owner first reads the stored map.
// It takes a map only if [Map.Follows] accepts it, and saves it on its own disk before it uses it.
//
// # Moving a shard
//
//  1. Store the result of [Map.Move]. Copy the data while the old owner serves.
//  2. Store the result of [Map.Seal].
//  3. Copy the remaining writes and deletions, even if there are none: this request makes the old owner save the seal.
//  4. Store the result of [Map.Switch]. The new owner serves when it has that map.
//
// After a crash, a mover continues from the shard's [State] in the stored map. The owners keep these rules, under the lock of their map:
//
//   - Both owners call [Map.CheckCopy] for each chunk of a copy. The new owner makes the chunk durable before it answers.
//   - The new owner saves [Shard].Move and the position of the copy. It takes only the chunk that begins at this position.
//   - At the first chunk of a move, the new owner deletes its old keys of that shard. Otherwise deleted keys could return.
//   - Apart from that, a node discards the data of a key only while its saved map names it neither owner nor target.
//   - A node without a saved map rejects a map that names it as an owner, or as the target of a sealed shard: it has lost its disk.
//     The bootstrap of the store is the one exception.
//
// # Guarantees
//
//   - The shards cover every key exactly once. No ID is used again.
//   - With the steps above, at most one owner accepts a key, and a crash at any step loses no acknowledged write.
//   - [Router.Do] never sends the same Ref twice.
//
// # Limits
//
//   - A move waits while the old owner is unreachable. To survive its loss, give the shard several owners.
//     They must act as one owner: a replicated group that keeps the map in its log. A target that is an owner already gets no copy.
//   - A sealed shard serves neither reads nor writes. If the new owner fails or loses its disk, call [Map.Cancel].
//   - After a restore of the map's store, store the newest map of all owners before any change. Owners reject the restored map,
//     and also its successors, until these have changed each shard that differs. Create each Router again too.
//   - A change takes time in proportion to the shards and the listed values. A rejection may carry all values of a list.
//   - The whole map is one value of your store. With bounds of 16 bytes and short names, 30,000 ranges fit the default limit of consensus/kv.
package shard
