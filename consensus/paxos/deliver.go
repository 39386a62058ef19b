package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/part"
)

// delivery gives the chosen commands to the driver, and counts the bytes that wait before and after that step.
// Its invariant is loaded <= applied <= emitted.
type delivery struct {
	emitted   uint64           // the last slot that has gone out in a Committed or an Installed
	applied   uint64           // the last slot that is applied, or is in a snapshot that the state machine loads
	loaded    uint64           // the last slot that the driver has reported as applied
	unapplied part.Backlog     // the commands between applied and emitted
	pending   int              // the bytes of the commands in the leader's queue, and in the log after emitted
	leader    consensus.Leader // the last event of this type
}

// addPending counts the bytes of commands that enter the queue or the log. They are negative for commands that are dropped.
func (d *delivery) addPending(bytes int) { d.pending += bytes }

// overloaded reports whether a new command would bring the pending bytes over the limit. A single command always fits.
func (d *delivery) overloaded(bytes, limit int) bool { return d.pending > 0 && d.pending+bytes > limit }

// emit emits the entries through the slot chosen, as far as the limit on unapplied bytes allows. It returns their number.
func (d *delivery) emit(out *coterie.Outbox, log *slotLog, chosen uint64, maxUnapplied int) uint64 {
	after := d.emitted
	through := after
	bytes := 0
	// A later slot may still get another value, see takeChosen.
	for through < chosen {
		_, e := log.at(through + 1)
		n := len(e.Command)
		if d.unapplied.Full(bytes, n, maxUnapplied) {
			break
		}
		through++
		bytes += n
	}
	if through == after {
		return 0
	}
	out.Emit(consensus.Committed{Index: after + 1, Entries: log.slice(after, through)})
	d.pending -= bytes
	d.unapplied.Add(through, bytes)
	d.emitted = through
	return through - after
}

// emitLeader emits the leader if it has changed.
func (d *delivery) emitLeader(out *coterie.Outbox, leader consensus.Leader) {
	if leader != d.leader {
		d.leader = leader
		out.Emit(leader)
	}
}

// apply notes that the state machine has applied the slots through index.
func (d *delivery) apply(index uint64) {
	d.loaded = max(d.loaded, min(index, d.emitted))
	// An index beyond emitted would let a snapshot replace slots that it does not hold, see mayRebase.
	if index <= d.applied || index > d.emitted {
		return
	}
	d.applied = index
	d.unapplied.Applied(index)
}

// skipTo continues after a snapshot that ends with the slot. The node must not lead, because the queue is not counted.
func (d *delivery) skipTo(slot uint64, log *slotLog) {
	d.emitted = slot
	d.applied = slot
	d.pending = 0
	d.unapplied.Clear()
	for i := slot + 1; i <= log.last(); i++ {
		_, e := log.at(i)
		d.pending += len(e.Command)
	}
}
