package main

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport/httptunnel"
	"github.com/coterie-go/coterie/transport/tcp"
)

const (
	tunnelPath = "/cluster"

	probeTimeout = time.Second
	readTimeout  = 10 * time.Second                          // for a whole request
	callTimeout  = 5 * time.Second                           // for a command or a query; longer than an election
	writeTimeout = readTimeout + callTimeout + 5*time.Second // from the request's header to the end of the response
	idleTimeout  = 2 * time.Minute
)

// config configures one node of the service. Only TLS, Insecure and Drain are optional.
type config struct {
	ID       coterie.NodeID
	Dir      string
	Peers    map[coterie.NodeID]string // the "host:port" of each node's server, including this node's
	Secret   string                    // the same on all nodes; its holder can pose as any node
	TLS      *tls.Config               // the server's certificate, and the CAs that verify the peers; nil is plain HTTP
	Insecure bool                      // permits plain HTTP to peers beyond the loopback
	Drain    time.Duration             // how long the server still accepts requests after the probe has begun to fail
	Machine  coterie.StateMachine
	API      func(*http.ServeMux, Caller) // adds the routes of the application
	Log      *slog.Logger
}

// service is one node. Its clients and its peers use the same port.
type service struct {
	server   *http.Server
	node     *raft.Node
	link     *tcp.Transport
	proposer *consensus.Proposer // waits for a leader, retries, and applies each command once
	drain    time.Duration
	stopping atomic.Bool
}

// newService starts the link and the node. The caller must then call run.
func newService(cfg config) (*service, error) {
	routes := http.NewServeMux()
	link, err := startLink(cfg, routes)
	if err != nil {
		return nil, err
	}
	node, err := raft.Start(raft.Config{
		ID: cfg.ID, Voters: cfg.Peers, Dir: cfg.Dir, StateMachine: cfg.Machine, Transport: link, Log: cfg.Log,
	})
	if err != nil {
		return nil, errors.Join(err, link.Close())
	}
	s := &service{node: node, link: link, proposer: consensus.NewProposer(node), drain: cfg.Drain}
	routes.HandleFunc("GET /ready", s.ready)
	cfg.API(routes, s.proposer)
	s.server = &http.Server{
		Handler:   routes,
		TLSConfig: cfg.TLS.Clone(),
		ErrorLog:  slog.NewLogLogger(cfg.Log.Handler(), slog.LevelWarn),
		// These timeouts do not apply to an open tunnel. Do not put http.TimeoutHandler around the tunnel: it prevents the upgrade.
		ReadTimeout:  readTimeout,
		WriteTimeout: writeTimeout,
		IdleTimeout:  idleTimeout,
	}
	return s, nil
}

// startLink starts the transport between the nodes, and adds its route.
func startLink(cfg config, routes *http.ServeMux) (*tcp.Transport, error) {
	if cfg.Secret == "" {
		return nil, fmt.Errorf("the cluster's secret is empty; set %s to the same random text on all nodes", secretVariable)
	}
	// A hash has a fixed length, and fits into a header even if the secret ends with a newline.
	credential := fmt.Sprintf("Bearer %x", sha256.Sum256([]byte(cfg.Secret)))
	var options []httptunnel.DialOption
	if cfg.Insecure {
		options = append(options, httptunnel.Insecure())
	}
	dial, err := httptunnel.Dialer(tunnelPath, cfg.TLS, func(r *http.Request) error {
		r.Header.Set("Authorization", credential)
		return nil
	}, options...)
	if err != nil {
		return nil, err
	}
	tunnels, err := httptunnel.Listen(cfg.Peers[cfg.ID], func(r *http.Request) error {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), []byte(credential)) != 1 {
			return errors.New("wrong secret")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	routes.Handle("GET "+tunnelPath, tunnels)
	return tcp.Start(tcp.Config{
		ID: cfg.ID, Listener: tunnels, Dial: dial, Log: cfg.Log,
		// Without it, a restarted node would reject a leader that has joined meanwhile. The secret keeps strangers out.
		AcceptUnknown: true,
	})
}

// ready is the readiness probe. It makes a linearizable read, which needs a running node, a leader and a quorum.
// The node's Status would not do: a node that is cut off still names its leader for a while.
//
// Let a load balancer tolerate several failures in a row, because on slow disks each node fails some probes during a handover.
// Do not use it as a liveness probe. The peers must also reach a node that is not ready, or no cluster can form.
func (s *service) ready(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), probeTimeout)
	defer cancel()
	if s.stopping.Load() {
		http.Error(w, "shutting down", http.StatusServiceUnavailable)
	} else if _, err := s.proposer.Read(ctx, nil); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

// run serves until ctx is done, or the node or the server fails. It then shuts the service down, and closes the listener.
func (s *service) run(ctx context.Context, listener net.Listener) error {
	served := make(chan error, 1)
	go func() {
		if s.server.TLSConfig != nil {
			served <- s.server.ServeTLS(listener, "", "")
		} else {
			served <- s.server.Serve(listener)
		}
	}()
	select {
	case err := <-served:
		return errors.Join(err, s.shutdown())
	case <-ctx.Done():
	case <-s.node.Done():
	}
	err := s.shutdown()
	if last := <-served; !errors.Is(last, http.ErrServerClosed) {
		return errors.Join(err, last)
	}
	return err
}

// shutdown stops the server, the node and the link. Each of them needs the later ones until it has stopped.
func (s *service) shutdown() error {
	s.stopping.Store(true)
	time.Sleep(s.drain) // a load balancer needs some probes to notice

	// The requests in progress finish. Shutdown neither closes the tunnels nor waits for them.
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	serverErr := s.server.Shutdown(ctx)
	if serverErr != nil {
		serverErr = errors.Join(serverErr, s.server.Close())
	}

	// A leader hands its leadership over, so the other nodes need not wait for an election timeout.
	nodeErr := s.node.Close()
	if fatal := s.node.Err(); fatal != nil {
		nodeErr = fatal
	}
	return errors.Join(serverErr, nodeErr, s.link.Close())
}
