package paxos

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// Release 1 has neither handshakes nor identities. Its cluster gets an identity as soon as all members have sent a handshake. Until then the
// nodes write only records that release 1 reads. Release 1 skips the value with the identity, which begins like a configuration
// without members.

// allKnowIdentities reports whether every member has sent a handshake, and so runs a later release.
// Until then, a record with an identity would bar the downgrade to release 1; see also mayHaveRelease1.
func (i *identity) allKnowIdentities() bool { return i.peers.AllHave(greeting.Identities) }

// mayHaveRelease1 reports whether the leader must wait with the identity. Only a cluster that had a log before can be that old.
//
// Suppose that a and b are upgraded, and choose an identity. Every message then names it, and c on release 1 can read none of them.
func (i *identity) mayHaveRelease1() bool {
	return i.state.lead.inherited > 0 && !i.allKnowIdentities()
}

// pastRelease1 reports whether the sender of a message has saved an identity, so that this node may save one too.
func (i *identity) pastRelease1(from coterie.NodeID, m *message) bool {
	g, _ := i.peers.Find(from)
	return m.group != 0 || (g.Disk != 0 && m.directs())
}

// staysBlank reports whether only its blank journal shows that this node may be wiped. It has given no promise, so none needs a record.
//
// Suppose that the wiped b hears a leader before any handshake, saves that ballot, and restarts. It would pass for release 1, and vote.
func (i *identity) staysBlank() bool { return i.directory.unsure && i.directory.Starts == 0 }

// joinRelease1 lets a joining node vote once it has slots from a cluster without any identity, as a restart would.
// Such a cluster cannot recognise lost disks, and the node cannot save that it is unsure.
func (i *identity) joinRelease1() {
	if i.directory.unsure && i.directory.Starts == 0 && i.state.cfg.Join && i.state.chosen > 0 {
		i.directory.unsure = false
		i.introduce()
	}
}

// answersInBursts reports false for a node of release 1, which ignores message.extraResponses.
func (i *identity) answersInBursts(id coterie.NodeID) bool {
	return i.peers.PeerHas(id, greeting.Bursts)
}

// noteAlpha stores Alpha beside a chosen configuration, while the directory has no record for it. Release 1 must be able to
// read the record, so it repeats the chosen slot, with Alpha in the field of the round. Only this record names no last
// chosen slot.
func (i *identity) noteAlpha(slot uint64) {
	// Without either record, a restart with another Alpha would go unnoticed; see checkAlpha.
	if i.directory.alpha != 0 {
		return
	}
	s, e := i.state.log.at(slot)
	m := message{kind: kindChosen, ballot: i.state.promised, first: slot, alpha: uint64(i.state.cfg.Alpha), count: 1}
	m.body = appendOlder(nil, e, i.state.log.ballot(s.origin))
	i.state.save(m.encode(nil), slot)
}

// holdsAlpha reports whether a run of slots may be the record of noteAlpha.
// If the replay missed that record, a restart with another Alpha could give a slot two values; see checkAlpha.
func (m *message) holdsAlpha() bool { return m.kind == kindChosen && m.chosen == 0 }

// runField returns the third number of a run of slots.
func (m *message) runField() *uint64 {
	// A restart with another Alpha would otherwise go unnoticed, see checkAlpha.
	if m.holdsAlpha() {
		return &m.alpha
	}
	return &m.round
}

// A node of release 2 sends handshakes, but has no gate. It never names the proof that lets a new disk count.

// provesDiskByPoll reports whether an unsure nominee will prove its disk by a poll of Reconfigure.
func (i *identity) provesDiskByPoll(id coterie.NodeID) bool {
	return i.peers.PeerHas(id, greeting.Gates)
}

// forgetDirectoriesOfRelease2 forgets the directories of the members at a received snapshot, while one of them may run release 2.
// The snapshot may hide that such a node was removed, and added again with another disk.
func (i *identity) forgetDirectoriesOfRelease2() {
	// Once all members name their proofs, the directories stay. A wiped member would otherwise pass for a first disk, and
	// its votes would count.
	if !i.directory.memory.Settled {
		i.peers.SetPeers()
	}
}

// appendRelease2Tail ends the record of a directory whose memory is not settled. It omits the proofs and the quorums.
// Release 2 cannot read the longer layout, so an earlier use would bar a downgrade.
func (f *directory) appendRelease2Tail(b []byte) []byte { return f.memory.AppendDirectories(b) }

// readRelease2Tail reads the output of appendRelease2Tail.
func (f *directory) readRelease2Tail(r *wire.Reader) { f.memory = greeting.ReadDirectories(r) }

// allKnowRenewals reports whether no member runs release 3 or earlier. Such a node would keep its ballot at a renewal,
// with the failure that ballotSurvivesRenewal describes.
func (i *identity) allKnowRenewals() bool { return i.peers.AllSaid(greeting.Renewals) }
