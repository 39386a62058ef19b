package greeting

import (
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie"
)

// Jury holds the Gate of a replica in a Byzantine group. It is not safe for concurrent use.
//
// The caller signs the letters of a Jury, and passes on only fresh letters with the signature of their sender. So a replica can
// lie about its own folder alone, and each replica judges its peers by their own words. The signatures also name the group.
type Jury struct {
	Unfit bool // the members differ in a way that must keep this replica from settling the Gate

	settings []Setting
	gate     *Gate
	source   rand.Source
	saved    guardRecord
	dirty    bool // saved is not in the journal yet
	early    early
	out      coterie.Outbox
}

// NewJury returns the Jury of a replica in a group with at most so many faulty members. The source must differ in each incarnation.
func NewJury(id coterie.NodeID, members []coterie.NodeID, faulty int, source rand.Source, settings ...Setting) *Jury {
	gate := NewGate(Config{ID: id, Peers: members, Faulty: faulty})
	return &Jury{gate: gate, settings: settings, source: source, saved: guardRecord{owner: id}}
}

// Replay takes a record for which [IsRecord] reports true. It refuses the record of another replica.
func (j *Jury) Replay(record []byte) error { return j.saved.replay(record, j.gate.cfg.ID) }

// Start begins an incarnation, after the replay.
func (j *Jury) Start() {
	if j.saved.folder.Disk == 0 {
		j.saved.folder = Passing(j.source)
		j.gate.Say(j.saved.folder, false, j.settings...)
		return
	}
	j.begin()
	j.gate.resume(j.saved.memory)
}

func (j *Jury) begin() {
	j.saved.folder.Start(j.source)
	j.dirty = true
	j.gate.Say(j.saved.folder, false, j.settings...)
}

// Step is [Gate.Step].
func (j *Jury) Step(from coterie.NodeID, letter []byte, position uint64) (Report, error) {
	return j.gate.Step(from, letter, position, &j.out)
}

// Counts reports whether a vote counts. The payload is still in its envelope.
func (j *Jury) Counts(from coterie.NodeID, payload []byte) bool {
	return j.early.judge(j.gate, from, payload) == Open
}

// Early returns the votes of a peer that came before its letter, and count now. Call it after Step.
func (j *Jury) Early(from coterie.NodeID) [][]byte { return j.early.take(j.gate, from) }

// Open reports whether the newest greeting of a peer was accepted.
func (j *Jury) Open(id coterie.NodeID) bool { return j.gate.Verdict(id) == Open }

// Accusers returns the number of peers that claim to know a later folder of this replica, despite its last proof.
func (j *Jury) Accusers() (n int) {
	for _, q := range j.gate.peers {
		if q.answered && q.ours.Lost() {
			n++
		}
	}
	return n
}

// Prove is [Gate.Prove]. Each proof is later than the last one, so that repeated proofs convince a peer that is ahead.
func (j *Jury) Prove(position uint64) { j.gate.Prove(max(position, j.gate.own.proved) + 1) }

// Ready returns the letters that are due, a record to save before they leave, and the time of the next call.
func (j *Jury) Ready(now time.Time) coterie.Ready {
	if len(j.gate.peers) > 0 {
		if !j.Unfit {
			j.gate.Settle()
		}
	}
	if j.gate.own.settled && j.saved.folder.Disk == 0 {
		j.begin()
	}
	j.gate.Ready(now, &j.out)
	if m, ok := j.gate.Changed(); ok {
		j.saved.memory, j.dirty = m, true
	}
	if j.dirty {
		j.dirty = false
		j.Save(&j.out)
	}
	return j.out.Take()
}

// Save saves the Jury's record, unless a replica may still go back to a release that cannot read it.
func (j *Jury) Save(out *coterie.Outbox) {
	if j.saved.folder.Disk != 0 {
		out.Save(j.saved.encode())
	}
}

// Seal is [Gate.Seal].
func (j *Jury) Seal(sends []coterie.Envelope) { j.gate.Seal(sends) }

// Peers returns the newest greetings.
func (j *Jury) Peers() *Peers { return j.gate.Peers }

// Settled is Memory.Settled.
func (j *Jury) Settled() bool { return j.gate.own.settled }
