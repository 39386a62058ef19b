package gated

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// interleaving knows where the records of the gate stand among the records of the inner Core. That Core counts only its own in Keep.
type interleaving struct {
	records int   // the Core's records since the start of the replay
	places  []int // for each record of the gate in the journal, the number of the Core's records before it
}

// inner notes a replayed record of the inner Core.
func (j *interleaving) inner() { j.records++ }

// own notes a record of the gate at the end of the journal.
func (j *interleaving) own() { j.places = append(j.places, j.records) }

// pass notes the records of a batch of the Core, and corrects its Keep. It reports whether Keep releases all records of the gate.
//
// The host counts the gate's records too. Without the correction, it would drop records that the Core needs. A Keep of 0 keeps all
// records, and must stay 0.
func (j *interleaving) pass(r *coterie.Ready) (cut bool) {
	j.records += len(r.Save)
	if r.Keep == 0 {
		return false
	}
	released, _ := slices.BinarySearch(j.places, j.records-r.Keep+1)
	j.places = j.places[released:]
	r.Keep += len(j.places)
	return len(j.places) == 0
}

// add puts a record of the gate behind the records of a batch, so that it is never durable without them.
func (j *interleaving) add(r *coterie.Ready, record []byte) {
	j.own()
	r.Save = append(slices.Clip(r.Save), record)
	// The new record would otherwise push out the oldest record that the Core needs. A Keep of 0 that became 1 would drop them all.
	if r.Keep > 0 {
		r.Keep++
	}
}
