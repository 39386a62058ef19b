package grpctunnel_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/coterie-go/coterie/transport/grpctunnel"
	"github.com/coterie-go/coterie/transport/internal/tunnel/tunneltest"
)

// testTLS returns the two sides of the certificate in package httptest.
var testTLS = sync.OnceValues(func() (server, client *tls.Config) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	roots := x509.NewCertPool()
	roots.AddCert(s.Certificate())
	return &tls.Config{Certificates: s.TLS.Certificates}, &tls.Config{RootCAs: roots}
})

// plainToken also travels without TLS.
type plainToken string

func (p plainToken) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": string(p)}, nil
}

func (plainToken) RequireTransportSecurity() bool { return false }

func kind(secure bool, options ...grpc.ServerOption) tunneltest.Kind {
	serverCredentials, clientCredentials := insecure.NewCredentials(), insecure.NewCredentials()
	if secure {
		server, client := testTLS()
		serverCredentials, clientCredentials = credentials.NewTLS(server), credentials.NewTLS(client)
	}
	options = append(options, grpc.Creds(serverCredentials))
	serve := func(tb testing.TB, socket net.Listener, address string, authorize func(string) error) (net.Listener, func() func()) {
		tb.Helper()
		server := grpc.NewServer(options...)
		peers, err := grpctunnel.Listen(server, address, func(ctx context.Context) error {
			return authorize(strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), ""))
		})
		require.NoError(tb, err)
		served := make(chan error, 1)
		go func() { served <- server.Serve(socket) }()
		tb.Cleanup(server.Stop)
		return peers, func() func() {
			go server.GracefulStop()
			require.Eventually(tb, func() bool { return refuses(socket.Addr()) }, 30*time.Second, time.Millisecond)
			return func() { <-served } // Serve returns with GracefulStop
		}
	}
	dialer := func(tb testing.TB, token string) tunneltest.Dial {
		tb.Helper()
		dial, err := grpctunnel.Dialer(grpc.WithTransportCredentials(clientCredentials), grpc.WithPerRPCCredentials(plainToken(token)))
		require.NoError(tb, err)
		return dial
	}
	return tunneltest.Kind{Serve: serve, Dialer: dialer}
}

func refuses(address net.Addr) bool {
	conn, err := net.Dial("tcp", address.String())
	if err == nil {
		conn.Close()
	}
	return err != nil
}

func TestPlain(t *testing.T) { tunneltest.Run(t, kind(false)) }
func TestTLS(t *testing.T)   { tunneltest.Run(t, kind(true)) }

func BenchmarkSend(b *testing.B) { tunneltest.Benchmark(b, kind(true)) }

func TestBehindNginx(t *testing.T) {
	serverTLS, _ := testTLS()
	tunneltest.RunBehindNginx(t, tunneltest.Kind{Serve: kind(false).Serve, Dialer: kind(true).Dialer}, tunneltest.Nginx{
		Certificate: serverTLS.Certificates[0],
		Listen:      "http2",
		Needed:      "client_max_body_size 0;",
		Remedy:      "nginx needs client_max_body_size 0",
	})
}

func TestStaticWindowsLetABurstPass(t *testing.T) {
	k := kind(true, grpc.StaticStreamWindowSize(4<<20), grpc.StaticConnWindowSize(4<<20))
	_, b := k.Pair(t)
	k.RequireLargeWindow(t, b)
}

func TestReflectionDescribesTheService(t *testing.T) {
	server, socket := grpc.NewServer(), tunneltest.Socket(t)
	_, err := grpctunnel.Listen(server, "a:443", func(context.Context) error { return nil })
	require.NoError(t, err)
	reflection.Register(server)
	go server.Serve(socket)
	defer server.Stop()
	client, err := grpc.NewClient("passthrough:///"+socket.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer client.Close()
	stream, err := reflectionpb.NewServerReflectionClient(client).ServerReflectionInfo(t.Context())
	require.NoError(t, err)
	require.NoError(t, stream.Send(&reflectionpb.ServerReflectionRequest{
		MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: "coterie.Tunnel.Open"},
	}))
	response, err := stream.Recv()
	require.NoError(t, err)
	require.Len(t, response.GetFileDescriptorResponse().GetFileDescriptorProto(), 2, "the file and its import; got %v", response)
}

func TestConstructorsNameEachMistake(t *testing.T) {
	server := grpc.NewServer()
	_, err := grpctunnel.Listen(server, ":443", nil)
	require.ErrorContains(t, err, "grpctunnel: authorize is nil")
	require.ErrorContains(t, err, `grpctunnel: address is ":443"`)
	require.Empty(t, server.GetServiceInfo())
	_, err = grpctunnel.Listen(nil, "a:443", func(context.Context) error { return nil })
	require.ErrorContains(t, err, "grpctunnel: server is nil")
	_, err = grpctunnel.Dialer()
	require.ErrorContains(t, err, "no transport security set")
}

// counted counts the messages that a stream receives.
type counted struct {
	grpc.ServerStream
	messages *atomic.Int64
}

func (c counted) RecvMsg(m any) error {
	err := c.ServerStream.RecvMsg(m)
	if err == nil {
		c.messages.Add(1)
	}
	return err
}

func TestInterceptorsSeeTheMethodAndEachMessage(t *testing.T) {
	var messages atomic.Int64
	intercept := func(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		assert.Equal(t, grpctunnel.Method, info.FullMethod)
		return next(service, counted{stream, &messages})
	}
	a, b := kind(false, grpc.StreamInterceptor(intercept), grpc.MaxRecvMsgSize(32<<10)).Pair(t)
	a.Deliver(t, b, make([]byte, 8<<20))
	require.GreaterOrEqual(t, messages.Load(), int64(8<<20/(32<<10)))
}

func TestRejectionOfAnInterceptorReachesTheDialer(t *testing.T) {
	for text, verdict := range map[string]error{
		"the quota is used up":           status.Error(codes.ResourceExhausted, "the quota is used up"),
		"has responded without a tunnel": nil,
	} {
		intercept := func(_ any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, _ grpc.StreamHandler) error {
			assert.NoError(t, stream.SendHeader(metadata.Pairs("request-id", "1")))
			return verdict
		}
		a, b := kind(false, grpc.StreamInterceptor(intercept)).Pair(t)
		require.NoError(t, a.Send("b", nil))
		a.AwaitLog(t, text)
		require.Zero(t, b.Metrics().Accepted)
	}
}

func TestMaxConnectionAgeCutsOnlyWithAGrace(t *testing.T) {
	const age = 200 * time.Millisecond
	a, b := kind(false, grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: age})).Pair(t)
	a.Deliver(t, b, []byte("before"))
	dials := a.Metrics().Dials

	// This tunnel is younger, and its cut comes long after both ages have passed.
	c, d := kind(false, grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: age, MaxConnectionAgeGrace: age})).Pair(t)
	c.Deliver(t, d, []byte("before"))
	c.AwaitLog(t, "MaxConnectionAge has cut the tunnel")

	a.Deliver(t, b, []byte("after"))
	require.Equal(t, dials, a.Metrics().Dials)
}

// See grpc/grpc-go#2888.
func TestGracefulStopWaitsForTheTunnel(t *testing.T) {
	k, socket := kind(false), tunneltest.Socket(t)
	peers, drain := k.Serve(t, socket, socket.Addr().String(), func(string) error { return nil })
	dialled, conn := k.Connect(t, peers)

	wait, stopped := drain(), make(chan struct{})
	go func() {
		wait()
		close(stopped)
	}()
	for range 100 {
		_, err := dialled.Write([]byte{1})
		require.NoError(t, err)
		_, err = conn.Read(make([]byte, 1))
		require.NoError(t, err)
	}
	select {
	case <-stopped:
		t.Fatal("GracefulStop has returned beside an open tunnel; simplify the overview")
	default:
	}
	require.NoError(t, conn.Close())
	<-stopped
}

// keeping keeps the messages that a stream sends, as a tracer may.
type keeping struct {
	grpc.ServerStream
	sent chan<- any
}

func (k keeping) SendMsg(m any) error {
	k.sent <- m
	return k.ServerStream.SendMsg(m)
}

func TestSentMessageOutlivesTheBuffer(t *testing.T) {
	sent := make(chan any, 2)
	intercept := func(service any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
		return next(service, keeping{stream, sent})
	}
	_, accepted := connect(t, kind(false, grpc.StreamInterceptor(intercept)))
	buffer := []byte("pong")
	_, err := accepted.Write(buffer)
	require.NoError(t, err)
	clear(buffer)
	<-sent // the admission
	require.Equal(t, "pong", string((<-sent).(*wrapperspb.BytesValue).GetValue()))
}

// With another error, package tcp would not log the status that Read has returned.
func TestWriteToAnEndedStreamReturnsErrClosed(t *testing.T) {
	dialled, accepted := connect(t, kind(false))
	require.NoError(t, accepted.Close())
	var err error
	for err == nil {
		_, err = dialled.Write([]byte{1})
	}
	require.ErrorIs(t, err, net.ErrClosed)
}

func connect(t *testing.T, k tunneltest.Kind) (dialled, accepted net.Conn) {
	socket := tunneltest.Socket(t)
	peers, _ := k.Serve(t, socket, socket.Addr().String(), func(string) error { return nil })
	return k.Connect(t, peers)
}

func TestDialDoesNotWaitForAnAbsentServer(t *testing.T) {
	socket := tunneltest.Socket(t)
	require.NoError(t, socket.Close())
	dial, err := grpctunnel.Dialer(grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err = dial(ctx, socket.Addr().String())
	require.Equal(t, codes.Unavailable, status.Code(err), err)
}
