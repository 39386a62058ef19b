package consensus

import (
	"fmt"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/fragment"
	"github.com/coterie-go/coterie/internal/replica"
)

const (
	// maxFrame bounds the bytes around one command in a message of Raft or Paxos, with names of usual length.
	maxFrame = 256
	// leastPayload is the size that every transport must take. Greetings need it too.
	leastPayload = 1 << 10
)

// fit refuses the commands that could not reach a member. In the log, one such command would block all later commands.
// It is safe for concurrent use.
type fit struct {
	outdated atomic.Pointer[replica.Outdated] // nil if the core emits no such event
	taken    atomic.Int64                     // the transport takes payloads of this size
}

func (f *fit) setOutdated(o replica.Outdated) { f.outdated.Store(&o) }

// assume notes a size that the transport is known to take.
func (f *fit) assume(bytes int) { f.taken.Store(int64(bytes)) }

// knowsReleases reports whether the core tells which members run an earlier release.
// Without that knowledge, the first limits could reach a member that ignores them. It could refuse a write that the others accept.
func (f *fit) knowsReleases() bool { return f.outdated.Load() != nil }

func (f *fit) check(t coterie.Transport, commandBytes int) error {
	if commandBytes+maxFrame <= leastPayload {
		return nil
	}
	return f.checkLong(t, commandBytes)
}

func (f *fit) checkLong(t coterie.Transport, commandBytes int) error {
	bytes := commandBytes + maxFrame
	if int64(bytes) <= f.taken.Load() {
		return nil
	}
	if peer := f.unsplit(); peer != "" {
		return f.checkUnsplit(t, peer, commandBytes)
	}
	if bytes <= fragment.MaxPayload || fragment.Fits(t, t.LocalID(), bytes) {
		return nil
	}
	return fmt.Errorf("consensus: a command of %d bytes is %w for the transport, even in fragments", commandBytes, coterie.ErrTooLarge)
}
