// Package clock orders the events of a distributed system with logical, hybrid and interval clocks.
//
// Use it where the wall clocks of several machines cannot tell which event came first. This code sends one message with
// a [Vector] clock, a [Lamport] clock and a hybrid logical clock, [HLC]. Error checks are omitted.
//
//	var alice, bob clock.Vector
//	alice.Tick("alice")
//	message := alice.Clone() // send a copy with the message
//	bob.Tick("bob")
//	fmt.Println(bob.Compare(message))                 // concurrent
//	bob.Merge(message)                                // on receipt, merge
//	bob.Tick("bob")                                   // and then tick
//	fmt.Println(message.Compare(bob) == clock.Before) // true
//
//	var sender, receiver clock.Lamport
//	received, err := receiver.Witness(sender.Tick()) // times are uint64
//	fmt.Println(sender.Now(), received)              // 1 2
//
//	a, err := clock.NewHLC(clock.HLCConfig{Node: "a"})
//	b, err := clock.NewHLC(clock.HLCConfig{Node: "b"})
//	sent := a.Now()               // a clock.Timestamp; sent.Wall() is a time.Time
//	got, err := b.Update(sent)    // ErrOffset if sent is too far ahead, by default over 2 s
//	fmt.Println(sent.Before(got)) // true
//
// Node ids have the string type [coterie.NodeID], from package [github.com/coterie-go/coterie]. [Vector.Compare]
// returns [Before], [Equal], [After] or [Concurrent].
//
// A receipt merges the received time and is an event itself. [Lamport.Witness] and [HLC.Update] do both steps. For a
// Vector, call [Vector.Merge], then [Vector.Tick].
//
// # Tasks
//
//   - Number the events of a log: [Lamport].
//   - Detect conflicting writes: [Vector] or, per key, [DVVSet].
//   - Record exactly which events were seen: [DotSet].
//   - Timestamp last-writer-wins data or snapshots close to wall time: [NewHLC].
//   - Order transactions across nodes by real time: [IntervalClock.CommitWait]. Package
//     [github.com/coterie-go/coterie/clock/clocksync] estimates the clock offsets that an [IntervalClock] needs.
//   - Generate unique 64-bit ids that sort by time: [IDs], from an HLC and a worker number. For 128-bit ids, which need
//     no worker number, use [github.com/google/uuid].
//   - Store or send a clock: vectors, dot sets, timestamps and a *Lamport round-trip through encoding/json. For a
//     database/sql column, wrap them in a [coterie.Stored]. An HLC has no encoding: see [HLCConfig].Persist.
//
// # Copies and concurrency
//
// To copy a Vector, DotSet or DVVSet, call Clone. An assigned copy may share its state with the original. Concurrent
// reads of these types are safe, but a write needs exclusive access.
//
// Lamport, HLC, IDs and IntervalClock are safe for concurrent use. Share them by pointer.
//
// # Guarantees
//
// The ordering guarantees hold when nodes crash and restart with their saved clock, and when messages are lost,
// duplicated or reordered. They do not hold if two nodes share an id, or if a node loses its count and restarts from 0.
// A Byzantine peer can make events look later than they are.
//
// Received times over [MaxTime], HLC timestamps in the far future and malformed encodings return an error and change
// nothing. Operations do not allocate in the steady state.
//
// # Sizes, limits and papers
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
package clock
