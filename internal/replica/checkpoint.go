package replica

import "math/bits"

// The replicas of a Byzantine group must take their snapshots at the same indexes, because they attest each other's. So the Core
// names checkpoints, one after each Methods.CheckpointBytes of log. A large state takes a snapshot at only some of them: where
// the index passes a multiple of a power of two.
//
// A count from the last snapshot would be simpler. But a replica that has missed one snapshot would never meet the others again.
// With powers of two, a replica that knows a smaller size takes all snapshots of the others, and some more.

// checkpoints is the progress of a Machine through the checkpoints.
type checkpoints struct {
	last    uint64 // the index of the last checkpoint
	bytes   int64  // the bytes of the entries since then
	skipped int64  // the bytes of log between the last snapshot and the last checkpoint
	hurried bool   // an entry since the last checkpoint has asked for a snapshot
}

// Hurry makes the next checkpoint a snapshot. An entry of the log must cause the call, so that all replicas make it.
func (m *Machine) Hurry() { m.checkpoints.hurry() }

// Checkpoint notes that the Core asks for a snapshot, and reports whether to take it. Before the first epoch it always reports
// true, as the replicas of release 7 do. A snapshot needs the attestations of a quorum.
func (m *Machine) Checkpoint() (take bool) {
	c := &m.checkpoints
	bytes := max(c.bytes, m.CheckpointBytes) // a batch can overshoot, and reads have no entries
	maySkip := m.CheckpointBytes > 0 && m.Epoch != 0
	take = !maySkip || c.takes(m.Index, bytes, m.growth.State)
	c.pass(m.Index, bytes)
	return take
}

// takes reports whether a state of a size takes a snapshot at the checkpoint that follows so many bytes of log.
func (c *checkpoints) takes(index uint64, bytes, size int64) bool {
	stride := size / bytes
	if c.hurried || stride < 2 || c.logTooLong(bytes, size) {
		return true
	}
	shift := bits.Len64((index - c.last) * uint64(stride) >> 1)
	return c.last>>shift != index>>shift
}

// logTooLong reports whether the log would have more than twice the size of the state at the next checkpoint.
//
// Suppose that a faulty leader varies its entries so that no checkpoint passes its multiple. No replica would compact its log.
func (c *checkpoints) logTooLong(bytes, size int64) bool { return c.skipped+2*bytes > 2*size }

func (c *checkpoints) pass(index uint64, bytes int64) {
	*c = checkpoints{last: index, skipped: c.skipped + bytes}
}

func (c *checkpoints) addEntry(size int) { c.bytes += int64(size) }

func (c *checkpoints) hurry() { c.hurried = true }

func (c *checkpoints) captured() { c.skipped = 0 }
