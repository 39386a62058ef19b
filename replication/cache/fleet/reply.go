package fleet

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
)

// RemoteError is the failure of Config.Load or Config.Store at the home of a key. Only the text of an error travels.
type RemoteError struct {
	Home coterie.NodeID
	Text string

	cause error
}

// Error names the home and the failure.
func (e *RemoteError) Error() string { return fmt.Sprintf("fleet: at %s: %s", e.Home, e.Text) }

// Unwrap returns coterie.ErrUnknownOutcome for a write, coterie.ErrTooLarge for a value over the limit, or nil.
func (e *RemoteError) Unwrap() error { return e.cause }

func (c *Core) onReply(from coterie.NodeID, epoch uint64, m *message) {
	call := c.calls.attempts[m.id]
	if call == nil || !slices.Contains(call.to, from) {
		return
	}
	c.noteReply(from)
	switch {
	case call.scouts:
	case m.status == statusWatched:
		if m.version != 0 && call.reading != nil {
			call.reading.progress = c.now
		}
	case call.kind.purges():
		c.onPurged(call, from)
	case m.status == statusMoved: // this home will never perform the write, so even a Set may go to another home
		c.attempt(call)
	case m.status >= statusFailed:
		c.onFailure(call, from, m)
	case call.kind.writes():
		if c.copyMayOutliveWrite(call.key, from) {
			c.dropCopy(call.key)
		}
		c.end(call, nil, nil)
	case m.omittedFor > 0:
		c.onVersion(call, epoch, m)
	default:
		c.onValue(call, epoch, m)
	}
}

// onFailure ends a call with the error of its home.
func (c *Core) onFailure(call *call, home coterie.NodeID, m *message) {
	err := &RemoteError{Home: home, Text: string(m.value)}
	if call.kind.writes() {
		// Suppose that the database commits a write, and its response is lost. Store fails, although the write has happened.
		err.cause = coterie.ErrUnknownOutcome
	} else if m.status == statusTooLarge {
		err.cause = coterie.ErrTooLarge
	}
	c.end(call, nil, err)
	if call.reading != nil {
		c.promote(call.reading)
	}
}

// copyMayOutliveWrite reports whether this node may still serve a copy that its own write has outdated. A writer expects to
// read its own write, but a home recalls no copy under Timed, and never recalls an expired copy.
//
// Suppose that b has a copy of value 1, and sets value 2. Under Timed, b would read value 1 until the TTL ends. With
// FallbackAfter, b would serve its expired copy of value 1 as soon as the home is unreachable.
func (c *Core) copyMayOutliveWrite(key string, home coterie.NodeID) bool {
	switch {
	case home == c.self.id: // the entry is the written value, and not a copy
		return false
	case c.timed():
		return true
	default:
		expired := c.store.entries[key] != nil && c.valid(key) == nil
		return expired && c.cfg.FallbackAfter > 0
	}
}
