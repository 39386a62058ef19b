package replica

import (
	"sync/atomic"
	"time"
)

// Facts are the values that a Core of this library shares with its driver; see consensus.Owned. The driver reads them without a
// wait for the Core's sync. The zero value belongs to a Core that shares nothing.
type Facts struct {
	// Bootstraps is set by a Core whose empty nodes create a cluster. It needs EarlierUse; see BarsBootstrap.
	Bootstraps bool
	// HandoverTimeout is how long the driver stays to vote for a successor, after its Core has stepped down.
	HandoverTimeout time.Duration
	// EarlierUse names the files that prove an earlier use of the directory. The runtime sets it during the replay.
	EarlierUse []string

	// Names keeps the forwarded calls of two clusters apart.
	Names CallNames
	// Witness is set while the node applies no commands.
	Witness atomic.Bool
	// Removed points to the protocol's ErrRemoved while the node knows of its removal.
	Removed atomic.Pointer[error]

	redirectBytes atomic.Int64
	tooOld        atomic.Pointer[error]
}

// SetTooOld tells the driver the result of waiting.OldPeers.Err.
func (f *Facts) SetTooOld(err error) {
	if err == nil {
		f.tooOld.Store(nil)
		return
	}
	f.tooOld.Store(new(err))
}

// TooOld returns the error that names the peers whose release is too old, or nil. Nil Facts know no such peer.
func (f *Facts) TooOld() error {
	if f == nil {
		return nil
	}
	if err := f.tooOld.Load(); err != nil {
		return *err
	}
	return nil
}

// SetRedirects tells the driver the longest command that the Core would only reject with the name of the leader. That is 0 if the
// Core must see each proposal. Call it in each Ready.
func (f *Facts) SetRedirects(commandBytes int) {
	if int64(commandBytes) != f.redirectBytes.Load() {
		f.redirectBytes.Store(int64(commandBytes))
	}
}

// Redirects reports whether the Core would only send the proposer of a command to the leader.
func (f *Facts) Redirects(commandBytes int) bool {
	return int64(max(commandBytes, 1)) <= f.redirectBytes.Load()
}

// BarsBootstrap reports whether a node with an empty log must not bootstrap, because it had a log before.
//
// Suppose that all voters restart while the volumes of their logs are not mounted. They would serve an empty state.
func (f *Facts) BarsBootstrap() bool { return len(f.EarlierUse) > 0 }

func (f *Facts) bootstraps() bool { return f != nil && f.Bootstraps }
