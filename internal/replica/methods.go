package replica

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/seam"
)

// Methods are the optional methods of a state machine. Package consensus documents them. A missing method is nil.
type Methods struct {
	CheckCommand func(command []byte) error
	Settle       func() (command []byte)
	CheckSettle  func(command []byte) error
	Settings     func() map[string]string
	Deadline     func() time.Time
	ClockAhead   func(by time.Duration) (command []byte) // see mq.Store.ClockAhead
	Upgrade      func() (command []byte)
	Rules        int // 0 without Upgrade
	Restorable   Restorable
	Kind         string // empty without the method
	EndBatch     func(index uint64, receipt []byte) error
	Durable      Durable

	AdvanceSnapshot func(snapshot []byte, gap uint64) ([]byte, error)

	// SnapshotsVary says that equal states may give snapshots of different bytes. The runtime then starts no comparison by itself.
	SnapshotsVary bool

	// Byzantine says that any replica may reject a command, because all replicas check it before they vote. It
	// also says that the Core chooses the index of each snapshot, because other replicas must attest it.
	Byzantine bool
	// CheckpointBytes is the size of the log between two snapshots that such a Core asks for; see [Machine.Checkpoint].
	CheckpointBytes int64

	SetLog      func(*slog.Logger)
	SetLaggards func([]coterie.NodeID)

	// Hidden is the error for a wrapper that lacks a method of its inner machine, and has no Unwrap. No node may start with it.
	Hidden error

	// These fields lead to the value that a program may give to a second start; see initial.go.
	users      snapshotter                 // the state machine, without the wrappers of a protocol
	usersValue any                         // the innermost value in it
	usersPart  func() coterie.StateMachine // takes the place of both, unless it is nil
}

// Restorable is consensus.Restorable.
type Restorable interface {
	emptier
	restorer
}

// Durable is consensus.Durable.
type Durable interface {
	batcher
	receiptLister
	batchSyncer
}

// ruledUpgrader is consensus.Upgrader.
type ruledUpgrader interface {
	ruled
	upgrader
}

// Each optional method has an interface of its own, because a wrapper may override one method of a pair.
type (
	checker       interface{ CheckCommand([]byte) error }
	settler       interface{ Settle() []byte }
	settleChecker interface{ CheckSettle([]byte) error }
	kinded        interface{ MachineKind() string }
	setter        interface{ Settings() map[string]string }
	expirer       interface{ Deadline() time.Time }
	clockKeeper   interface{ ClockAhead(time.Duration) []byte }
	ruled         interface{ Rules() int }
	upgrader      interface{ Upgrade() []byte }
	advancer      interface {
		AdvanceSnapshot([]byte, uint64) ([]byte, error)
	}
	batcher interface {
		EndBatch(index uint64, receipt []byte) error
	}
	receiptLister interface{ Receipts() ([][]byte, error) }
	batchSyncer   interface{ SyncBatches(release uint64) error }
	emptier       interface{ Empty() bool }
	restorer      interface {
		Restored(now time.Time, gap uint64)
	}
	varying interface{ SnapshotsVary() bool }
	// An adapter is made at each start, around a value of the user that has all its state.
	adapter interface{ AdaptedValue() any }
	// A combiner is made at each start too. It returns the user's state machine while its snapshots lack that part, and else nil.
	combiner interface {
		UnsavedPart() coterie.StateMachine
	}
)

// protections lists the methods that a wrapper must not lose. SetLog and SetLaggards only improve messages.
// Empty and Rules count only beside Restored and Upgrade, because a user's type may have these names by chance.
var protections = []seam.Optional{
	seam.Method[batcher]("EndBatch"),
	seam.Method[receiptLister]("Receipts"),
	seam.Method[batchSyncer]("SyncBatches"),
	seam.Method[checker]("CheckCommand"),
	seam.Method[settler]("Settle"),
	seam.Method[settleChecker]("CheckSettle"),
	seam.Method[kinded]("MachineKind"),
	seam.Method[setter]("Settings"),
	seam.Method[expirer]("Deadline"),
	seam.Method[clockKeeper]("ClockAhead"),
	seam.Method[upgrader]("Upgrade"),
	seam.Method[ruledUpgrader]("Rules"),
	seam.Method[advancer]("AdvanceSnapshot"),
	seam.Method[restorer]("Restored"),
	seam.Method[Restorable]("Empty"),
	seam.Method[varying]("SnapshotsVary"),
}

// Wrapper is a state machine of this library that changes the commands of another machine, or their form. It begins with the
// Methods of the inner machine, so that it hides no method by accident.
type Wrapper interface {
	Methods() Methods
}

// Find returns the optional methods of a state machine, which may be nil. It looks behind wrappers, so it is not for a hot path.
//
// A missed method switches its protection off silently:
//   - Without EndBatch, acknowledged writes are never stored. Without Durable, a replay applies them twice.
//   - Without Settle or Settings, replicas can decide a command by different limits or settings. They then diverge.
//   - Without CheckCommand, one command can stop all replicas. Without CheckSettle, one faulty replica can change the limits.
//   - Without MachineKind, another application can overwrite the directory.
//   - Without AdvanceSnapshot or Restorable, fencing tokens repeat after a restore.
func Find(machine coterie.StateMachine) Methods {
	if w, ok := coterie.As[Wrapper](machine); ok {
		return w.Methods()
	}
	return FindOn(machine)
}

// FindOn is [Find] for any interface S of state machines, such as epaxos.StateMachine.
func FindOn[S snapshotter](machine S) (m Methods) {
	m.Hidden = CheckDeclared(machine)
	if x, ok := coterie.As[checker](machine); ok {
		m.CheckCommand = x.CheckCommand
	}
	if x, ok := coterie.As[settler](machine); ok {
		m.Settle = x.Settle
	}
	if x, ok := coterie.As[settleChecker](machine); ok {
		m.CheckSettle = x.CheckSettle
	}
	if x, ok := coterie.As[kinded](machine); ok {
		m.Kind = x.MachineKind()
	}
	if x, ok := coterie.As[setter](machine); ok {
		m.Settings = x.Settings
	}
	if x, ok := coterie.As[expirer](machine); ok {
		m.Deadline = x.Deadline
	}
	if x, ok := coterie.As[clockKeeper](machine); ok {
		m.ClockAhead = x.ClockAhead
	}
	if x, ok := coterie.As[advancer](machine); ok {
		m.AdvanceSnapshot = x.AdvanceSnapshot
	}
	if x, ok := coterie.As[batcher](machine); ok {
		m.EndBatch = x.EndBatch
	}
	if x, ok := coterie.As[varying](machine); ok {
		m.SnapshotsVary = x.SnapshotsVary()
	}
	if x, ok := coterie.As[interface{ SetLog(*slog.Logger) }](machine); ok {
		m.SetLog = x.SetLog
	}
	if x, ok := coterie.As[interface{ SetLaggards([]coterie.NodeID) }](machine); ok {
		m.SetLaggards = x.SetLaggards
	}
	m.users = machine
	m.usersValue = seam.Innermost(machine)
	if x, ok := coterie.As[adapter](machine); ok {
		m.usersValue = x.AdaptedValue()
	}
	if x, ok := coterie.As[combiner](machine); ok {
		m.usersPart = x.UnsavedPart
	}
	m.Rules, m.Upgrade = findUpgrade(machine)
	m.Durable = FindDurable(machine)
	m.Restorable = findRestorable(machine)
	return m
}

// CheckDeclared returns the field Hidden of [FindOn].
func CheckDeclared[S any](machine S) error { return seam.CheckDeclared(machine, protections...) }

// FindDurable returns the field Durable of [Find].
func FindDurable[S any](machine S) Durable {
	ender, _ := coterie.As[batcher](machine)
	lister, _ := coterie.As[receiptLister](machine)
	syncer, _ := coterie.As[batchSyncer](machine)
	if ender == nil || lister == nil || syncer == nil {
		return nil
	}
	return struct {
		batcher
		receiptLister
		batchSyncer
	}{ender, lister, syncer}
}

func findRestorable[S any](machine S) Restorable {
	empty, _ := coterie.As[emptier](machine)
	restored, _ := coterie.As[restorer](machine)
	if empty == nil || restored == nil {
		return nil
	}
	return struct {
		emptier
		restorer
	}{empty, restored}
}

func findUpgrade[S any](machine S) (rules int, upgrade func() []byte) {
	u, ok := coterie.As[upgrader](machine)
	if !ok {
		return 0, nil
	}
	if x, ok := coterie.As[ruled](machine); ok {
		return x.Rules(), u.Upgrade
	}
	if rules = bareRules(machine); rules > 0 {
		return rules, u.Upgrade
	}
	return 0, nil
}

// bareRules returns the rules of an ot.Server, or 0. A machine that embeds a Server inherits RulesFor, but may not expect the
// command of Upgrade. So it has the rules only if it declares the Server by Unwrap.
func bareRules[S any](machine S) int {
	x, ok := coterie.As[interface{ RulesFor(machine any) int }](machine)
	if !ok {
		return 0
	}
	if wrapper, ok := x.(interface{ Unwrap() S }); ok {
		return bareRules(wrapper.Unwrap())
	}
	return x.RulesFor(x)
}

// ShareLog gives the log of a node to its state machine.
func (m *Methods) ShareLog(log *slog.Logger) {
	if m.SetLog != nil {
		m.SetLog(notice.Log(log))
	}
}

// Proposes reports whether a leader may have to propose entries for the state machine: ticks, its limits, or its rules.
// After a wrong false, each replica would keep the limits of its Config, and could reject a write that the others accept.
func (m *Methods) Proposes() bool { return m.Deadline != nil || m.Settle != nil || m.Upgrade != nil }

// CheckUnlessTick is Check for a protocol whose ticks are empty commands. The state machine is not asked about them.
func (m *Methods) CheckUnlessTick(command []byte) error {
	if len(command) == 0 {
		return nil
	}
	return m.Check(command)
}

// Check asks the state machine about a command, before the log. Any goroutine may call it.
//
// In the log, a command of a newer format would make each replica that does not know it stop or diverge; see Machine.Advance.
func (m *Methods) Check(command []byte) error {
	if m.CheckCommand == nil {
		return nil
	}
	if err := m.CheckCommand(command); err != nil {
		return fmt.Errorf("%s%w", CommandRefused, err)
	}
	return nil
}

// CommandRefused begins the error of [Methods.Check]. Remote clients match this text, so it must not change.
const CommandRefused = "command refused: "
