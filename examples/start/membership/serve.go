package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/tcp"
)

var (
	podName  = flag.String("name", "", "this pod's name; default its address")
	address  = flag.String("address", "127.0.0.1:7946", "this pod's `ip:port` for other pods; beyond the loopback it needs -tls or -insecure")
	service  = flag.String("join", "", "a `host:port` that leads to other pods, such as one DNS name for the ready pods; if it lists none, all-HOST is asked")
	web      = flag.String("http", "127.0.0.1:8080", "the `ip:port` for GET /ready, /pods, /owner/KEY and /visits, and POST /visits")
	tlsDir   = flag.String("tls", "", "a `directory` with tls.crt, tls.key and ca.crt, the same on all pods; the certificate must name "+certificateName)
	insecure = flag.Bool("insecure", false, "run without -tls, so that each host that reaches -address can act as a pod")
	alone    = flag.Bool("alone", false, "start empty if no pod responds; only for the first deploy over pods that lack this protocol")
)

// serve runs one pod until SIGTERM.
func serve() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	cfg := swim.Config{ID: coterie.NodeID(cmp.Or(*podName, *address)), Address: *address, Group: "visits", Log: slog.Default()}
	if *service != "" && *service != *address {
		cfg.Seeds = []coterie.NodeID{transport.At(*service)}
	}
	network := tcp.Config{ID: cfg.ID, Listen: *address, Insecure: *insecure, AcceptUnknown: true, Log: cfg.Log}
	if *tlsDir != "" {
		if err := useTLS(ctx, &network, *tlsDir); err != nil {
			return err
		}
	}
	link, err := tcp.Start(network)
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
	return errors.Join(err, p.withdraw(grace), server.Shutdown(grace), p.leave(grace))
}
