package grpctunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/coterie-go/coterie/transport/internal/tunnel"
)

// Dialer returns the function for tcp.Config.Dial. The options go to [grpc.NewClient], and must include the transport
// credentials. Dialer returns an error if gRPC rejects them. They must set no timeout for the stream, and must not retry it.
//
// Each tunnel has a [grpc.ClientConn] of its own. With a shared one, gRPC's backoff would delay a restarted node by up to two minutes.
func Dialer(options ...grpc.DialOption) (func(context.Context, string) (net.Conn, error), error) {
	d := dialer{slices.Clone(options)}
	unused, err := d.client("localhost:443") // it does not connect
	if err != nil {
		return nil, fmt.Errorf("grpctunnel: options: %w", err)
	}
	_ = unused.Close()
	return d.dial, nil
}

type dialer struct{ options []grpc.DialOption }

func (d dialer) client(address string) (*grpc.ClientConn, error) {
	target := url.URL{Scheme: "passthrough", Path: "/" + address}
	return grpc.NewClient(target.String(), d.options...)
}

func (d dialer) dial(ctx context.Context, address string) (net.Conn, error) {
	opened, err := d.open(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("grpctunnel: dial %s: %w", address, err)
	}
	return opened, nil
}

func (d dialer) open(ctx context.Context, address string) (net.Conn, error) {
	client, err := d.client(address)
	if err != nil {
		return nil, err
	}
	// The stream outlives ctx, which bounds only the dial.
	lifetime, cancel := context.WithCancel(context.WithoutCancel(ctx))
	end := func() {
		cancel()
		_ = client.Close()
	}
	stop := context.AfterFunc(ctx, cancel)
	stream, err := openStream(lifetime, client)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		end()
		return nil, err
	}
	return newConn(stream, tunnel.Addr(""), tunnel.Addr(address), end), nil
}

// openStream returns a stream that the server has admitted.
func openStream(ctx context.Context, client *grpc.ClientConn) (grpc.ClientStream, error) {
	// Package tcp retries by itself, and its log needs the cause of a failure.
	stream, err := client.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, Method, grpc.WaitForReady(false))
	if err != nil {
		return nil, err
	}
	err = stream.RecvMsg(new(wrapperspb.BytesValue))
	if errors.Is(err, io.EOF) {
		return nil, errors.New("the server has responded without a tunnel")
	}
	return stream, err
}
