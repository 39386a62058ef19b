package signed

import (
	"bytes"
	"slices"
	"time"
)

// Filling makes a group take its next snapshot soon. A replica cannot replace a damaged snapshot alone, because a snapshot
// needs attestations, and the other replicas take one only at a checkpoint. The replica therefore fills the log with
// commands that do nothing. The first checkpoint after such a command is a snapshot, regardless of the size of the state.
//
// A message that asks for an early snapshot would be cheaper. But a Byzantine replica could cause a snapshot with each
// message. The zero value is idle.
type Filling struct {
	active bool
	seen   bool          // a filler was executed during this filling
	pause  time.Duration // after the current filling; it doubles, because the disk may damage each file
	next   time.Time     // the end of the last pause
}

// The pause between two repairs, in timeouts.
const (
	firstRepairPause   = 8
	longestRepairPause = 512
)

// Repair begins a filling for a damaged snapshot, unless the last one has ended a moment ago.
func (f *Filling) Repair(now time.Time, timeout time.Duration) {
	if !f.active && !now.Before(f.next) {
		f.active, f.pause = true, min(max(2*f.pause, firstRepairPause*timeout), longestRepairPause*timeout)
	}
}

// Begin begins a filling for a caller.
func (f *Filling) Begin() { f.active = true }

// Executed takes the commands of a request that was executed.
func (f *Filling) Executed(commands [][]byte) {
	if f.active && !f.seen {
		f.seen = slices.ContainsFunc(commands, func(c []byte) bool { return bytes.HasPrefix(c, []byte(fillerHead)) })
	}
}

// Checkpoint ends the filling if a filler has made this checkpoint a snapshot.
func (f *Filling) Checkpoint(now time.Time) {
	if f.seen {
		f.End(now)
	}
}

// End notes that the replica has a new snapshot.
func (f *Filling) End(now time.Time) {
	if f.active {
		f.active, f.seen, f.next = false, false, now.Add(f.pause)
	}
}

// fillerHead is the driver's envelope: of a session | the stamp 0 | session 0 | its first command. No such session is open,
// so no release applies the command.
const fillerHead = "\x02" + "\x00\x00\x00\x00\x00\x00\x00\x00" + "\x00" + "\x01\x00"

// Filler returns a command that does nothing, and ends with the given bytes.
func Filler(tail []byte) []byte { return append([]byte(fillerHead+"\xff"), tail...) }

// Next returns the next command to propose, or nil. The replica's own commands of pending bytes wait already. Together they
// take half of a batch, so that the commands of other replicas still pass.
func (f *Filling) Next(pending, batchBytes, commandBytes int) []byte {
	room := (batchBytes+1)/2 - pending
	if !f.active || room <= 0 || commandBytes < len(fillerHead) {
		return nil
	}
	body := max(min(room, commandBytes)-len(fillerHead), 0)
	return append([]byte(fillerHead), bytes.Repeat([]byte{0xff}, body)...) // no check takes the body for a request
}
