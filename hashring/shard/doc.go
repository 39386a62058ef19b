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
// If the Ref has a higher epoch than its map, the owner first reads the stored map. So it learns of each change by the next request.
// It takes a map only if [Map.Follows] accepts it, and saves it on its own disk before it uses it.
//
// # Moving a shard
//
//  1. Store the result of [Map.Move]. Copy the data while the old owner serves.
//  2. Store the result of [Map.Seal]. The old owner saves that map, and reports the shard's epoch in it.
//  3. Copy the remaining writes and deletions. The new owner makes them durable.
//  4. Store the result of [Map.Switch]. The new owner serves when it has that map, and the old owner may delete its data.
//
// After a crash, a mover continues from the shard's [State] in the stored map. A late piece of a copy must not overwrite newer data.
// So each piece carries the Ref under which it was read, and its position in the old owner's writes. The new owner takes a piece
// only if its own map has the same Ref, and if the piece continues the copy that it has saved.
//
// # Guarantees
//
//   - The shards cover every key exactly once. No ID is used again.
//   - With the steps above, at most one owner accepts a key, and a crash at any step loses no acknowledged write.
//   - [Router.Do] never sends the same Ref twice.
//
// # Limits
//
//   - A move waits while the old owner is unreachable. To survive its loss, make the owners a replicated group that keeps the map in its log.
//   - A sealed shard serves neither reads nor writes. If the new owner fails, call [Map.Cancel].
//   - The stored map must never go back. After a restore from a backup, store the newest map of all owners before any change.
//   - A change takes time in proportion to the shards. An encoded shard takes about 12 bytes beside its bounds and names.
//     The whole map must fit into one value of your store.
package shard
