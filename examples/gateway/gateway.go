package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/resilience"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

const (
	callTimeout   = 10 * time.Second
	standardOffer = "the standard offer"
)

type gateway struct {
	guard         *access.Guard
	callers       *resilience.PerKey[string, *allowance]
	shedder       *resilience.Shedder
	offers        *cache.Cache[string, string]
	reads, writes *rpc.Client
	metrics       metrics.Set
	block         time.Duration
	drop          bool
	log           *slog.Logger

	limited, blocked, dropped, fallbacks atomic.Uint64
}

type counts struct {
	Limited   uint64 `help:"Requests over the limit of their caller."`
	Blocked   uint64 `help:"Requests of blocked callers."`
	Dropped   uint64 `help:"Connections of blocked addresses that were closed before TLS."`
	Fallbacks uint64 `help:"Requests that got the standard offer."`
}

func newGateway(services registry.Registry, identity *transport.Identity, guard *access.Guard, l limits, log *slog.Logger) *gateway {
	g := &gateway{
		guard: guard, log: log, block: l.block, drop: l.drop,
		callers: must(resilience.NewPerKey(resilience.PerKeyConfig[string, *allowance]{New: l.newAllowance})),
		shedder: must(resilience.NewShedder(resilience.ShedderConfig{Capacity: l.capacity, Shares: [4]float64{1, 0.9, 0.1, 0.1}})),
		offers:  must(cache.New(cache.Config[string, string]{MaxBytes: 16 << 20, TTL: 10 * time.Second})),
		reads: must(rpc.NewClient(rpc.ClientConfig{
			ID: "gateway", TLS: identity, Servers: registry.Servers(services, registry.Query{Service: "shop"}), Options: rpc.Options{Semantics: rpc.AtLeastOnce},
		})),
	}
	g.metrics.Log = log
	g.writes = must(g.reads.With(rpc.Options{Semantics: rpc.AtMostOnce}))
	return must(g, errors.Join(
		metrics.Add(&g.metrics, "access", nil, guard.Metrics), metrics.Add(&g.metrics, "rpc", nil, g.reads.Metrics),
		metrics.Add(&g.metrics, "shedder", nil, g.shedder.Metrics), metrics.Add(&g.metrics, "cache", nil, g.offers.Metrics),
		metrics.Add(&g.metrics, "gateway", nil, func() counts { return counts{g.limited.Load(), g.blocked.Load(), g.dropped.Load(), g.fallbacks.Load()} })))
}

func (g *gateway) close() { _, _ = g.reads.Close(), g.offers.Close() }

func (g *gateway) routes() http.Handler {
	mux := http.NewServeMux()
	route := func(pattern, method string, answer func(ctx context.Context, id string) (string, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			var text string
			ctx, err := g.admit(w, r, method)
			if err == nil {
				text, err = answer(ctx, r.PathValue("id"))
			}
			g.respond(ctx, w, text, err)
		})
	}
	route("GET /offers/{id}", "offers/get", g.offer)
	route("GET /orders/{id}", "orders/get", func(ctx context.Context, id string) (string, error) {
		return g.call(ctx, resilience.Normal, g.reads, "orders/get", id)
	})
	route("POST /orders/{id}/pay", "orders/pay", func(ctx context.Context, id string) (string, error) {
		return g.call(ctx, resilience.Critical, g.writes, "orders/pay", id)
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) {
		if ctx, err := g.admit(w, r, "metrics"); err != nil {
			g.respond(ctx, w, "", err)
		} else {
			g.metrics.ServeHTTP(w, r)
		}
	})
	return mux
}

// admit returns the context for the services, with the trace and the token. The token is verified before the limit, or else a
// flood would block all users behind its address.
func (g *gateway) admit(w http.ResponseWriter, r *http.Request, method string) (context.Context, error) {
	var trace rpc.Trace
	_, _ = rand.Read(trace.TraceID[:]) // it never fails
	trace.SpanID = [8]byte(trace.TraceID[:])
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if token = strings.TrimSpace(token); !strings.EqualFold(scheme, "Bearer") {
		token = ""
	}
	ctx := rpc.WithToken(rpc.WithTrace(r.Context(), trace), token)
	caller, unknown := g.guard.Authenticate(ctx, token)
	key := callerKey(caller.Name, r)
	limited := g.callers.Get(key).take(func() { g.log.WarnContext(ctx, "blocked for flooding", "caller", key, "for", g.block) })
	if g.drop && caller.Name == "" && errors.Is(limited, errBlocked) {
		w.Header().Set("Connection", "close") // or else the flood would go on over its open connections
	}
	if err := cmp.Or(limited, unknown); err != nil {
		return ctx, err
	}
	return g.guard.Admit(ctx, method, r.PathValue("id"))
}

func (g *gateway) call(ctx context.Context, priority resilience.Priority, client *rpc.Client, method, id string) (string, error) {
	if err := g.shedder.Admit(priority); err != nil {
		return "", err
	}
	defer g.shedder.Done()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return rpc.Call[string, string](ctx, client, method, id)
}

// offer is personal, so the key of the cache has the caller.
func (g *gateway) offer(ctx context.Context, id string) (string, error) {
	key := strconv.Quote(access.CallerOf(ctx).Name) + id
	if text, ok := g.offers.GetIfPresent(key); ok {
		return text, nil
	}
	return resilience.Fallback(ctx, func(ctx context.Context) (string, error) {
		text, err := g.call(ctx, resilience.Sheddable, g.reads, "offers/get", id)
		if err == nil {
			_ = g.offers.Set(ctx, key, text) // else the next request asks again
		}
		return text, err
	}, func(_ context.Context, err error) (string, error) {
		if errors.Is(err, rpc.ErrForbidden) || errors.Is(err, rpc.ErrUnauthenticated) {
			return "", err
		}
		g.fallbacks.Add(1)
		return standardOffer, nil
	})
}

// respond tells the caller no detail of the services.
func (g *gateway) respond(ctx context.Context, w http.ResponseWriter, text string, err error) {
	status, header := http.StatusOK, w.Header()
	switch {
	case err == nil:
	case errors.Is(err, errLimited):
		g.limited.Add(1)
		status, text, header["Retry-After"] = http.StatusTooManyRequests, err.Error(), []string{"1"}
	case errors.Is(err, errBlocked):
		g.blocked.Add(1)
		status, text, header["Retry-After"] = http.StatusTooManyRequests, err.Error(), []string{fmt.Sprint(g.block.Seconds())}
	case errors.Is(err, coterie.ErrUnknownOutcome):
		g.log.WarnContext(ctx, "no answer", "err", err)
		status, text = http.StatusGatewayTimeout, "no response; the call may have run"
	case errors.Is(err, rpc.ErrUnauthenticated):
		status, text, header["Www-Authenticate"] = http.StatusUnauthorized, "send a valid token", []string{"Bearer"}
	case errors.Is(err, rpc.ErrForbidden):
		status, text = http.StatusForbidden, "forbidden"
	case errors.Is(err, coterie.ErrOverloaded):
		status, text = http.StatusServiceUnavailable, "overloaded"
	default:
		g.log.WarnContext(ctx, "call failed", "err", err)
		status, text = http.StatusBadGateway, "the call has failed"
	}
	header.Set("Content-Type", "text/plain; charset=utf-8")
	header.Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, text) // the caller has left
}
