package grpctunnel

import (
	"context"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/internal/tunnel"
)

// Method is the full name of the tunnel's method, as interceptors and proxies see it.
const Method = "/coterie.Tunnel/Open"

// Listen registers [Method] on a server, and returns the listener for tcp.Config.Listener. It opens no port. Call it once for
// each server, and before Serve: gRPC ends the process otherwise.
//
// The address is the "host:port" at which the peers reach this server, or its proxy. The node sends to itself at that
// address, and package swim announces it.
//
// The function authorize is required, and is called concurrently. It gets the context of the stream, after the interceptors.
// It returns nil to admit the caller. Otherwise the caller gets [codes.PermissionDenied]. The error is neither sent nor logged,
// because it may name a secret.
//
// Callers wait for the first Accept. The Close of the tcp.Transport closes the listener, and callers then get [codes.Unavailable].
// So a new Transport needs a new server.
func Listen(server grpc.ServiceRegistrar, address string, authorize func(context.Context) error) (net.Listener, error) {
	conns, err := tunnel.Listen(address)
	v := valid.New("grpctunnel: ", registerDescriptor())
	v.Refuse(server == nil, "server is nil")
	v.Refuse(err != nil, "%w", err)
	v.Refuse(authorize == nil, "authorize is nil; without it, each client of the server could pose as a node")
	if err := v.Err(); err != nil {
		return nil, err
	}
	s := &service{conns: conns, authorize: authorize}
	server.RegisterService(&grpc.ServiceDesc{
		ServiceName: protoPackage + "." + protoService,
		Metadata:    protoFile,
		HandlerType: (*any)(nil),
		Streams:     []grpc.StreamDesc{{StreamName: protoMethod, Handler: s.open, ClientStreams: true, ServerStreams: true}},
	}, s)
	return conns, nil
}

type service struct {
	conns     *tunnel.Listener
	authorize func(context.Context) error
}

// open serves one tunnel until it is closed.
func (s *service) open(_ any, stream grpc.ServerStream) error {
	if s.authorize(stream.Context()) != nil {
		return status.Error(codes.PermissionDenied, "the caller is not authorized")
	}
	if !s.conns.Ready(stream.Context()) {
		return status.Error(codes.Unavailable, "the transport of this node is closed")
	}
	// An empty message tells the caller that it is admitted. A header would not do: nginx with TLS holds it back until data follows.
	if err := stream.SendMsg(new(wrapperspb.BytesValue)); err != nil {
		return err
	}
	closed := make(chan struct{})
	s.conns.Offer(newConn(stream, s.conns.Addr(), callerOf(stream), func() { close(closed) }))
	// Only the return of the handler ends a call of RecvMsg or SendMsg that is blocked.
	select {
	case <-closed:
		return nil
	case <-stream.Context().Done():
		return status.FromContextError(stream.Context().Err()).Err()
	}
}

func callerOf(stream grpc.ServerStream) net.Addr {
	if caller, ok := peer.FromContext(stream.Context()); ok && caller.Addr != nil {
		return caller.Addr
	}
	return tunnel.Addr("")
}
