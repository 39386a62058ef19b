package replica

import (
	"bytes"
	"fmt"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// recoveryGap is a tenth of the least gap of a restore. So the restore of an earlier backup stays above a recovered store.
const recoveryGap = 100_000_000

// KindPlain and KindSession are the first bytes of the entries in which a driver wraps the commands of users.
const (
	KindPlain = iota + 1
	KindSession
)

// KindGap is the first byte of a [GapEntry], among the kinds of commands in package consensus.
const KindGap = 9

// GapEntry returns the first command after a recovery, or nil if the state machine gives out no numbers. The lost nodes may have
// given out revisions and fencing tokens that this log lacks. The command is: kind | stamp | gap.
func GapEntry(machine coterie.StateMachine) []byte {
	// Without the entry, two lock holders could get the same token.
	if m := Find(machine); m.Restorable == nil && m.AdvanceSnapshot == nil {
		return nil
	}
	return gapAt(0)
}

// StampGap returns a GapEntry with the time of a wall clock, which may be nil. So leases get their full time after the outage.
func StampGap(entry []byte, clock func() time.Time) []byte {
	if entry == nil {
		return nil
	}
	if clock == nil {
		clock = time.Now
	}
	return gapAt(StampOf(clock()))
}

func gapAt(stamp int64) []byte {
	return wire.AppendUvarint(wire.AppendUint64([]byte{KindGap}, uint64(stamp)), recoveryGap)
}

// LeaveGap raises the counters of the application, as a restore does. An error is final.
func (m *Machine) LeaveGap(now time.Time, gap uint64) error {
	m.Base += gap
	// The database has this gap already. A second gap would raise its counters above the counters of the other replicas.
	if m.Skips() {
		return nil
	}
	// A replica that went on without the gap would give out tokens again, and would differ from the others; see GapEntry.
	if m.AdvanceSnapshot != nil {
		if err := m.advance(gap); err != nil {
			return fmt.Errorf("%s: the state machine cannot leave the gap of a recovery: %w", m.protocol, err)
		}
	}
	// Its own counters need the gap too, or two lock holders could get the same token.
	if m.Restorable != nil {
		m.Restorable.Restored(now, gap)
	}
	return nil
}

const gapRemedy = "if the other nodes have a leader and the data, empty the database and the directory; " +
	"otherwise bring back the copy from before the recovery, with the directory, and recover again"

// advance passes the state through AdvanceSnapshot. Each error must end it, or a partial or empty state would replace the whole state.
func (m *Machine) advance(gap uint64) error {
	if m.batches.restoring { // the state from before the gap was only in memory
		return fmt.Errorf("a crash has interrupted its Restore; %s", gapRemedy)
	}
	write, err := m.Freeze()
	if err != nil {
		return err
	}
	var state bytes.Buffer
	if err := write(&state); err != nil {
		return err
	}
	advanced, err := m.AdvanceSnapshot(state.Bytes(), gap)
	if err != nil {
		return err
	}
	return m.Replace(bytes.NewReader(advanced))
}
