// Package clock orders the events of a distributed system by logical, hybrid and interval clocks.
//
// Use it where the wall clocks of several machines cannot tell which event came first. The zero value of a [Vector] is ready
// to use:
//
//	var alice, bob clock.Vector
//	alice.Tick("alice")
//	bob.Tick("bob")
//	fmt.Println(bob.Compare(alice)) // concurrent
//	bob.Merge(alice)                // bob receives a message with alice's vector,
//	bob.Tick("bob")                 // and counts the receipt
//	fmt.Println(alice.Compare(bob)) // before
//
// # Which clock?
//
//   - To number the events of a log, take [Lamport].
//   - To find conflicting writes, take [Vector] or, per key, [DVVSet].
//   - To record exactly which events are known, take [DotSet].
//   - To give last-writer-wins data or snapshots a readable time, take an [HLC] from [NewHLC].
//   - To order transactions across nodes by real time, take [IntervalClock.CommitWait]. Package
//     [github.com/coterie-go/coterie/clock/clocksync] estimates the clock offsets that an [IntervalClock] needs.
//
// The clocks differ in size and in the questions that they answer:
//
//	type           size             tells                           cannot tell                  source
//	Lamport        8 B              an order that never puts a      that two events are          Lamport 1978
//	               (+ node id)      cause after its effect          concurrent; wall time
//	Vector         ids + 1-2 B      before, after, concurrent,      wall time; which single      Fidge 1988,
//	               per node         exactly                         writes it lacks              Mattern 1989
//	DotSet         ids + 1-2 B per  exactly which events are        wall time                    Almeida et al. 2018
//	               node and gap     known, gaps included
//	DVVSet         a Vector and     which of the values written     wall time                    Preguica et al. 2010,
//	               the siblings     to a key are concurrent                                      Almeida et al. 2014
//	HLC            8 B              Lamport's order, and wall time  concurrency                  Kulkarni et al. 2014
//	               (+ node id)      within the clocks' skew
//	IntervalClock  16 B             that a time is surely past, to  anything finer than its      Corbett et al. 2012
//	                                nodes that never exchanged      error, without waiting       (Spanner, section 3)
//	                                a message
//
// [IDs] makes unique ids of 64 bits that sort by time, from an HLC and a worker number. Ids of 128 bits need no worker
// number: use [github.com/google/uuid] for them.
//
// # The textbook steps
//
// Count a local event or a send with Tick, and send the result with the message. A receipt merges the received time and
// counts as an event itself. [Lamport.Witness] and [HLC.Update] do both. For a Vector, call [Vector.Merge], then
// [Vector.Tick]. Without a tick at the receipt, a following send would have the same vector as the receipt.
//
// # Storing a clock
//
// Vectors, dot sets, timestamps and a Lamport come back whole from encoding/json. For a column of database/sql, wrap them in a
// [coterie.Stored]. An HLC has settings and no encoding: see [HLCConfig].Persist.
//
// # Guarantees
//
// Every order is exact under these faults: nodes crash and restart with their saved clock, and messages are lost,
// repeated or reordered. Node ids must be unique. Two nodes with one name void every order. So does a node that lost
// its count and counts again from 0. A Byzantine peer can make events look later than they are. Values near the end of
// 64 bits and HLC timestamps in the far future give an error and change nothing. Decoders return an error for malformed
// bytes and change nothing.
//
// Steady operations do not allocate. Lamport, HLC, IDs and IntervalClock are safe for concurrent use. The other types are
// values: only one goroutine at a time may change them.
package clock
