// Package dgc is for study: it finds shared objects to which no node has a reference any more.
//
// Nodes pass references to blobs, files or actors among each other, and the owner must know when to delete one. The package
// cannot replace a lost member, so a service takes the leases of consensus/kv. It does not collect Go heap objects.
//
// An object is an [ID]; its content is yours. A root is a reference that your program holds. A link is a reference that
// an object holds. The owner emits [Freed] when an object has neither, and no reference to it is in flight.
//
//	method         a copy of a reference costs                    the owner keeps                finds cycles
//	Weighted       a round trip to the owner, at weight 1 only    one number                     no
//	Generational   no message to the owner                        a number for each generation   no
//	Timestamped    a message to the owner, and one from it        a time for each holder         no
//	Node.Sweep     nothing; a sweep costs one cut                 nothing                        yes
//
// With [Timestamped] each holder reports its new and dropped references, and the owner keeps the report with the highest logical time.
// A sender stays a holder until the owner has heard from the receiver. Until then the copy counts against Config.MaxBytes of both nodes.
//
// # Guarantees
//
//   - An object that is reachable from a root, or from a reference in flight, is never freed.
//   - Every other object is freed once all nodes are up. A cycle needs a sweep.
//   - Links may lose, repeat and reorder messages. Nodes may crash, and return with their journal.
//
// # Limits
//
// The members are fixed, and a node that is down keeps its references. Each call and each message saves a record.
// A node's whole table is in memory, and must fit one record of its journal. A sweep gathers the references of all
// nodes at one node.
//
// A node that has lost its journal must not return. The other nodes take none of its messages, and it stops with
// coterie.ErrLostDisk. If a node with an empty journal hears no peer within 1 s, it can give out its IDs again before it stops.
// A restarted node that hears no peer skips a random range of numbers instead.
//
// While no peer answers, the first write after a start waits up to 1 s. Nodes reject a node of another group.
// Once a member has run as a Node, do not run it as a Core alone: its peers would not recognise it.
//
// # Papers
//
// Weighted counts: Bevan 1987, Watson and Watson 1987. Generational counts: Goldberg 1989.
package dgc
