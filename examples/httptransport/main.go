// Command httptransport is a replicated service to copy: a small bank whose clients and whose Raft cluster share one HTTP port.
// It has typed commands, a readiness probe and a graceful stop, and a new version can be deployed node by node.
//
//	typed.go     keep it unchanged: it makes a state machine from a struct, and begins with the rules for a deploy
//	service.go   keep it: the server, the tunnel, the node, the probe and the shutdown
//	main.go      keep the flags, and name your Spec in place of bankSpec
//	bank.go      replace it by your state, commands and queries
//	api.go       replace its routes and statuses
//	trial.go     delete it, its case in main, and its usage text: it runs three nodes and stops their leader
//	*_test.go    adapt or delete them: they all use the bank
//
// To run three processes:
//
//	go build -o bank .
//	export CLUSTER_SECRET=$(openssl rand -hex 32)
//	peers=a=127.0.0.1:8081,b=127.0.0.1:8082,c=127.0.0.1:8083
//	./bank -id a -dir data/a -listen 127.0.0.1:8081 -peers $peers &
//	./bank -id b -dir data/b -listen 127.0.0.1:8082 -peers $peers &
//	./bank -id c -dir data/c -listen 127.0.0.1:8083 -peers $peers &
//
//	curl 127.0.0.1:8081/deposit -d '{"to": "ann", "cents": 100}'
//	curl 127.0.0.1:8082/transfer -d '{"from": "ann", "to": "bob", "cents": 30}'
//	curl 127.0.0.1:8083/accounts/bob
//	curl -X PUT 127.0.0.1:8081/frozen/ann
//	curl -i 127.0.0.1:8082/ready
//
// After the status 503 nothing was applied. After 504, or without a response, the command may have been applied.
//
// Between machines add -cert, -key and -ca, because plain HTTP would show the cluster's credential to an eavesdropper.
// Each certificate must name its node's host in -peers. On a private network, -insecure does without them.
// The bank does not authenticate its clients.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
)

const secretVariable = "CLUSTER_SECRET"

// options holds the flags.
type options struct {
	id, dir, listen, peers string
	cert, key, ca          string
	insecure               bool
	drain                  time.Duration
}

func main() {
	time.Local = time.UTC // JSON decodes some times as local, and the replicas must not depend on the zone of their machines
	var o options
	flag.StringVar(&o.id, "id", "", "the `name` of this node")
	flag.StringVar(&o.dir, "dir", "", "its data `directory`")
	flag.StringVar(&o.listen, "listen", "", "its `host:port`, for clients and peers")
	flag.StringVar(&o.peers, "peers", "", "the `addresses` of all nodes, including this node: a=host:port,b=host:port")
	flag.StringVar(&o.cert, "cert", "", "the PEM `file` of its certificate, for HTTPS")
	flag.StringVar(&o.key, "key", "", "the PEM `file` of its private key")
	flag.StringVar(&o.ca, "ca", "", "the PEM `file` of the CA that has signed the certificates of all nodes")
	flag.BoolVar(&o.insecure, "insecure", false, "reach other machines by plain HTTP; only for a private network")
	flag.DurationVar(&o.drain, "drain", 0, "how long to accept requests after a signal, while /ready fails; for a load balancer")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Runs a replicated bank whose clients and peers share one HTTP port. Without flags, it runs a short trial.")
		fmt.Fprintf(os.Stderr, "A node needs -id, -dir, -listen, -peers, and the cluster's secret in $%s.\n", secretVariable)
		flag.PrintDefaults()
	}
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	var err error
	switch {
	case flag.NArg() > 0:
		err = fmt.Errorf("%q is not a flag; see -h", flag.Arg(0))
	case flag.NFlag() == 0:
		err = trial(ctx, os.Stdout)
	default:
		err = runNode(ctx, o)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

// runNode runs one node until ctx is done.
func runNode(ctx context.Context, o options) error {
	cfg, err := o.config()
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", o.listen)
	if err != nil {
		return err
	}
	s, err := newService(cfg)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	return s.run(ctx, listener)
}

func (o options) config() (config, error) {
	if o.id == "" || o.dir == "" || o.listen == "" || o.peers == "" {
		return config{}, errors.New("a node needs -id, -dir, -listen and -peers")
	}
	peers, err := o.parsePeers()
	if err != nil {
		return config{}, err
	}
	secure, err := o.loadTLS()
	if err != nil {
		return config{}, err
	}
	machine, err := bankSpec.NewMachine()
	if err != nil {
		return config{}, err
	}
	return config{
		ID: coterie.NodeID(o.id), Dir: o.dir, Peers: peers, Secret: os.Getenv(secretVariable), TLS: secure, Insecure: o.insecure,
		Drain: o.drain, Machine: machine, API: addAPI, Log: slog.Default(),
	}, nil
}

func (o options) parsePeers() (map[coterie.NodeID]string, error) {
	peers := map[coterie.NodeID]string{}
	for peer := range strings.SplitSeq(o.peers, ",") {
		id, address, _ := strings.Cut(strings.TrimSpace(peer), "=")
		if _, _, err := net.SplitHostPort(address); err != nil || peers[coterie.NodeID(id)] != "" {
			return nil, fmt.Errorf("-peers has %q; list each node once, as id=host:port", peer)
		}
		peers[coterie.NodeID(id)] = address
	}
	if peers[coterie.NodeID(o.id)] == "" {
		return nil, fmt.Errorf("-peers lacks this node, %s", o.id)
	}
	return peers, nil
}

// loadTLS returns nil for plain HTTP.
func (o options) loadTLS() (*tls.Config, error) {
	if o.cert == "" && o.key == "" && o.ca == "" {
		return nil, nil
	}
	if o.cert == "" || o.key == "" || o.ca == "" {
		return nil, errors.New("HTTPS needs -cert, -key and -ca")
	}
	certificate, err := tls.LoadX509KeyPair(o.cert, o.key)
	if err != nil {
		return nil, fmt.Errorf("-cert and -key: %w", err)
	}
	pem, err := os.ReadFile(o.ca)
	if err != nil {
		return nil, fmt.Errorf("-ca: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("-ca: %s holds no PEM certificate", o.ca)
	}
	return &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: roots}, nil
}
