package grpctunnel

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// maxChunkBytes leaves room for the tag and the length in a message of 32 KiB. That is the size of one of gRPC's pooled buffers,
// and far below the usual limit of a server.
const maxChunkBytes = 32<<10 - 4

// stream is the common part of grpc.ClientStream and grpc.ServerStream.
type stream interface {
	SendMsg(any) error
	RecvMsg(any) error
}

// conn makes a stream the net.Conn that package tcp needs. One goroutine at a time may read, and one may write.
// gRPC cannot interrupt a single call, so a Read or Write that misses its deadline closes the connection.
type conn struct {
	stream        stream
	local, remote net.Addr
	end           func()                // ends the stream, and so its blocked calls
	cause         atomic.Pointer[error] // why this side has ended the stream
	unread        []byte                // the rest of the last message

	reading, writing deadline
}

// newConn calls end at most once.
func newConn(s stream, local, remote net.Addr, end func()) *conn {
	c := &conn{stream: s, local: local, remote: remote, end: sync.OnceFunc(end)}
	expire := func() { c.close(os.ErrDeadlineExceeded) }
	c.reading.expire = expire
	c.writing.expire = expire
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	for len(c.unread) == 0 {
		var message wrapperspb.BytesValue
		if err := c.call(&c.reading, c.stream.RecvMsg, &message); err != nil {
			return 0, c.explain(err)
		}
		c.unread = message.GetValue()
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *conn) Write(b []byte) (written int, err error) {
	for written < len(b) {
		// A stats handler may read the message after SendMsg has returned, and the caller reuses b.
		chunk := bytes.Clone(b[written:min(written+maxChunkBytes, len(b))])
		err := c.call(&c.writing, c.stream.SendMsg, wrapperspb.Bytes(chunk))
		if errors.Is(err, io.EOF) {
			// The stream has ended, and only Read gets its status. After this error package tcp reports the error of Read.
			err = net.ErrClosed
		}
		if err != nil {
			return written, c.causeOr(err)
		}
		written += len(chunk)
	}
	return written, nil
}

// call sends or receives one message within a deadline.
func (c *conn) call(limit *deadline, method func(any) error, message *wrapperspb.BytesValue) error {
	// After Close the handler has returned, and its interceptors expect no further call.
	if err := c.causeOr(nil); err != nil {
		return err
	}
	limit.setWaiting(true)
	defer limit.setWaiting(false)
	return method(message)
}

// causeOr returns why this side has ended the stream, else err.
func (c *conn) causeOr(err error) error {
	if cause := c.cause.Load(); cause != nil {
		return *cause
	}
	return err
}

// explain translates an error of RecvMsg, and adds the remedy if the stream was cut. gRPC has the cause of a cut only as text.
func (c *conn) explain(err error) error {
	switch s := status.Convert(err); {
	case s.Code() == codes.Canceled:
		return c.causeOr(io.EOF) // one side has closed its end, which is no fault
	case strings.Contains(s.Message(), `"max_age"`):
		return fmt.Errorf("grpctunnel: the server's MaxConnectionAge has cut the tunnel; leave MaxConnectionAgeGrace unset: %w", err)
	case s.Code() == codes.Internal && strings.Contains(s.Message(), "RST_STREAM"):
		return fmt.Errorf("grpctunnel: the tunnel was reset; if the peer is healthy, check its timeouts; nginx needs client_max_body_size 0: %w", err)
	}
	return err
}

func (c *conn) close(cause error) {
	c.cause.CompareAndSwap(nil, &cause)
	c.end()
}

func (c *conn) Close() error {
	c.close(net.ErrClosed)
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) SetDeadline(t time.Time) error {
	c.reading.set(t)
	c.writing.set(t)
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.reading.set(t)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.writing.set(t)
	return nil
}

// deadline calls expire if its time passes while a call waits. As on a socket, a deadline that passes between two calls does no harm.
type deadline struct {
	expire func()

	mu      sync.Mutex // guards the fields below
	at      time.Time  // zero for no deadline
	waiting bool
	timer   *time.Timer // nil until it is needed
}

func (d *deadline) set(at time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.at = at
	d.schedule()
}

func (d *deadline) setWaiting(waiting bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting = waiting
	d.schedule()
}

// schedule lets the timer run only while a call waits. The caller holds d.mu.
func (d *deadline) schedule() {
	due := d.waiting && !d.at.IsZero()
	switch {
	case due && d.timer == nil:
		d.timer = time.AfterFunc(time.Until(d.at), d.expire)
	case due:
		d.timer.Reset(time.Until(d.at))
	case d.timer != nil:
		d.timer.Stop()
	}
}
