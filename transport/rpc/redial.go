package rpc

import (
	"context"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	// freeDials is the number of failed dials in a row that no pause follows. So a caller that polls a starting server, or
	// makes a few calls during its restart, reaches it at once.
	freeDials = 16
	// maxDialPause is short, because a call within the pause fails although the server may be back.
	maxDialPause = 100 * time.Millisecond
)

// rejections describes the failed dials in a row of one lane. It never changes.
type rejections struct {
	count int
	err   error     // the error of the last dial
	at    time.Time // when that dial ended
	pause time.Duration
}

// rejected counts a failed dial. A row ends when no call has needed a connection for maxRedial.
func (on *lane) rejected(err error) {
	next := rejections{count: 1, err: err, at: time.Now()}
	if last := on.rejections.Load(); last != nil && next.at.Sub(last.at) < maxRedial {
		next.count = last.count + 1
	}
	if next.count > freeDials {
		next.pause = backoff.Policy{First: minRedial, Longest: maxDialPause}.Pause(next.count - freeDials - 1)
	}
	on.rejections.Store(&next)
}

// connAfterBackoff is connOf for a call. Within the pause after a failed dial it returns that dial's error. It does not wait,
// because the caller may have another server to try.
func (l *connLink) connAfterBackoff(ctx context.Context, on *lane) (*clientConn, error) {
	if last := on.rejections.Load(); last != nil && time.Since(last.at) < last.pause && l.core.ctx.Err() == nil {
		return nil, last.err
	}
	return l.connOf(ctx, on)
}
