package rpc

import (
	"context"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// A message over the limit of either side costs its own call ErrTooLarge, and no other call anything.
func TestMessageOverTheLimitOfOneSide(t *testing.T) {
	for _, c := range []struct {
		what                    string
		client, server, ask, to int
	}{
		{"request, server's limit", 1 << 20, 1000, 1001, 0},
		{"request far over the server's limit", 1 << 20, 1000, 1 << 20, 0},
		{"response, client's limit", 1000, 1 << 20, 0, 1001},
		{"response far over the client's limit", 1000, 1 << 20, 0, 1 << 20},
	} {
		t.Run(c.what, func(t *testing.T) {
			s := newTestServer(t, ServerConfig{MaxMessage: c.server})
			release := make(chan struct{})
			Handle(s, "slow", func(context.Context, []byte) ([]byte, error) { <-release; return nil, nil })
			Handle(s, "large", func(context.Context, []byte) ([]byte, error) { return make([]byte, c.to), nil })
			HandleStream(s, "stream", func(_ context.Context, stream *Stream[[]byte, []byte]) error {
				if _, err := stream.Recv(); err != nil {
					return err
				}
				return stream.Send(make([]byte, c.to))
			})
			client := newTestClient(t, ClientConfig{Addr: mustListen(t, s), MaxMessage: c.client, Options: Options{Semantics: AtLeastOnce}})
			neighbour := make(chan error, 1)
			go func() {
				_, err := Call[[]byte, []byte](t.Context(), client, "slow", nil)
				neighbour <- err
			}()
			eventually(t, "it runs", func() bool { return s.Metrics().Methods["slow"].Running == 1 })
			_, err := Call[[]byte, []byte](t.Context(), client, "large", make([]byte, c.ask))
			require.ErrorIs(t, err, ErrTooLarge)
			stream, err := Open[[]byte, []byte](t.Context(), client, "stream")
			require.NoError(t, err)
			if err = stream.Send(make([]byte, c.ask)); err == nil {
				_, err = stream.Recv()
			}
			require.ErrorIs(t, err, ErrTooLarge)
			require.NoError(t, stream.Close())
			close(release)
			require.NoError(t, <-neighbour)
			require.Zero(t, client.Metrics().Broken)
		})
	}
}

// A faulty peer ignores the limit of the other side. That side skips the message, and keeps the connection.
func TestMessageOverTheLimitFromAFaultyPeer(t *testing.T) {
	s := newTestServer(t, ServerConfig{MaxMessage: 1000})
	Handle(s, "echo", echo)
	conn, err := net.Dial("tcp", mustListen(t, s))
	require.NoError(t, err)
	defer conn.Close()
	large := request{id: 1, method: []byte("echo"), payload: make([]byte, 100<<10)}
	small := request{id: 2, method: []byte("echo"), payload: []byte("small")}
	for _, b := range [][]byte{helloFrame, requestFrame(large), requestFrame(small)} {
		_, err = conn.Write(b)
		require.NoError(t, err)
	}
	reader := frame.Reader{From: conn, Limit: 1 << 20}
	for _, want := range []string{"welcome", "large", "small"} {
		k, body, err := reader.Next()
		require.NoError(t, err)
		if want == "welcome" {
			require.Equal(t, kindWelcome, k)
			continue
		}
		var p response
		require.NoError(t, p.decode(body))
		if p.id == large.id {
			require.Equal(t, TooLarge, p.err.Code)
			require.True(t, p.err.NotRun)
		} else {
			require.Equal(t, "small", string(p.payload))
		}
	}

	here, there := net.Pipe()
	defer there.Close()
	client := newTestClient(t, ClientConfig{MaxMessage: 1000, Dial: func(context.Context) (net.Conn, error) { return here, nil }})
	go func() { // a faulty server, which answers the first request with too much, and then the second
		reader := frame.Reader{From: there, Limit: 1 << 20}
		_, _, _ = reader.Next()
		_, _ = there.Write(welcomeFrame)
		for id := uint64(1); id <= 2; id++ {
			for k := kindPing; k == kindPing; {
				k, _, _ = reader.Next()
			}
		}
		for id, size := range map[uint64]int{1: 100 << 10, 2: 10} {
			_, _ = there.Write(frame.New(kindResponse, append(append(wire.AppendUvarint(nil, id), 0), make([]byte, size)...)))
		}
	}()
	var wg sync.WaitGroup
	sizes := make(chan int, 2)
	for range 2 {
		wg.Go(func() {
			got, err := Call[[]byte, []byte](t.Context(), client, "x", nil)
			if err != nil {
				require.ErrorIs(t, err, ErrTooLarge)
			}
			sizes <- len(got)
		})
	}
	wg.Wait()
	require.Equal(t, 10, <-sizes+<-sizes)
}

// A call may last longer than the IdleTimeout of either side, also if the other side is far more patient.
func TestCallOutlastsTheIdleTimeouts(t *testing.T) {
	for _, c := range []struct{ client, server time.Duration }{
		{time.Hour, time.Second}, {time.Second, time.Hour}, {time.Second, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWires()
			s, err := NewServer(ServerConfig{IdleTimeout: c.server})
			require.NoError(t, err)
			Handle(s, "slow", func(ctx context.Context, _ int) (int, error) {
				select {
				case <-time.After(time.Minute):
					return 1, nil
				case <-ctx.Done():
					return 0, ctx.Err()
				}
			})
			serveOn(s, w)
			client, err := NewClient(ClientConfig{Dial: w.Dial, IdleTimeout: c.client})
			require.NoError(t, err)
			got, err := Call[int, int](t.Context(), client, "slow", 1)
			require.NoError(t, err)
			require.Equal(t, 1, got)
			require.NoError(t, client.Close())
			require.NoError(t, s.Close())
		})
	}
}

const upgradeRemedy = "upgrade all nodes to release 7 first, or stop all nodes and upgrade them together"

// peersByAge has the settings of a peer, and a part of the reason why that peer is rejected.
var peersByAge = map[string]struct {
	settings  settings
	rejection string
}{
	"no settings":   {settings{}, upgradeRemedy},
	"no slots":      {settings{maxMessage: 1 << 20, idle: time.Minute}, upgradeRemedy},
	"no limits":     {settings{features: hasSlots}, "MaxMessage of 0"},
	"release 7":     {settings{maxMessage: 1 << 20, idle: time.Minute, features: hasSlots}, ""},
	"later release": {settings{maxMessage: 1 << 20, idle: time.Minute, features: hasSlots, version: protocolVersion + 1}, ""},
}

func TestServerRejectsAClientThatIsTooOld(t *testing.T) {
	for name, peer := range peersByAge {
		synctest.Test(t, func(t *testing.T) {
			var log lines
			w := newWires()
			serveOn(newTestServer(t, ServerConfig{Log: slog.New(slog.NewTextHandler(&log, nil))}), w)
			conn, err := w.Dial(t.Context())
			require.NoError(t, err)
			defer conn.Close()
			_, err = conn.Write(frame.New(kindHello, hello{settings: peer.settings}.encode()))
			require.NoError(t, err)
			_, body, err := (&frame.Reader{From: conn, Limit: maxHello}).Next()
			require.NoError(t, err)
			response, err := decodeWelcome(body)
			require.NoError(t, err)
			synctest.Wait()
			if peer.rejection == "" {
				require.Empty(t, response.rejection, name)
				require.EqualValues(t, protocolVersion, response.version, name)
				return
			}
			require.Contains(t, response.rejection, peer.rejection, name)
			require.Regexp(t, "level=WARN.*the client .*"+peer.rejection, log.String(), name)
		})
	}
}

// respondAs serves one connection with the given settings, and gives each request an empty response.
func respondAs(own settings, conn net.Conn) {
	defer conn.Close()
	reader := frame.Reader{From: conn, Limit: maxHello}
	for {
		k, body, err := reader.Next()
		var q request
		switch {
		case err != nil:
			return
		case k == kindHello:
			_, _ = conn.Write(frame.New(kindWelcome, welcome{settings: own}.encode()))
		case k == kindRequest && q.decode(body) == nil:
			_, _ = conn.Write(frame.New(kindResponse, (&response{id: q.id}).appendHead(nil)))
		}
	}
}

func TestClientRejectsAServerThatIsTooOld(t *testing.T) {
	for name, peer := range peersByAge {
		synctest.Test(t, func(t *testing.T) {
			var log lines
			c := newTestClient(t, ClientConfig{Log: slog.New(slog.NewTextHandler(&log, nil)), Dial: func(context.Context) (net.Conn, error) {
				here, there := net.Pipe()
				go respondAs(peer.settings, there)
				return here, nil
			}})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := Call[[]byte, []byte](ctx, c, "x", nil)
			if peer.rejection == "" {
				require.NoError(t, err, name)
				return
			}
			require.ErrorIs(t, err, ErrUnreachable, name)
			require.ErrorContains(t, err, peer.rejection, name)
			if peer.rejection == upgradeRemedy {
				require.Regexp(t, "level=WARN.*the server .*"+upgradeRemedy, log.String(), name)
			}
		})
	}
}

func TestClientOfManyServersNamesTheRemedy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestClient(t, ClientConfig{
			Servers: ServerList{Servers: []Target{{ID: "a", Addr: "a:1"}, {ID: "b", Addr: "b:1"}}},
			DialAddr: func(context.Context, string) (net.Conn, error) {
				here, there := net.Pipe()
				go respondAs(settings{}, there)
				return here, nil
			},
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := Call[[]byte, []byte](ctx, c, "x", nil)
		require.ErrorContains(t, err, upgradeRemedy)
	})
}

// cable is a link that several connections share. It carries so many bytes a second.
type cable struct {
	rate int
	busy chan struct{} // of capacity 1: full while bytes are on their way
}

func newCable(rate int) *cable { return &cable{rate, make(chan struct{}, 1)} }

// over returns a connection that takes 8 MiB at once, as the buffers of a system do, and delivers them over the cable.
func (l *cable) over(far net.Conn) net.Conn {
	here, near := net.Pipe()
	under := make(chan []byte, 8<<20/1024)
	go func() {
		defer close(under)
		for {
			b := make([]byte, 1024)
			n, err := near.Read(b)
			if err != nil {
				return
			}
			under <- b[:n]
		}
	}()
	go func() {
		for b := range under {
			l.busy <- struct{}{}
			time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(l.rate))
			<-l.busy
			if _, err := far.Write(b); err != nil {
				break
			}
		}
		_ = far.Close()
		for range under { // until the other end is closed too
		}
	}()
	go func() {
		_, _ = io.Copy(near, far)
		_ = near.Close()
	}()
	return here
}

// An upload takes longer than the IdleTimeout of both sides, and the client's pings wait behind it. As long as it makes
// progress the connection stays.
func TestSlowUploadIsNotCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // until the link has seen that both ends are closed
		w := newWires()
		s, err := NewServer(ServerConfig{})
		require.NoError(t, err)
		Handle(s, "size", func(_ context.Context, b []byte) (int, error) { return len(b), nil })
		serveOn(s, w)
		c, err := NewClient(ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
			far, err := w.Dial(ctx)
			return newCable(20_000).over(far), err
		}})
		require.NoError(t, err)
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() {
				got, err := Call[[]byte, int](t.Context(), c, "size", make([]byte, 2<<20))
				require.NoError(t, err)
				require.Equal(t, 2<<20, got)
			})
		}
		wg.Wait()
		require.Zero(t, c.Metrics().Broken)
		require.Zero(t, s.Metrics().IdleTimeouts)
		require.NoError(t, c.Close())
		require.NoError(t, s.Close())
	})
}

// Small calls do not wait behind uploads, be these requests or streams, nor behind large responses.
func TestSmallCallsBesideUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // until the link has seen that both ends are closed
		w, link := newWires(), newCable(2<<20)
		s, err := NewServer(ServerConfig{})
		require.NoError(t, err)
		Handle(s, "echo", echo)
		Handle(s, "size", func(_ context.Context, b []byte) (int, error) { return len(b), nil })
		HandleClientStream(s, "sizes", func(_ context.Context, reqs iter.Seq2[[]byte, error]) (n int, err error) {
			for b, err := range reqs {
				if err != nil {
					return n, err
				}
				n += len(b)
			}
			return n, nil
		})
		serveOn(s, w)
		c, err := NewClient(ClientConfig{Dial: func(ctx context.Context) (net.Conn, error) {
			far, err := w.Dial(ctx)
			return link.over(far), err
		}})
		require.NoError(t, err)
		var wg sync.WaitGroup
		for i := range 48 {
			wg.Go(func() {
				if i%2 == 0 {
					_, err := Call[[]byte, int](t.Context(), c, "size", make([]byte, 256<<10))
					assert.NoError(t, err)
					return
				}
				_, err := CallClientStream[[]byte, int](t.Context(), c, "sizes", slices.Values(slices.Repeat([][]byte{make([]byte, 4<<10)}, 256)))
				assert.NoError(t, err)
			})
		}
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			_, err := Call[[]byte, []byte](t.Context(), c, "echo", make([]byte, 64))
			require.NoError(t, err)
			require.Less(t, time.Since(began), 50*time.Millisecond)
		}
		require.NotZero(t, c.Metrics().Methods["sizes"].Running)
		wg.Wait()
		require.Equal(t, 2, s.Metrics().Connected)
		time.Sleep(10 * time.Minute)
		require.Equal(t, 1, s.Metrics().Connected, "the connection for large messages is closed when it is not used")
		require.Zero(t, c.Metrics().Broken)
		require.NoError(t, c.Close())
		require.NoError(t, s.Close())
	})
}

// A server that has room for one connection of a client gets no second.
func TestServerWithRoomForOneConnection(t *testing.T) {
	for _, sizes := range [][]int{{10, 1 << 20}, {1 << 20, 10}} {
		s := newTestServer(t, ServerConfig{MaxConns: 1})
		Handle(s, "10", echo)
		Handle(s, "1048576", echo)
		c := newTestClient(t, ClientConfig{Addr: mustListen(t, s)})
		for range 3 {
			for _, size := range sizes {
				got, err := Call[[]byte, []byte](t.Context(), c, fmt.Sprint(size), make([]byte, size))
				require.NoError(t, err)
				require.Len(t, got, size)
			}
		}
		require.Equal(t, uint64(2), c.Metrics().Dials)
	}
}
