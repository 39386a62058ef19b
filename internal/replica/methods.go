package replica

import (
	"fmt"
	"log/slog"
	"time"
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

	useLog func(*slog.Logger) // see [SharedLog]
}

// Restorable is consensus.Restorable.
type Restorable interface {
	Empty() bool
	Restored(now time.Time, gap uint64)
}

// batcher is consensus.Batcher.
type batcher interface {
	EndBatch(index uint64, receipt []byte) error
}

// Durable is consensus.Durable.
type Durable interface {
	batcher
	Receipts() ([][]byte, error)
	SyncBatches(release uint64) error
}

// advancer is consensus.Advancer.
type advancer interface {
	AdvanceSnapshot(snapshot []byte, gap uint64) ([]byte, error)
}

// upgrader is consensus.Upgrader.
type upgrader interface {
	Rules() int
	Upgrade() (command []byte)
}

// bareUpgrader is an upgrader only while no other state machine embeds it; see ot.Server.
type bareUpgrader interface {
	RulesFor(machine any) int
	Upgrade() (command []byte)
}

// Wrapper is a state machine around another one. It begins with the result of [Find] for the inner machine, so that it
// hides no method by accident.
type Wrapper interface {
	Methods() Methods
}

// Find returns the optional methods of a state machine.
//
// A missed method switches its protection off silently:
//   - Without EndBatch, acknowledged writes are never stored. Without Durable, a replay applies them twice.
//   - Without Settle or Settings, replicas can decide a command by different limits or settings. They then diverge.
//   - Without CheckCommand, one command can stop all replicas. Without CheckSettle, one faulty replica can change the limits.
//   - Without MachineKind, another application can overwrite the directory.
//   - Without AdvanceSnapshot or Restorable, fencing tokens repeat after a restore.
func Find(machine any) (m Methods) {
	if w, ok := machine.(Wrapper); ok {
		return w.Methods()
	}
	if x, ok := machine.(interface{ CheckCommand([]byte) error }); ok {
		m.CheckCommand = x.CheckCommand
	}
	if x, ok := machine.(interface{ Settle() []byte }); ok {
		m.Settle = x.Settle
	}
	if x, ok := machine.(interface{ CheckSettle([]byte) error }); ok {
		m.CheckSettle = x.CheckSettle
	}
	if x, ok := machine.(interface{ MachineKind() string }); ok {
		m.Kind = x.MachineKind()
	}
	if x, ok := machine.(interface{ Settings() map[string]string }); ok {
		m.Settings = x.Settings
	}
	if x, ok := machine.(interface{ Deadline() time.Time }); ok {
		m.Deadline = x.Deadline
	}
	if x, ok := machine.(interface{ ClockAhead(time.Duration) []byte }); ok {
		m.ClockAhead = x.ClockAhead
	}
	if x, ok := machine.(upgrader); ok {
		m.Rules = x.Rules()
		m.Upgrade = x.Upgrade
	} else if x, ok := machine.(bareUpgrader); ok && x.RulesFor(machine) > 0 {
		m.Rules = x.RulesFor(machine)
		m.Upgrade = x.Upgrade
	}
	if x, ok := machine.(advancer); ok {
		m.AdvanceSnapshot = x.AdvanceSnapshot
	}
	if x, ok := machine.(batcher); ok {
		m.EndBatch = x.EndBatch
	}
	if x, ok := machine.(interface{ SnapshotsVary() bool }); ok {
		m.SnapshotsVary = x.SnapshotsVary()
	}
	if x, ok := machine.(interface{ useLog(*slog.Logger) }); ok {
		m.useLog = x.useLog
	}
	m.Durable, _ = machine.(Durable)
	m.Restorable, _ = machine.(Restorable)
	return m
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
