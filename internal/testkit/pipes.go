package testkit

import (
	"context"
	"net"
)

// Pipes is a listener in memory, for a bubble of synctest.
type Pipes struct {
	conns chan net.Conn
	open  context.Context
	close context.CancelFunc
}

// NewPipes returns an open listener.
func NewPipes() *Pipes {
	p := &Pipes{conns: make(chan net.Conn)}
	p.open, p.close = context.WithCancel(context.Background())
	return p
}

// Accept implements net.Listener.
func (p *Pipes) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.open.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (p *Pipes) Close() error { p.close(); return nil }

// Addr implements net.Listener.
func (*Pipes) Addr() net.Addr { return &net.TCPAddr{} }

// Dial waits for Accept or Close.
func (p *Pipes) Dial(context.Context) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case p.conns <- far:
		return near, nil
	case <-p.open.Done():
		return nil, net.ErrClosed
	}
}

// DialContext is Dial for an http.Transport.
func (p *Pipes) DialContext(ctx context.Context, _, _ string) (net.Conn, error) { return p.Dial(ctx) }
