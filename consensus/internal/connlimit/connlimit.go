// Package connlimit bounds the connections of clients, so that a node keeps file descriptors for its log and its peers.
//
// A [Budget] divides the descriptors of a process. These are the parts, and their sizes under a limit of 1,024:
//   - An eighth for files and peers, at least 32 and at most 1,024: 128.
//   - A sixteenth for connections whose kind is not known yet, at most 256: 64.
//   - A sixteenth for spare HTTP connections, which serve one request each, at most 256: 64.
//   - The rest for the clients of all listeners together: 768. HTTP leaves an eighth of it, at most 1,024, to Go clients: 96.
package connlimit

import (
	"container/list"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/notice"
)

// minIdle protects a busy keep-alive connection. Its next request may be in flight already, and would fail.
const minIdle = time.Second

// Process returns the Budget of this process. It is global because the limit is: all nodes and listeners use the same descriptors.
var Process = sync.OnceValue(func() *Budget { return New(descriptorLimit()) })

// Budget counts the connections of clients. Its methods are safe for concurrent use.
type Budget struct {
	descriptors, maxClients, margin int

	notices  notice.Limiter
	rejected atomic.Pointer[time.Time] // the last time at which a client found no place

	mu      sync.Mutex
	clients int
	idle    list.List // the idle HTTP connections as *conn, the longest idle first
}

// New returns the Budget of a process that may open so many descriptors.
func New(descriptors int) *Budget {
	kept, margin := min(max(descriptors/8, 32), 1024), min(max(descriptors/16, 4), 256)
	return &Budget{descriptors: descriptors, maxClients: max(descriptors-kept-2*margin, 1), margin: margin}
}

// MaxUnknown is how many connections a listener may hold before it knows whether they belong to clients. For more it
// needs [Budget.Borrow].
func (b *Budget) MaxUnknown() int { return b.margin }

// Borrow takes a client's place for a connection of unknown kind, until [Budget.Return]. It fails once half of the places are in use,
// so silent connections keep no client out.
func (b *Budget) Borrow() bool { return b.take(b.maxClients / 2) }

// Return frees a place of [Budget.Borrow].
func (b *Budget) Return() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clients--
}

// Admit counts the connection of a client, until the result is closed. At the bound it closes the longest idle HTTP connection
// instead. If there is none, it reports false, and leaves the connection open. It logs a rare warning at the bound.
func (b *Budget) Admit(raw net.Conn, log *slog.Logger) (_ net.Conn, ok bool) {
	return b.admit(raw, b.maxClients, log)
}

// maxForHTTP leaves places to Go clients. They need the leader, but an HTTP client can use any node, and has the spare connections.
func (b *Budget) maxForHTTP() int { return b.maxClients - min(b.maxClients/8, 1024) }

func (b *Budget) admit(raw net.Conn, limit int, log *slog.Logger) (_ net.Conn, ok bool) {
	for !b.take(limit) {
		if b.notices.Due("full") {
			log.Warn("coterie: clients have reached the limit of connections; idle connections are closed, and new watches and Go clients are rejected; "+
				"raise the hard limit of open files (ulimit -Hn, or LimitNOFILE of systemd)", "connections", limit, "descriptors", b.descriptors)
		}
		idle := b.longestIdle()
		if idle == nil {
			b.rejected.Store(new(time.Now()))
			return nil, false
		}
		_ = idle.Close()
	}
	return &conn{Conn: raw, budget: b}, true
}

// Crowded reports whether a client has found no place within the last ten minutes.
func (b *Budget) Crowded() bool {
	last := b.rejected.Load()
	return last != nil && time.Since(*last) < notice.Every
}

func (b *Budget) take(limit int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.clients >= limit {
		return false
	}
	b.clients++
	return true
}

// longestIdle returns nil if no connection has been idle for minIdle.
func (b *Budget) longestIdle() *conn {
	b.mu.Lock()
	defer b.mu.Unlock()
	if first := b.idle.Front(); first != nil && time.Since(first.Value.(*conn).idleSince) >= minIdle {
		return first.Value.(*conn)
	}
	return nil
}

// conn is a counted connection. Budget.mu guards the fields after budget.
type conn struct {
	net.Conn
	budget *Budget

	closed    bool
	idle      *list.Element // nil unless the connection is in Budget.idle
	idleSince time.Time
}

func (c *conn) setIdle(idle bool) {
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	c.leaveIdle()
	if idle && !c.closed {
		c.idle, c.idleSince = c.budget.idle.PushBack(c), time.Now()
	}
}

func (c *conn) leaveIdle() {
	if c.idle != nil {
		c.budget.idle.Remove(c.idle)
		c.idle = nil
	}
}

func (c *conn) Close() error {
	err := c.Conn.Close()
	c.budget.mu.Lock()
	defer c.budget.mu.Unlock()
	if !c.closed {
		c.closed = true
		c.leaveIdle()
		c.budget.clients--
	}
	return err
}

func (c *conn) CloseWrite() error { return closeWrite(c.Conn) }

// closeWrite lets package http deliver the rejection of an unread body before the connection is reset.
func closeWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
