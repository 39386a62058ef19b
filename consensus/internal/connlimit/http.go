package connlimit

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	spareTimeout = 2 * time.Second       // a spare connection has this time for its handshake and the head of its request
	retryEvery   = 50 * time.Millisecond // how often a listener without a spare connection asks the Budget again
)

// Limit puts the connections of an HTTP/1 server under the Budget. It wraps the server's Handler, and sets ConnState and ConnContext.
// Serve the result, or a TLS listener around it.
//
// Beyond the bound a client gets a spare connection, which serves one request. The handler must obey [Permits]. If no spare
// connection is left, new clients wait in the backlog of the listener.
func (b *Budget) Limit(server *http.Server, inner net.Listener, log *slog.Logger) net.Listener {
	l := &listener{Listener: inner, budget: b, log: log, spares: make(chan struct{}, b.margin)}
	l.open, l.end = context.WithCancel(context.Background())
	server.ConnState = func(c net.Conn, state http.ConnState) {
		if counted, ok := belowTLS(c).(*conn); ok {
			counted.setIdle(state == http.StateIdle)
		}
	}
	server.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if s, ok := belowTLS(c).(*spare); ok {
			return context.WithValue(ctx, spareKey{}, s)
		}
		return ctx
	}
	next := server.Handler
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s, ok := r.Context().Value(spareKey{}).(*spare); ok {
			s.timeout.Stop()
			w.Header().Set("Connection", "close")
			defer s.endRequest()
		}
		next.ServeHTTP(w, r)
	})
	return l
}

// Permits reports whether a request may run on its connection. Call it once for each request, but not for a health probe.
//
// A request that waits for news must not take a spare connection. Other requests leave a quarter of the spare connections to the probes.
func Permits(ctx context.Context, waits bool) bool {
	s, ok := ctx.Value(spareKey{}).(*spare)
	if !ok {
		return true
	}
	if waits {
		return false
	}
	l := s.listener
	if int(l.working.Add(1)) > cap(l.spares)*3/4 {
		l.working.Add(-1)
		return false
	}
	s.working.Store(true)
	return true
}

func belowTLS(c net.Conn) net.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c
}

type listener struct {
	net.Listener
	budget  *Budget
	log     *slog.Logger
	spares  chan struct{}   // has one value for each open spare connection
	working atomic.Int32    // the spare connections with a permitted request
	open    context.Context // ends with Close
	end     context.CancelFunc
}

func (l *listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	for {
		if counted, ok := l.budget.admit(raw, l.budget.maxForHTTP(), l.log); ok {
			return counted, nil
		}
		select {
		case l.spares <- struct{}{}:
			return &spare{Conn: raw, listener: l, timeout: time.AfterFunc(spareTimeout, func() { _ = raw.Close() })}, nil
		case <-time.After(retryEvery):
		case <-l.open.Done():
			_ = raw.Close()
			return nil, net.ErrClosed
		}
	}
}

func (l *listener) Close() error {
	l.end()
	return l.Listener.Close()
}

type spareKey struct{}

// spare is a connection beyond the bound.
type spare struct {
	net.Conn
	listener *listener
	timeout  *time.Timer // runs until the request has arrived
	working  atomic.Bool // the connection is counted in listener.working
	release  sync.Once
}

func (s *spare) endRequest() {
	if s.working.Swap(false) {
		s.listener.working.Add(-1)
	}
	_ = s.SetReadDeadline(time.Now().Add(spareTimeout)) // the server would wait forever for the rest of an unread body
}

func (s *spare) Close() error {
	s.timeout.Stop()
	defer s.release.Do(func() { <-s.listener.spares })
	return s.Conn.Close()
}

func (s *spare) CloseWrite() error { return closeWrite(s.Conn) }
