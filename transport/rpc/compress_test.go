package rpc

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/internal/frame"
)

// tapped copies both directions of a client's connection.
type tapped struct {
	net.Conn
	sent, received *lines
}

func (c tapped) Write(b []byte) (int, error) { return io.MultiWriter(c.sent, c.Conn).Write(b) }
func (c tapped) Read(b []byte) (int, error)  { return io.TeeReader(c.Conn, c.received).Read(b) }

func (w *wires) tap(sent, received *lines) func(context.Context) (net.Conn, error) {
	return func(ctx context.Context) (net.Conn, error) {
		conn, err := w.Dial(ctx)
		return tapped{conn, sent, received}, err
	}
}

func TestMessagesAreCompressedOnlyIfBothSidesAgree(t *testing.T) {
	text, noise := bytes.Repeat([]byte("compress "), 1000), make([]byte, 2000)
	_, _ = rand.Read(noise)
	for sides := range 4 {
		var sent, received lines
		w, s := newWires(), newTestServer(t, ServerConfig{Compress: sides&1 != 0, MaxMessage: len(text)})
		Handle(s, "echo", echo)
		HandleServerStream(s, "stream", func(_ context.Context, b []byte, send func([]byte) error) error { return send(b) })
		serveOn(s, w)
		c := newTestClient(t, ClientConfig{Compress: sides&2 != 0, Dial: w.tap(&sent, &received)})
		for _, message := range [][]byte{text, noise} {
			got, err := Call[[]byte, []byte](t.Context(), c, "echo", message)
			require.NoError(t, err)
			for more, err := range CallServerStream[[]byte, []byte](t.Context(), c, "stream", message) {
				require.NoError(t, err)
				got = append(got, more...)
			}
			require.Equal(t, bytes.Repeat(message, 2), got)
		}
		for _, direction := range []*lines{&sent, &received} {
			require.Equal(t, sides != 3, strings.Contains(direction.String(), string(text)), sides)
		}
	}
	require.Nil(t, deflate(kindMessage, nil, noise))
}

func TestAMessageThatWouldExpandBeyondTheLimitIsRejected(t *testing.T) {
	s := newTestServer(t, ServerConfig{Compress: true, MaxMessage: 2000})
	Handle(s, "echo", echo)
	c := newTestClient(t, ClientConfig{Compress: true, Addr: mustListen(t, s)})
	link := c.link.(*connLink)
	conn, err := link.connOf(t.Context(), &link.large)
	require.NoError(t, err)
	conn.most = 1 << 20 // this client ignores the limit in the welcome
	_, err = Call[[]byte, []byte](t.Context(), c, "echo", make([]byte, 1<<20))
	require.Equal(t, &Error{Code: TooLarge, Message: "rpc: message of 1048576 bytes, at most 2000", NotRun: true}, err)
	require.Zero(t, c.Metrics().Broken)

	for _, claimed := range []byte{99, 101} {
		body := deflate(kindMessage, nil, make([]byte, 100))
		body[2] = claimed
		_, _, err = inflate(body, 2000)
		require.ErrorIs(t, err, frame.ErrBad)
	}
}

func FuzzInflate(f *testing.F) {
	f.Add(deflate(kindRequest, []byte{1, 0}, make([]byte, 2000)))
	f.Fuzz(func(t *testing.T, body []byte) {
		_, plain, _ := inflate(body, 4000)
		require.LessOrEqual(t, len(plain), len(body)+4000)
	})
}
