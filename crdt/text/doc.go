// Package text is a text that many replicas can edit at once. It has cursors that stay at their places, undo, and
// change notifications for an editor. It is a Fugue tree with runs of characters (Weidner and Kleppmann, "The Art of
// the Fugue", 2023).
//
// Two replicas edit concurrently, and exchange their deltas. The discarded results are errors.
//
//	var a, b text.Text
//	start, _ := a.Insert("a", 0, "Dear ,") // replica ID, position, text
//	_ = b.Merge(start)
//	x, _ := a.Insert("a", 5, "Ann")
//	y, _ := b.Insert("b", 5, " & Bob")
//	_ = a.Merge(y)
//	_ = b.Merge(x)
//	fmt.Println(a.String()) // Dear Ann & Bob,
//
// [Text.Delete] takes the replica ID, a position and a number of characters.
//
// A local edit returns a Delta, a few bytes for a keystroke. Merge accepts deltas in any order, and stores deltas whose
// predecessors are missing. Since returns the difference to another replica's version; for the zero version it returns
// the whole text. Use crdt.List for lists of other values than characters, and a register for strings that are always
// replaced as a whole.
//
// # Guarantees
//
// Replicas that have merged the same deltas have the same text. Characters typed in a row, forwards or backwards, stay
// together. This holds even if others type at the same position at the same time. A deletion removes only characters
// that its replica had seen. A malformed Delta gives an error and changes nothing.
//
// An undo restores the text before a step. This works even if others have undone overlapping deletions, or if the
// deleted text was collected. Anchors lead to the restored characters. [History] states the limits.
//
// # Collection
//
// Deleted text is collected by the rule of causal stability in package crdt. A replica can miss a collection, because
// it was evicted or restored from an old copy. Then [Text.Since] rejects its version with [ErrBehind], and [Text.Merge]
// rejects its changes that depend on collected characters. Two steps repair this, and no typed text is lost:
//
//  1. The absent replica merges the whole text of another replica.
//  2. Each replica that rejects a change merges the whole text of the change's sender.
//
// Package gossip does both steps. They have two limits:
//   - Two replicas that have each collected without the other cannot merge. Merge returns ErrBehind on both.
//   - A replica that may be out of date must call [Text.Plain] with true until step 1 is done. Otherwise its undo can
//     restore a character that others have since deleted twice, and the replicas may disagree on that character.
//
// # Cost
//
// An edit takes O(1) near the previous edit and O(log n) elsewhere, without allocation. Local and remote edits take under a
// microsecond; see the [benchmark results]. A text takes some 12 bytes per character in memory. Its encoding is smaller than its UTF-8. Deleted
// characters cost memory per run, and none after Stable has collected them. The deleted text itself is freed at once.
//
// # Fault model
//
// Ids are unique, replicas are not Byzantine, and a replica that lost its state uses a new id, as with all types of
// package crdt.
//
// [benchmark results]: https://github.com/coterie-go/coterie/blob/main/benchmarks/RESULTS.md#benchmarktextreplay
package text
