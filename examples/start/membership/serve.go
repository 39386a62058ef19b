package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

// serve runs one pod until SIGTERM.
func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	cfg := swim.Config{ID: coterie.NodeID(cmp.Or(*podName, *address)), Address: *address, Group: "visits", Log: slog.Default()}
	if *service != "" && *service != *address {
		cfg.Seeds = []coterie.NodeID{transport.At(*service)}
	}
	link, err := tcp.Start(tcp.Config{ID: cfg.ID, Listen: *address, AcceptUnknown: true, Log: cfg.Log})
	if err != nil {
		return err
	}
	defer func() { _ = link.Close() }()
	startup, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	p, err := start(startup, link, cfg)
	if err != nil {
		return err
	}
	defer func() { _ = p.Close() }()

	server := &http.Server{Addr: *web, Handler: routes(p), ReadHeaderTimeout: 5 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }() // only now, so /ready means caught up
	select {
	case err = <-failed:
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	return errors.Join(err, server.Shutdown(grace), p.leave(grace))
}

func routes(p *pod) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /pods", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintln(w, slices.Sorted(p.ring.Nodes()))
	})
	mux.HandleFunc("GET /owner/{key}", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/plain; charset=utf-8") // a name must not pass for HTML
		_, _ = fmt.Fprintln(w, p.ring.Locate(r.PathValue("key")))
	})
	mux.HandleFunc("POST /visits", func(w http.ResponseWriter, r *http.Request) {
		if err := p.visit(r.Context()); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("GET /visits", func(w http.ResponseWriter, r *http.Request) {
		visits, err := p.count(r.Context())
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_, _ = fmt.Fprintln(w, visits)
	})
	return mux
}
