// Package abd stores registers that many nodes can read and write. They are linearizable and stay available while any
// minority of the nodes is down. There is no leader, election or log.
//
// Use it for values that are always replaced as a whole: configuration, leases that their holders read, the metadata of
// objects. Each key is an independent register. Do not use it if the new value depends on the old one, as in a counter
// or a compare-and-set. Registers alone cannot do that (Herlihy 1991); use a consensus package.
//
// The algorithm is by Attiya, Bar-Noy and Dolev, Sharing Memory Robustly in Message-Passing Systems, 1995. The
// extension to many writers is by Lynch and Shvartsman 1997. It runs over any read-write quorum system. A write asks a
// read quorum for the newest timestamp. Then it stores its value with a greater timestamp at a write quorum. A read
// asks a read quorum for the newest value. It stores the value at a write quorum before it returns, unless a write
// quorum already holds it. This guarantees that no later read returns an older value. Each operation takes two round
// trips. A read takes only one if a write quorum already holds the value.
//
// Config.Form selects the guarantee:
//   - Atomic registers are linearizable.
//   - Regular registers save a read's second round. A read returns the last value written before it, or a value that is
//     being written. But two reads may return a new value and then the old one.
//   - Safe registers tolerate Byzantine servers, with a masking quorum system (Malkhi and Reiter, Byzantine Quorum
//     Systems, 1998, §4). A read that overlaps with no write returns the last value written, even if Config.Faulty
//     servers give wrong responses. A read that overlaps with a write may return ErrConcurrent.
//
// Fault model: nodes crash and restart with their journal. The journal contains every register that the node has
// acknowledged. Messages may be lost, repeated, delayed and reordered. An operation waits until a quorum answers or its
// context is done. A write whose context was cancelled may have taken effect. It may also take effect later, when a read finds its
// value. With Faulty > 0, up to Faulty servers may answer anything, but writers must be honest.
//
// The other servers notice a server that comes back with an empty journal or an older copy. Its responses count again after
// it has fetched the registers from them. For this reason a server that has started answers reads only when it has met a
// read quorum, with at least one other server in it. At any time, the number of servers with lost data must not exceed
// the number of servers that may be down. A server notices the loss of a directory only if it has met that directory.
// With Faulty > 0, a server with lost data is one of the faulty servers instead.
//
// Nodes know the servers of their group by their directories, and reject the servers of another group. The first meeting of two
// names is unchecked. A client also accepts an unknown directory if its server has recovered from a loss.
package abd
