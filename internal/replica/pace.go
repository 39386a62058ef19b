package replica

import (
	"context"
	"sync/atomic"
	"time"
)

// Pace is an event: the node must accept at most so many bytes of log in a second, so that a peer can catch up. 0 means no limit.
type Pace int64

// Pacer makes proposers wait for a [Pace]. It is safe for concurrent use.
type Pacer struct {
	pace atomic.Int64
	turn chan struct{} // holds a token while a proposer owns next
	next time.Time     // when the accepted bytes are paid for
}

// paceSlack is how far proposers may be ahead. Without it, each small command would need a timer.
const paceSlack = 10 * time.Millisecond

// NewPacer returns a Pacer without a limit.
func NewPacer() *Pacer { return &Pacer{turn: make(chan struct{}, 1)} }

// Set changes the limit.
func (p *Pacer) Set(pace Pace) { p.pace.Store(int64(pace)) }

// Limits reports whether there is a limit.
func (p *Pacer) Limits() bool { return p.pace.Load() != 0 }

// Wait returns when a command may be proposed, or the node has stopped. A proposer that gives up delays no other proposer.
func (p *Pacer) Wait(ctx context.Context, stopped <-chan struct{}, bytes int) error {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	pace := p.pace.Load()
	switch ahead := time.Until(p.next); {
	case pace == 0:
		return nil
	case ahead < -paceSlack:
		p.next = time.Now()
	case ahead > paceSlack:
		select {
		case <-time.After(ahead):
		case <-stopped:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	p.next = p.next.Add(time.Duration(bytes) * time.Second / time.Duration(pace))
	return nil
}
