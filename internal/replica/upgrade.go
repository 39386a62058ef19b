package replica

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// Upgrade decides, inside a Core, when a leader appends the entry that starts epochs. After that entry, each entry has its
// Unique, and the limits of the application travel in the log. A Core without an Applier cannot apply that entry,
// so every member must first announce that it can. [RulesOf] uses the same steps for the rules of a state machine.
//
// The zero value announces nothing, and is never due. It is for a Core that runs without an Applier.
type Upgrade struct {
	On      bool   // an Applier runs the Core; set it before the first Tick
	Ability string // the name that members announce; default "Epochs"

	setLaggards func([]coterie.NodeID) // the method of the state machine; may be nil

	renewed bool // the members were asked again in this term
	done    bool // the entry was appended in this term
}

func (u *Upgrade) setting() string { return cmp.Or(u.Ability, "Epochs") }

// Announce adds this node's ability to the settings of its handshake.
func (u *Upgrade) Announce(settings ...greeting.Setting) []greeting.Setting {
	// If a node announced an ability that it lacks, the leader would append an entry that it cannot apply; see DueWithout.
	if !u.On {
		return settings
	}
	return append(settings, greeting.Least(u.setting(), 1))
}

// NewTerm makes the entry due once more, because the last term may have lost it.
func (u *Upgrade) NewTerm() {
	u.renewed = false
	u.done = false
}

// Due reports whether the leader must append the entry now. It returns true once in a term. The peers are all other members.
// After a wrong true, a member without the ability would stop at the entry, or diverge after it.
func (u *Upgrade) Due(peers *greeting.Peers) bool { return u.DueWithout(peers, nil) }

// DueWithout is Due for a group in which some members apply no entries, and so need not announce the ability.
func (u *Upgrade) DueWithout(peers *greeting.Peers, exempt func(coterie.NodeID) bool) bool {
	// A member that has not sent a handshake, or not answered Renew, may lack the ability.
	if !u.On || u.done || !peers.AllAnswered() {
		return false
	}
	// A member without the ability would stop at the entry, or diverge after it.
	if !peers.AllName(u.setting(), exempt) {
		u.renewed = false
		return false
	}
	if !u.renewed {
		// Suppose that b has announced the ability, and has gone back to its previous state machine since. It could not read the entry.
		// So only a new handshake counts.
		u.renewed = true
		peers.Renew()
		if !peers.AllAnswered() {
			return false
		}
	}
	u.done = true
	return true
}

// RulesOf returns the Upgrade that finds out when all members have the rules of a state machine; see consensus.Upgrader.
// [Shared] announces it. When it is due, the Core emits [Agreed]. The machine may be nil.
func RulesOf(machine coterie.StateMachine) Upgrade {
	m := Find(machine)
	return Upgrade{On: m.Rules > 0, Ability: "Rules " + strconv.Itoa(m.Rules), setLaggards: m.SetLaggards}
}

// Report tells the state machine which members lack the ability. Call it when the members or their handshakes change. The function
// without is greeting.Peers.Without, and exempt may be nil.
func (u *Upgrade) Report(without func(setting string) []coterie.NodeID, exempt func(coterie.NodeID) bool) {
	if u.setLaggards == nil {
		return
	}
	ids := without(u.setting())
	if exempt != nil {
		ids = slices.DeleteFunc(ids, exempt)
	}
	u.setLaggards(ids)
}

// Agreed is an event: all members have run state machines with the rules of this node at one moment. The Applier then
// proposes the command that switches the rules on.
type Agreed struct {
	Leaderless bool // this node proposes although it does not lead
}

// FirstLimits holds the command that sets the limits of the application, for the first leader of a new group. The Applier proposes
// that command too, but only after some round trips. Each replica would decide the commands before it by its own Config.
type FirstLimits struct{ command []byte }

// FirstLimitsOf takes a state machine that has applied nothing.
// Without its command, one replica could reject an early write that the others accept.
func FirstLimitsOf(machine coterie.StateMachine) FirstLimits {
	if settle := Find(machine).Settle; settle != nil {
		return FirstLimits{settle()}
	}
	return FirstLimits{}
}

// Pending reports whether Take may still return a command.
// After a wrong false, a write would precede the limits, and replicas with different Configs could diverge.
func (f *FirstLimits) Pending() bool { return f.command != nil }

// Take returns the command that must precede the first command of a caller, or nil. Each later call returns nil.
func (f *FirstLimits) Take() (command []byte) {
	command = f.command
	f.command = nil
	return command
}
