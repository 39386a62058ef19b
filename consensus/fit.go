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

// unsplit returns a member that joins no fragments, or "".
func (f *fit) unsplit() coterie.NodeID {
	if o := f.outdated.Load(); o != nil {
		return o.Peer
	}
	return ""
}

// allCurrent reports whether the core has said that no member runs an earlier release.
func (f *fit) allCurrent() bool { return f.outdated.Load() != nil && f.unsplit() == "" }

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
	peer := f.unsplit()
	switch {
	case peer == "" && (bytes <= fragment.MaxPayload || fragment.Fits(t, t.LocalID(), bytes)):
	case peer == "":
		return fmt.Errorf("consensus: a command of %d bytes is %w for the transport, and for fragments", commandBytes, coterie.ErrTooLarge)
	case fragment.Fits(t, peer, 2*bytes): // growing commands need few probes
		f.taken.Store(2 * int64(bytes))
	case fragment.Fits(t, peer, bytes):
		f.taken.Store(int64(bytes))
	default:
		return fmt.Errorf("consensus: a command of %d bytes is %w for the transport, and %s joins no fragments; upgrade that node",
			commandBytes, coterie.ErrTooLarge, peer)
	}
	return nil
}

// forwardLink splits the forwarded calls and their answers. Unless all members are known to join them, the caller gets the error instead.
type forwardLink struct {
	*fragment.Transport
	fit *fit
}

func (l forwardLink) Send(to coterie.NodeID, payload []byte) error {
	if !l.fit.allCurrent() {
		return l.Transport.Transport.Send(to, payload)
	}
	return l.Transport.Send(to, payload)
}
