package raft

import "github.com/coterie-go/coterie"

// witnessLog is how many entries a witness keeps: they have no commands, nor a snapshot to put in their place.
const witnessLog = 1024

// lacksCommands reports whether this disk may hold entries without their commands, because the node received them as a
// witness. If the node applied them, its state would lack those writes. Only a snapshot repairs such a disk.
//
//	configuration   disk             state.witness   leads, applies   acknowledges
//	witness         any              true            no               yes, and counts for no copy
//	other role      has commands     false           by its role      yes
//	other role      lacks commands   true            no               no, see withholdsAcks
func (l *logState) lacksCommands() bool {
	baseWithoutData := l.base.index > 0 && l.base.snapshot.Name == ""
	witnessAfterBase := l.log.last() > l.base.index && l.base.members.isWitness(l.cfg.ID)
	return baseWithoutData || witnessAfterBase || l.conf.hadWitness(l.cfg.ID)
}

// withholdsAcks reports whether this node is no longer a witness, but still has the disk of one. It votes and sends refusals.
//
// Suppose that the witness w is removed, and is added as a voter on its old folder. If w acknowledged its log, the leader would
// count copies of commands that w never had. The loss of one other disk could then lose acknowledged writes.
func (s *state) withholdsAcks() bool {
	if !s.witness || s.conf.isWitness(s.cfg.ID) {
		return false
	}
	// Until its removal is committed, a witness answers as one: the leader may need it for a proof, and counts it for no copy.
	_, member := s.conf.Find(s.cfg.ID)
	return member || !s.membersAt(s.committed).isWitness(s.cfg.ID)
}

// witnessBase returns the base for a witness that lags too far: the last committed entry. A witness has no state, so it
// needs no snapshot. The result is false while the configuration there does not have the node as a witness.
//
// The base has no data. A node that took it in another role would lose its state.
func (l *logState) witnessBase(id coterie.NodeID) (base, bool) {
	term, _ := l.log.term(l.committed)
	b := base{index: l.committed, term: term, members: l.membersAt(l.committed), known: true}
	return b, b.members.isWitness(id)
}

// witnessedUntil returns the index of the configuration that ended the last time of a node as a witness; 0 if this log shows no
// such time. A wiped node that replayed that time would take its disk for the disk of a witness, see lacksCommands.
// The leader can send the entries after the index first.
func (l *logState) witnessedUntil(id coterie.NodeID, first uint64) (index uint64) {
	if first < l.log.start {
		index = l.log.start // the spool may hold such a time
	}
	witness := l.base.members.isWitness(id)
	for i := l.log.start + 1; i <= l.log.last(); i++ {
		if e := l.log.at(i); isConfiguration(e) {
			members, _ := decodeMembership(e.Command) // it was checked before it entered the log
			if witness {
				index = i
			}
			witness = members.isWitness(id)
		}
	}
	return index
}

// getsNoCommands reports whether the next entries go to a peer without their commands.
//
// Suppose that a new witness got such entries, and crashed before the configuration that makes it a witness. Its disk would not
// show that it lacks commands, and as a voter it would later lose those writes. So the entries through that configuration are whole.
func (p *peer) getsNoCommands() bool { return p.seat.witness && p.next > p.seat.since }
