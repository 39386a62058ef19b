package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

// service is one server behind the gateway. It stores nothing: its responses name the method, the caller and the server.
type service struct {
	identity *transport.Identity
	server   *rpc.Server
	work     atomic.Int64 // the nanoseconds that a call takes
}

func startService(id coterie.NodeID, at net.Listener, identity *transport.Identity, guard *access.Guard, log *slog.Logger) *service {
	s := &service{identity: identity}
	s.server = must(rpc.NewServer(rpc.ServerConfig{ID: id, TLS: identity, Intercept: []rpc.Interceptor{guard.Intercept}}))
	for _, method := range []string{"offers/get", "orders/get", "orders/pay"} {
		rpc.Handle(s.server, method, func(ctx context.Context, item string) (string, error) {
			time.Sleep(time.Duration(s.work.Load()))
			name := access.CallerOf(ctx).Name
			if method == "orders/pay" {
				log.InfoContext(ctx, "paid", "server", id, "order", item, "caller", name)
			}
			return fmt.Sprintf("%s %q for %s, by server %s", method, item, name, id), nil
		})
	}
	go func() { _ = s.server.Serve(at) }() // until Close
	return s
}

// traced puts the trace id of the context into each log line.
type traced struct{ slog.Handler }

func (t traced) Handle(ctx context.Context, r slog.Record) error {
	r.Add("trace", fmt.Sprintf("%x", rpc.TraceOf(ctx).TraceID))
	return t.Handler.Handle(ctx, r)
}

func (t traced) WithAttrs(attrs []slog.Attr) slog.Handler { return traced{t.Handler.WithAttrs(attrs)} }
func (t traced) WithGroup(name string) slog.Handler       { return traced{t.Handler.WithGroup(name)} }
