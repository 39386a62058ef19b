// Package crdt provides counters, sets, flags, registers, maps, records and lists that many replicas can change
// concurrently, without coordination.
//
// Use a CRDT if replicas must accept writes during a partition. Use [github.com/coterie-go/coterie/consensus] if
// conflicting operations must be rejected, as for unique names, exact balances or locks.
//
// Choose a type by the value, and by the change that should win a conflict:
//   - A count: [GCounter] only grows. [PNCounter] also goes down, and [BoundedCounter] never goes below zero.
//   - A set: [ORSet] is the usual choice, and keeps an element that is added and removed concurrently.
//     [RWSet] drops that element, and [LWWSet] follows the later change. [GSet] only grows.
//   - One value: [LWWRegister] keeps the latest write. [MVRegister] keeps all concurrent writes for you to resolve.
//   - A flag: [EWFlag] lets on win, and [DWFlag] lets off win.
//   - A map: [LWWMap] keeps the latest value of each key. [ORMap] merges values that are CRDTs themselves.
//   - A struct: [Record] merges each field by its own type.
//   - A sequence: [List], or [github.com/coterie-go/coterie/crdt/text] for collaborative editing.
//
// Each change updates the local replica and returns a delta, a small value of the same type, for the others to merge:
//
//	var a, b crdt.ORSet[string] // two replicas; the zero value is ready to use
//	delta := a.Add("a", "milk") // "a" is the id of the replica that makes the change
//	b.Merge(delta)              // at every other replica
//	a.Merge(b.Add("b", "tea"))
//	a.Merge(b.Remove("milk"))
//	fmt.Println(a.Contains("milk"), slices.Sorted(a.All())) // false [tea]
//
//	var hits, otherHits crdt.GCounter
//	hits.Inc("a", 2)
//	otherHits.Inc("b", 3)
//	hits.Merge(otherHits) // Merge also accepts a full state
//
//	var stock crdt.PNCounter
//	stock.Add("a", 10)
//	stock.Add("a", -4)
//	fmt.Println(hits.Value(), stock.Value()) // 5 6, a uint64 and an int64
//
// Replica ids have the string type [coterie.NodeID], from package [github.com/coterie-go/coterie]. The last-writer-wins
// (LWW) types take a timestamp instead. With a timestamp from NextTime, a write wins over all merged writes, despite
// any clock skew. Registers and maps return deltas and merge in the same way:
//
//	var title crdt.LWWRegister[string]
//	title.Set(title.NextTime("a", time.Now()), "draft")
//	value, at, found := title.Get()
//
//	var settings crdt.LWWMap[string, string]
//	settings.Put(settings.NextTime("a", time.Now()), "color", "red")
//	fmt.Println(settings.Get("color")) // red true
//	settings.Delete(settings.NextTime("a", time.Now()), "color")
//
//	var carts crdt.ORMap[string, crdt.ORSet[string]]
//	carts.Update("ann", func(cart *crdt.ORSet[string]) crdt.ORSet[string] { return cart.Add("a", "milk") })
//	fmt.Println(carts.Get("ann")) // ["milk"] true
//	carts.Remove("ann")
//
// # Tasks
//
//   - Replicate a value over a network: [github.com/coterie-go/coterie/crdt/gossip] sends the deltas for you.
//   - Send or save a state or delta yourself: MarshalBinary and UnmarshalBinary.
//   - Put a CRDT in a JSON document or a database/sql column: [coterie.Stored].
//   - Copy a value: always call Clone. An assigned copy may share its state with the original.
//   - Compare two replicas: compare the bytes of MarshalBinary. reflect.DeepEqual can tell equal replicas apart.
//   - Change a [Record] inside an ORMap: [Edit].
//   - Enforce a limit without consensus: [BoundedCounter] splits it among the replicas in advance.
//   - Garbage-collect tombstones: [Stability] computes the causally stable events, called the frontier. Pass the
//     frontier to the value's Stable method.
//   - Edit text collaboratively: [github.com/coterie-go/coterie/crdt/text], or [github.com/coterie-go/coterie/crdt/ot]
//     through a server. For rich text in browsers, use Yjs.
//
// # Conflicts and costs
//
//	type            concurrent operations                       memory beyond the value            source
//	GCounter        all count                                   a count per replica                Shapiro et al. 2011
//	PNCounter       all count                                   two counts per replica             Shapiro et al. 2011
//	CausalCounter   all count; an add beside a reset also       a dot per replica                  Baquero et al. 2016
//	                keeps the earlier adds of its replica
//	BoundedCounter  all count, and never below 0                rights between pairs of replicas   Balegas et al. 2015
//	GSet            all are added                               none                               Shapiro et al. 2011
//	TwoPhaseSet     removed wins, forever                       every removed element              Shapiro et al. 2011
//	LWWSet          the later one wins                          a time per element, removed ones   Shapiro et al. 2011
//	                                                            until Stable
//	ORSet           add wins over remove                        a dot per element                  Bieniusa et al. 2012
//	RWSet           remove wins over add                        a dot per element, removed ones    Baquero et al. 2017
//	                                                            until Stable
//	EWFlag          on wins                                     a dot                              Almeida et al. 2018
//	DWFlag          off wins                                    a dot                              Almeida et al. 2018
//	LWWRegister     the later one wins, others are lost         a time                             Johnson, Thomas 1975
//	MVRegister      all values are kept                         a dot per value                    Almeida et al. 2018
//	LWWMap          the later one wins, per key                 a time per key, deleted ones       Shapiro et al. 2011
//	                                                            until Stable
//	ORMap           values join; an update wins over a remove   a dot per dot of the values        Almeida et al. 2018
//	Record          each field merges by its own type           a dot per dot of the fields        Almeida et al. 2018
//	List            all are inserted, runs stay together        a node per element                 Weidner, Kleppmann 2023
//	text.Text       all are inserted, runs stay together        20 bytes and less per character    Weidner, Kleppmann 2023
//
// A dot identifies one operation. Types with dots also store the causal context, the set of seen operations: one number
// per replica and one per gap.
//
// "Per replica" includes each id that has ever written, because these entries are never removed. An encoded entry takes
// the id and a few bytes: 1,000 past writers with ids of 30 bytes add about 33 KB. An LWWMap or LWWSet keeps such an entry
// only in memory. To bound this cost, see "Past writers" in [github.com/coterie-go/coterie/crdt/gossip].
//
// # Guarantees
//
// Every type is state-based with deltas (Almeida, Shoker and Baquero, "Delta State Replicated Data Types", 2018). Merge
// is idempotent, commutative and associative: deltas may arrive late, twice, in any order or merged into batches. Any
// later state makes up for a lost delta. Replicas that have merged the same deltas have equal values and equal
// encodings.
//
// After a merge the two sides share no memory, except memory inside the elements. A decoder returns an error for
// malformed bytes and changes nothing. Concurrent reads are safe, except on a [List], but a write needs exclusive
// access.
//
// A register, map or list keeps its own copy of each value if its value type is a slice of bytes, so you may reuse the buffer.
// Other values are copied by assignment: do not change their maps, slices or pointees after the write. That includes a []byte
// inside a struct or an interface. Do not change the values that a read returns.
//
// Replica ids must be unique, and a replica that restarts without its state must use a new id. Otherwise two operations
// get the same dot, and the replicas diverge permanently. Replicas are trusted: a Byzantine replica can remove or forge
// any data.
//
// # Values in an ORMap
//
// [ORMap.Update] ignores the callback's result: it builds the delta from the changes made through the pointer. To
// replace a set there, call [ORSet.Clear] and add the new elements. Assigning the zero value and adding to it works
// once and then panics. The values of an ORMap must be [Causal], so use [CausalCounter] and [MVRegister] instead of
// PNCounter and LWWRegister.
//
// # Encoding
//
// Strings and []byte are encoded as their bytes, and integers as varints. Types with a BinaryAppender or
// BinaryMarshaler use that, and all others are encoded as JSON. Elements must round-trip, so each [time.Time] is stored
// in UTC, without its monotonic reading. A time behind a pointer, slice or map is the caller's memory: it keeps its
// offset, and other replicas get the same instant.
//
// MarshalBinary returns an error for other elements that decoding would change. Examples are unexported fields, invalid
// UTF-8, and fields beside an embedded time.Time. The error names the type and the field. A type that declares its own binary
// encoding is trusted. A type that inherits it, as from a clock.Timestamp, must keep its exported fields.
//
// MarshalJSON is for display and export. Only a [GCounter] and a [PNCounter] round-trip through JSON. For all other
// types UnmarshalJSON returns an error, even for a zero value, because a replica needs more than the value. Package
// [github.com/coterie-go/coterie/transport/rpc] sends a CRDT in its binary encoding, but a struct as JSON.
//
// # Changing the fields of an element
//
// A struct may gain fields while old and new programs run side by side. A replica stores and forwards each element in
// the bytes that it received. So an old program loses no field, and all replicas are equal after the deploy. The limits
// are:
//   - A write by an old program replaces the whole value, as each write does. Use a [Record] to write single fields.
//   - An old program treats map keys and set elements that differ only in new fields as one. Its remove deletes them
//     all, and its add to an ORSet or RWSet replaces them. An LWWMap or LWWSet shows their latest write, and Stable
//     waits until all are deleted.
//   - Inside a Record, only the struct of a register may change: see [ErrFieldType].
//
// Do not rename a field of a set element, unless a json tag keeps its old name. The renamed field reads as zero in all
// existing elements, without an error. Elements that differed only in that field appear as one, and removing it deletes
// them all on every replica. Inside a Record, decoding fails with ErrFieldType instead.
//
// # The operation-based form
//
// An operation-based CRDT sends each operation to all replicas, in causal order. A delta is such an operation. So send the
// deltas through [github.com/coterie-go/coterie/replication/broadcast] with the order Causal, and merge each on delivery.
// The broadcast does not store your state. To survive a crash:
//   - Set Config.Confirm. Save the state of the delivered deltas, and then confirm them.
//   - Do not save a local delta before its delivery, because a crash may lose its broadcast.
//   - Use a new replica id after each start, because a delta from before the crash may still arrive.
//   - After a Missed event, merge and save the state of a replica that has delivered those messages, such as their sender.
package crdt
