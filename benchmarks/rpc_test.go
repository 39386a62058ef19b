package benchmarks

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	netrpc "net/rpc"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"storj.io/drpc"
	"storj.io/drpc/drpcconn"
	"storj.io/drpc/drpcserver"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/rpcload"
)

// rpcImpl starts a server on the loopback and returns the calls of so many callers, by one connection if the peer can
// have several calls in progress on one.
type rpcImpl struct {
	name string
	open func(b *testing.B, callers int) []rpcload.EchoCall
}

// BenchmarkEcho makes calls whose response is their request, both ends in this process, over the loopback. Every caller
// has a context with a deadline, and the libraries that know contexts are given it: with a deadline that can come and
// be waited for. mux is what a program without any library would write, without deadlines, errors, methods or
// goroutines for handlers: frames of a number and a payload, and a server that answers in the loop that reads.
func BenchmarkEcho(b *testing.B) {
	impls := []rpcImpl{
		{"coterie", rpcload.RPC},
		{"netrpc", rpcNetRPC},
		{"grpc-unary", rpcGRPCUnary},
		{"grpc-stream", rpcGRPCStream},
		{"nats", rpcNATS},
		{"drpc", rpcDRPC},
		{"mux", rpcMux},
	}
	for _, size := range []int{64, 4096} {
		for _, callers := range []int{1, 64, 512} {
			for _, impl := range impls {
				b.Run(fmt.Sprintf("size=%d/callers=%d/impl=%s", size, callers, impl.name), func(b *testing.B) {
					rpcload.Echo(b, impl.open(b, callers), make([]byte, size))
				})
			}
		}
	}
}

func rpcSame(callers int, call rpcload.EchoCall) []rpcload.EchoCall {
	return slices.Repeat([]rpcload.EchoCall{call}, callers)
}

// RPCEcho is the service of net/rpc, which wants an exported type.
type RPCEcho struct{}

// Echo answers with the request.
func (RPCEcho) Echo(req []byte, resp *[]byte) error {
	*resp = req
	return nil
}

func rpcNetRPC(b *testing.B, callers int) []rpcload.EchoCall {
	s := netrpc.NewServer()
	if err := s.Register(RPCEcho{}); err != nil {
		b.Fatal(err)
	}
	l := workload.Listen(b)
	go func() { // as Accept does, which logs that the listener is closed
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go s.ServeConn(conn)
		}
	}()
	c, err := netrpc.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = c.Close() })
	return rpcSame(callers, func(ctx context.Context, p []byte) (int, error) {
		var resp []byte
		call := c.Go("RPCEcho.Echo", p, &resp, make(chan *netrpc.Call, 1))
		select {
		case <-call.Done:
			return len(resp), call.Error
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	})
}

// rpcRawCodec spares gRPC protobuf.
type rpcRawCodec struct{}

func (rpcRawCodec) Name() string { return "raw" }

func (rpcRawCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(*v.(*[]byte))}, nil
}

func (rpcRawCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}

func rpcGRPC(b *testing.B) *grpc.ClientConn {
	s := grpc.NewServer(grpc.ForceServerCodecV2(rpcRawCodec{}))
	s.RegisterService(&grpc.ServiceDesc{
		ServiceName: "Echo", HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{{MethodName: "Echo", Handler: func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
			var p []byte
			err := decode(&p)
			return &p, err
		}}},
		Streams: []grpc.StreamDesc{{StreamName: "Stream", ServerStreams: true, ClientStreams: true, Handler: func(_ any, stream grpc.ServerStream) error {
			for {
				var p []byte
				if err := stream.RecvMsg(&p); err != nil {
					return nil
				}
				if err := stream.SendMsg(&p); err != nil {
					return err
				}
			}
		}}},
	}, struct{}{})
	l := workload.Listen(b)
	go func() { _ = s.Serve(l) }()
	c, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rpcRawCodec{})))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = c.Close()
		s.Stop()
	})
	return c
}

func rpcGRPCUnary(b *testing.B, callers int) []rpcload.EchoCall {
	c := rpcGRPC(b)
	return rpcSame(callers, func(ctx context.Context, p []byte) (int, error) {
		var resp []byte
		err := c.Invoke(ctx, "/Echo/Echo", &p, &resp)
		return len(resp), err
	})
}

func rpcGRPCStream(b *testing.B, callers int) []rpcload.EchoCall {
	c := rpcGRPC(b)
	ctx, cancel := context.WithTimeout(b.Context(), 10*time.Minute)
	b.Cleanup(cancel)
	var calls []rpcload.EchoCall
	for range callers {
		stream, err := c.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/Echo/Stream")
		if err != nil {
			b.Fatal(err)
		}
		calls = append(calls, func(_ context.Context, p []byte) (int, error) {
			if err := stream.SendMsg(&p); err != nil {
				return 0, err
			}
			var resp []byte
			err := stream.RecvMsg(&resp)
			return len(resp), err
		})
	}
	return calls
}

func rpcNATS(b *testing.B, callers int) []rpcload.EchoCall {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true})
	if err != nil {
		b.Fatal(err)
	}
	s.Start()
	b.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(10 * time.Second) {
		b.Fatal("nats does not start")
	}
	connect := func() *nats.Conn {
		c, err := nats.Connect(s.ClientURL())
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(c.Close)
		return c
	}
	service, client := connect(), connect()
	if _, err := service.Subscribe("echo", func(m *nats.Msg) { _ = m.Respond(m.Data) }); err != nil {
		b.Fatal(err)
	}
	if err := service.Flush(); err != nil {
		b.Fatal(err)
	}
	return rpcSame(callers, func(ctx context.Context, p []byte) (int, error) {
		m, err := client.RequestWithContext(ctx, "echo", p)
		if err != nil {
			return 0, err
		}
		return len(m.Data), nil
	})
}

type rpcDRPCRaw struct{}

func (rpcDRPCRaw) Marshal(m drpc.Message) ([]byte, error) { return *m.(*[]byte), nil }

func (rpcDRPCRaw) Unmarshal(b []byte, m drpc.Message) error {
	*m.(*[]byte) = append([]byte(nil), b...)
	return nil
}

type rpcDRPCEcho struct{}

func (rpcDRPCEcho) HandleRPC(stream drpc.Stream, _ string) error {
	var p []byte
	if err := stream.MsgRecv(&p, rpcDRPCRaw{}); err != nil {
		return err
	}
	return stream.MsgSend(&p, rpcDRPCRaw{})
}

// rpcDRPC gives each caller a connection, for a connection of drpc has one call at a time.
func rpcDRPC(b *testing.B, callers int) []rpcload.EchoCall {
	l := workload.Listen(b)
	ctx, cancel := context.WithCancel(b.Context())
	done := make(chan error, 1)
	go func() { done <- drpcserver.New(rpcDRPCEcho{}).Serve(ctx, l) }()
	b.Cleanup(func() {
		cancel()
		<-done
	})
	var calls []rpcload.EchoCall
	for range callers {
		raw, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			b.Fatal(err)
		}
		c := drpcconn.New(raw)
		b.Cleanup(func() { _ = c.Close() })
		calls = append(calls, func(ctx context.Context, p []byte) (int, error) {
			var resp []byte
			err := c.Invoke(ctx, "/Echo/Echo", rpcDRPCRaw{}, &p, &resp)
			return len(resp), err
		})
	}
	return calls
}

// rpcBare is a multiplexer without anything around it.
type rpcBare struct {
	conn net.Conn
	wake chan struct{}

	mu      sync.Mutex
	buf     []byte
	next    uint64
	pending map[uint64]chan int
}

func rpcMux(b *testing.B, callers int) []rpcload.EchoCall {
	l := workload.Listen(b)
	done := make(chan error, 3)
	go func() { done <- rpcMuxServe(l) }()
	conn, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	m := &rpcBare{conn: conn, wake: make(chan struct{}, 1), pending: make(map[uint64]chan int)}
	go func() { done <- m.read() }()
	go func() { done <- m.write() }()
	b.Cleanup(func() {
		_ = conn.Close()
		close(m.wake)
		for range 3 {
			<-done
		}
	})
	var calls []rpcload.EchoCall
	for range callers {
		response := make(chan int, 1)
		calls = append(calls, func(ctx context.Context, p []byte) (int, error) {
			m.mu.Lock()
			m.next++
			m.pending[m.next] = response
			m.buf = binary.BigEndian.AppendUint32(m.buf, uint32(len(p)))
			m.buf = binary.BigEndian.AppendUint64(m.buf, m.next)
			m.buf = append(m.buf, p...)
			m.mu.Unlock()
			select {
			case m.wake <- struct{}{}:
			default:
			}
			select {
			case n := <-response:
				return n, nil
			case <-ctx.Done():
				return 0, ctx.Err()
			}
		})
	}
	return calls
}

func (m *rpcBare) write() error {
	var b []byte
	for range m.wake {
		m.mu.Lock()
		b, m.buf = m.buf, b[:0]
		m.mu.Unlock()
		if _, err := m.conn.Write(b); err != nil {
			return err
		}
	}
	return nil
}

func (m *rpcBare) read() error {
	r := bufio.NewReaderSize(m.conn, 64<<10)
	var header [12]byte
	for {
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return err
		}
		p := make([]byte, binary.BigEndian.Uint32(header[:]))
		if _, err := io.ReadFull(r, p); err != nil {
			return err
		}
		id := binary.BigEndian.Uint64(header[4:])
		m.mu.Lock()
		response := m.pending[id]
		delete(m.pending, id)
		m.mu.Unlock()
		if response == nil {
			return errors.New("no such call")
		}
		response <- len(p)
	}
}

func rpcMuxServe(l net.Listener) error {
	conn, err := l.Accept()
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	r, w := bufio.NewReaderSize(conn, 64<<10), bufio.NewWriterSize(conn, 64<<10)
	b := make([]byte, 12+64<<10)
	for {
		if _, err := io.ReadFull(r, b[:12]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(b)
		if _, err := io.ReadFull(r, b[12:12+n]); err != nil {
			return err
		}
		if _, err := w.Write(b[:12+n]); err != nil {
			return err
		}
		if r.Buffered() == 0 {
			if err := w.Flush(); err != nil {
				return err
			}
		}
	}
}
