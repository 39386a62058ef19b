package paxos

import (
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// admission decides which nodes take part in the protocol, this node included. It passes a promise or a vote to the server only
// if the sender is of this cluster, and runs on the disk that this node knows.
type admission struct {
	*identity
	server  *server
	disk    *diskCheck
	renewal renewal
	named   bool // this leader has proposed an identity for the cluster

	conflict part.Conflict
	setup    part.Setup // empty unless a Driver runs the Core
}

func newAdmission(s *server, cfg *Config) admission {
	id := &identity{state: s.state, settings: newMemberSettings(cfg), contacts: s.book.contacts, running: map[coterie.NodeID]greeting.ID{}}
	a := admission{identity: id, server: s, disk: newDiskCheck(id, func() { s.becomeFollower("") }), renewal: renewal{identity: id}}
	if cfg.driven {
		a.setup = part.SetupOf(cfg.StateMachine)
	}
	return a
}

// replay restores a record in both layers.
// An error must end the start. A node that skipped a promise or a vote could help to choose a second value.
func (a *admission) replay(m *message) error {
	if err := m.readRecordValues(); err != nil {
		return err
	}
	if err := a.state.cfg.checkAlpha(m.alpha); err != nil {
		return err
	}
	if m.kind == kindFolder {
		if err := a.replayFolder(m.folder); err != nil {
			return err
		}
	}
	if err := a.state.replayRecord(m); err != nil {
		return err
	}
	// A recovered log must not return under the former identity, see replayRename.
	if m.kind == kindBase {
		a.replayRename(m.group)
	}
	return nil
}

func (a *admission) beginIncarnation() {
	a.startGate()
	if a.awaitsInitialVoters() {
		a.disk.bootstrap.waitUntil(bootstrapTimeouts * a.state.cfg.ElectionTimeout)
	}
}

// handleGreeting takes the greeting of another node.
func (a *admission) handleGreeting(from coterie.NodeID, payload []byte) error {
	// A nominee or a contact has no votes to lose, so it may change its disk.
	if !slices.Contains(a.state.memberIDs(), from) {
		a.peers.Recall(from, greeting.Folder{})
	}
	unknown := a.peers.Known(from).Disk == 0
	r, err := a.peers.Step(from, payload, a.state.chosen, &a.state.out)
	if err != nil || r.Peer == "" {
		return err
	}
	a.disk.note(r)
	a.disk.reviseFirstFolder(r, unknown)
	if r.Answers {
		a.running[from] = r.Greeting.Incarnation()
	}
	if part.Reportable(r, a.state.cfg.driven) {
		a.state.out.Emit(r)
	}
	a.reviewGreetings()
	// The record of the folder bars a downgrade to release 1, so it waits until no member runs that release.
	if a.folder.Starts == 0 && a.isNew() && a.allKnowIdentities() {
		a.enroll()
	}
	a.disk.judge()
	a.disk.forgetUnsure()
	return nil
}

// belongs reports whether a message comes from this node's cluster. It counts the other messages.
func (a *admission) belongs(from coterie.NodeID, m *message) bool {
	if from == a.state.cfg.ID || a.takesCluster(from, m) {
		return true
	}
	a.state.metrics.Foreign++
	return false
}

// takesCluster reports whether this node listens to the cluster that a message names.
// A message of another cluster could mix two histories in this log, see part.OfCluster and bootstrap.uninvited.
func (a *admission) takesCluster(from coterie.NodeID, m *message) bool {
	switch {
	case a.group() != 0:
		return part.OfCluster(a.group(), m.group, m.directs())
	// A lone initial voter votes from its start. If it is wiped, it must not take that vote into its previous cluster.
	case a.isNew() && len(a.state.memberIDs()) == 1:
		return m.group == 0
	case a.isNew():
		return !a.disk.bootstrap.uninvited(m) || a.isClusterOfInitialVoter(from, m.group)
	}
	return true // the node joins, or has data of release 1
}

// gatePolicy names the messages that pass before their sender is Open. None of them counts in a quorum.
var gatePolicy = greeting.Policy[*folder, *message]{Stale: castsNoVote, Recovering: castsNoVote, Unjudged: bringsAddress}

// castsNoVote reports whether a node that has lost its disk may send the message. It may learn, read, and tell Reconfigure how far it is.
//
// Suppose that a and b have chosen x, and b is wiped. With the promise of b, c would complete phase 1 without hearing of x.
func castsNoVote(_ *folder, _ coterie.NodeID, m *message) bool {
	if m.kind == kindPromise {
		return m.poll
	}
	return m.kind == kindLearn || m.kind == kindRead
}

// bringsAddress reports whether this node takes the leader's address from a message, before the leader's handshake.
//
// Suppose that d is added while c is down, and becomes the leader. Without the address, c could never ask d for its greeting.
// Any other message must wait for the greeting, because it may be the promise of a wiped disk; see castsNoVote.
func bringsAddress(own *folder, _ coterie.NodeID, m *message) bool {
	return m.onlyAddress() && (own.Group != 0 || own.Starts == 0)
}

// admit reports whether the gate lets a message in.
// The promise of a lost disk could hide a chosen value, see castsNoVote. For other settings, see checkAlpha and checkQuorums.
func (a *admission) admit(from coterie.NodeID, tag greeting.Tag, m *message) bool {
	sender, ok := gatePolicy.Admit(a.peers, &a.folder, from, tag, m)
	if sender.Lost() {
		m.willing = false // its promise would not count, so it must not decide a poll
	}
	if sender == greeting.Refused {
		a.state.metrics.Foreign++
	}
	return ok
}

func (a *admission) nomineeVote(id coterie.NodeID, added bool) voteState {
	_, met := a.peers.Find(id)
	switch {
	case added && !met && (a.folder.Starts > 0 || a.named):
		return votePending // only its greeting says whether it is unsure
	case !a.says(id, unsure) && !a.peers.Verdict(id).Lost():
		return voteCounts
	case added && a.provesDiskByPoll(id):
		return votePending // one of the next questions makes it sure, see proveIfOutside
	}
	return voteIgnored
}

func (a *admission) renewing() bool { return a.renewal.proposed }

func (a *admission) elected() {
	a.named = false
	a.renewal.restart(nil)
	a.proposeIdentity()
}

func (a *admission) leaderTicked() {
	a.proposeIdentity()
	a.renewal.proceed()
}

func (a *admission) acceptedInternal(slot uint64, value []byte) { a.retireDisks(slot, value) }

func (a *admission) configurationChosen(slot uint64, conf *configuration, renews bool) {
	a.noteAlpha(slot)
	// The last poll may have come before the horizon. But a configuration within the horizon may have added a previous disk.
	if conf.has(a.state.cfg.ID) && slot > a.disk.horizon.slot {
		a.disk.proveIfOutside(slot)
	}
	// The promises and votes of a former disk must count no longer, see ballotSurvivesRenewal and retireDisks.
	if renews {
		a.noteRenewal(slot, conf)
	}
}

func (a *admission) peersChanged() { a.handshakeWithMembers() }

func (a *admission) membersChanged() {
	if !a.state.booted() {
		return // beginIncarnation follows
	}
	a.handshakeWithMembers()
	a.saveFolder()
	clear(a.running)
	a.introduce()
	a.disk.judge()
}

// baseSaved saves the folder again, because its former record precedes the base.
func (a *admission) baseSaved() { a.saveFolder() }

// proposeIdentity proposes an identity for a cluster that has none.
func (a *admission) proposeIdentity() {
	switch {
	case a.folder.Group != 0:
		a.peers.Settle()
		agreed := a.settings.rules.Due(a.peers.Peers)
		// An earlier agreement would let a member with the former rules diverge, see replica.Upgrade.DueWithout.
		if agreed {
			a.state.out.Emit(replica.Agreed{})
		}
	case !a.named && a.state.lead.membersStable() && !a.mayHaveRelease1():
		a.named = true
		a.state.lead.enqueueInternal(a.identityValue(greeting.Draw(&a.state.rand)))
	}
}

// identityValue is 0, for no members | identity | Alpha | the configuration in force.
func (a *admission) identityValue(group greeting.ID) []byte {
	conf := a.state.active()[0]
	b := wire.AppendUint64(wire.AppendUvarint(nil, 0), uint64(group))
	return appendMembers(wire.AppendUvarint(wire.AppendUvarint(b, uint64(a.state.cfg.Alpha)), conf.from), conf.members)
}

// identityChosen takes up the identity that was chosen for the cluster. The first one counts. The value also names the
// members, for a node whose first Voters differ from the cluster's.
func (a *admission) identityChosen(r *wire.Reader) {
	id := greeting.ID(r.Uint64())
	alpha := r.Uvarint()
	from := readNumber(r)
	members := readMembers(r)
	if r.Done() != nil || id == 0 || len(members) == 0 {
		return
	}
	same := func(a, b Member) bool { return a.ID == b.ID }
	// With its own Voters, this node would count quorums that need not meet the cluster's quorums. A slot could get two values.
	if !slices.EqualFunc(a.state.confs.newest().members, members, same) {
		conf, err := newConfiguration(from, members, a.state.cfg.Quorums)
		if err != nil {
			return
		}
		a.state.replaceConfigurations(conf)
		a.server.configured()
	}
	a.setIdentity(id, alpha)
}
