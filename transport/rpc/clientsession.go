package rpc

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
)

// clientSession numbers the calls that the server must not execute twice.
type clientSession struct {
	id uint64

	mu   sync.Mutex      // guards the fields below
	next uint64          // the number of the next call
	low  uint64          // the oldest in progress; next if there is none
	over map[uint64]bool // those from low on that have ended
}

// opening is the request for a session, one for all the calls that need it: each on the server pushes out another.
type opening struct {
	done chan struct{}
	err  error // nil also if the call that made the request was given up
}

// number gives a call its number, in a session that has room. The numbers of a session run ahead of its oldest call by a
// window at most. When a slow call holds up all sessions, another one is opened.
func (c *Client) number(ctx context.Context, durable bool) (*clientSession, tag, error) {
	slot := 0
	if durable {
		slot = 1
	}
	for {
		c.mu.Lock()
		for _, s := range slices.Backward(c.sessions[slot]) {
			if g, ok := s.begin(); ok {
				c.mu.Unlock()
				return s, g, nil
			}
		}
		o := c.openings[slot]
		if o == nil {
			o = &opening{done: make(chan struct{})}
			c.openings[slot] = o
			c.mu.Unlock()
			if err := c.openSession(ctx, slot, o); err != nil {
				return nil, tag{}, err
			}
			continue
		}
		c.mu.Unlock()
		select {
		case <-o.done:
			if o.err != nil {
				return nil, tag{}, o.err
			}
		case <-ctx.Done():
			return nil, tag{}, fmt.Errorf("%w: no session: %w", ErrUnreachable, ctx.Err())
		}
	}
}

func (c *Client) openSession(ctx context.Context, slot int, o *opening) error {
	s, err := c.requestSession(ctx, slot)
	c.mu.Lock()
	defer c.mu.Unlock()
	if ctx.Err() == nil {
		o.err = err
	}
	if err == nil {
		c.sessions[slot] = append(c.sessions[slot], s)
	}
	c.openings[slot] = nil
	close(o.done)
	return err
}

func (c *Client) requestSession(ctx context.Context, slot int) (*clientSession, error) {
	q := request{method: []byte(methodSession), payload: []byte{byte(slot)}}
	response, _, err := c.retry(ctx, c.method(methodSession), &q)
	if err != nil {
		if errors.Is(err, coterie.ErrUnknownOutcome) {
			// Only the outcome of opening the session is unknown. The call was not sent.
			err = fmt.Errorf("%w: no session: %s", ErrUnreachable, err.Error())
			if ctx.Err() != nil {
				err = fmt.Errorf("%w: %w", err, ctx.Err())
			}
		}
		return nil, err
	}
	if len(response) != 8 {
		return nil, fmt.Errorf("%w: session of %d bytes", ErrBadRequest, len(response))
	}
	return newClientSession(binary.BigEndian.Uint64(response)), nil
}

func newClientSession(id uint64) *clientSession {
	return &clientSession{id: id, next: 1, low: 1, over: make(map[uint64]bool)}
}

// dropSession takes a session out of use, which the server has forgotten.
func (c *Client) dropSession(s *clientSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, all := range c.sessions {
		c.sessions[i] = slices.DeleteFunc(all, func(other *clientSession) bool { return other == s })
	}
}

// begin numbers a call, unless the session has a whole window of numbers from its oldest call on.
func (s *clientSession) begin() (g tag, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next-s.low >= window {
		return tag{}, false
	}
	g = tag{session: s.id, seq: s.next, low: s.low}
	s.next++
	return g, true
}

// finish notes that a call has ended: it was answered or given up.
func (s *clientSession) finish(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.over[seq] = true
	for s.over[s.low] {
		delete(s.over, s.low)
		s.low++
	}
}

// oldest returns the number of the oldest call in progress.
func (s *clientSession) oldest() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.low
}
