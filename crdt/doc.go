// Package crdt has counters, sets, flags, registers, maps, records and lists that many replicas can change at once,
// without coordination.
//
// Use a CRDT if replicas must accept writes during a partition. Replicas that have received each other's changes are equal.
// Use [github.com/coterie-go/coterie/consensus] if conflicting operations must be refused, as for unique names, exact
// balances or locks. [BoundedCounter] is the exception, because it splits a limit among replicas beforehand.
//
// The zero value of an [ORSet] is an empty set:
//
//	var a, b crdt.ORSet[string]
//	delta := a.Add("a", "milk") // at the replica with the id "a"
//	b.Merge(delta)              // at every other replica
//
// Package [github.com/coterie-go/coterie/crdt/gossip] sends the deltas for you. Package
// [github.com/coterie-go/coterie/crdt/text] has the type for collaborative editing, and
// [github.com/coterie-go/coterie/crdt/ot] edits a text through a server. For rich text in browsers, use Yjs.
//
// Every type is state-based with deltas (Almeida, Shoker and Baquero, "Delta State Replicated Data Types", 2018). A mutator
// changes the replica's state and returns a delta, which is a small state of the same type. Merge takes states and deltas.
// Merge is idempotent, commutative and associative: deltas may arrive late, twice, in any order or merged into groups. Any
// later state replaces a lost delta.
//
// # Which type?
//
//	type            concurrent operations                       memory beyond the value            source
//	GCounter        all count                                   a count per replica                Shapiro et al. 2011
//	PNCounter       all count                                   two counts per replica             Shapiro et al. 2011
//	CausalCounter   all count; a reset takes what it has seen   a dot per replica                  Baquero et al. 2016
//	BoundedCounter  all count, and never below 0                rights between pairs of replicas   Balegas et al. 2015
//	GSet            all are added                               none                               Shapiro et al. 2011
//	TwoPhaseSet     removed wins, for ever                      every removed element              Shapiro et al. 2011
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
// Types with dots also have the causal context, the set of seen events: one number per replica and one per gap.
//
// # The operation-based form
//
// An operation-based CRDT sends each operation to all replicas, in causal order. A delta is such an operation. So send the
// deltas through [github.com/coterie-go/coterie/replication/broadcast] with the order Causal, and merge each on delivery.
// The broadcast does not store your state. To survive a crash:
//   - Set Config.Confirm. Save the state of the delivered deltas, and then confirm them.
//   - Do not save an own delta before its delivery, because a crash may lose its broadcast.
//   - Use a new replica id after each start, because a delta from before the crash may still arrive.
//   - After a Missed event, merge and save the state of a replica that has delivered those messages, such as their sender.
//
// # Identity
//
// A replica's id names the author of its operations. A replica that restarts without its state must use a new id. With
// the old id it would give a new operation the name of an earlier one, and the replicas would differ for ever. The same
// happens if two replicas have one id.
//
// # Adding a field to an element
//
// A struct may gain fields while old and new programs run side by side. A replica stores and forwards each element in the bytes
// that it has received. So an old program loses no field, and all replicas are equal after the deploy. The limits are:
//   - A write of an old program replaces the whole value, as each write does. Use a [Record] to write single fields.
//   - Keys and elements of sets that differ only in new fields are one key for an old program. Its remove takes them all, and
//     its add to an ORSet or RWSet replaces them. An LWWMap or LWWSet shows their latest write, and Stable waits until all are deleted.
//   - Inside a Record, only the struct of a register may change: see [ErrFieldType].
//
// # Causal stability
//
// Some types keep data to handle concurrent events that may still arrive: a removed element of an [RWSet], a deleted
// character of a text. One rule decides when a replica may drop such data:
//
//	An event e is stable at replica r if every replica has e, and r has all that any replica did before it had e.
//
//	m ──x1────x2────[e]──word──x3──▶   m has e, and gives its word: "my state comprises x1, x2 and e".
//	     ╲     ╲           ╲    ╲      r has x1 and x2 too, so the word counts, and e is stable at r.
//	r ────┴─────┴──e────────┴────┴─▶   x3 arrives later, from a replica that knew e.
//
// Every event that r has still to receive comes from a replica that knew e. So r needs no data to handle events
// concurrent to e. An event stays stable when r merges more, and it is stable at each replica that merges the whole
// state of r.
//
// [Stability] computes the stable events, which are called the frontier. Pass it to the Stable method of a value.
//
// # Guarantees
//
// Replicas that have merged the same deltas, in any order, have equal values and equal encodings. After a merge the two
// sides share no memory, except memory inside the elements. A decoder returns an error for malformed bytes and then
// changes nothing.
//
// Strings and []byte are encoded as their bytes, and integers as varints. Types with a BinaryAppender or BinaryMarshaler use
// that, and all others are encoded as JSON. Decoding must give back an equal element. For this reason each [time.Time] is
// stored in UTC, without its monotonic reading. A time behind a pointer, slice or map is memory of the caller: it keeps its
// offset, and other replicas get the same instant.
//
// MarshalBinary returns an error for other elements that decoding would change. Examples are unexported fields, invalid
// UTF-8, and fields beside an embedded time.Time. The error names the type and the field. A type that declares its own binary
// encoding is trusted. A type that inherits it, as from a clock.Timestamp, must keep its exported fields.
//
// MarshalJSON shows a value to people and to other programs. Only a [GCounter] and a [PNCounter] come back from their JSON.
// For all other types UnmarshalJSON returns an error, even for a zero value, because a replica needs more than the value. Wrap a
// CRDT in a [coterie.Stored] to make it a field of a JSON document or a column of database/sql. Package
// [github.com/coterie-go/coterie/transport/rpc] sends a CRDT in its binary encoding, but a struct as JSON.
//
// An assigned copy sees the whole of each change, or none of it; the comment of each type says which. Copies of a zero value are
// independent, and UnmarshalBinary separates a value from its copies.
//
// Replicas are trusted: a Byzantine replica can remove or forge any data. Several goroutines may read a value at once,
// but a change excludes all other access.
package crdt
