// Command raftkv is a replicated key-value store, and a test that it keeps every acknowledged write. It runs three
// replicas of consensus/kv on Raft. Each is a process with its own disk. They communicate over TCP with mutual TLS and
// serve clients over HTTP. Beyond the loopback a replica serves HTTPS, and requires a client certificate.
//
//	go run ./examples/raftkv                  load it, kill its leader twice meanwhile, and check every replica
//	go run ./examples/raftkv -serve           the same, then stay up for curl
//	go run ./examples/raftkv -reconfigure     load it while it grows from three replicas to five and shrinks to three others
//	go run ./examples/raftkv -soak 60s        load it so long; kill, pause, depose, wipe and move replicas at random
//	go run ./examples/raftkv -trace out.html  such a run on the simulator, as a space-time diagram
//
// A replica that you start with -id ends when its standard input ends.
//
// Copy main.go to begin your own service. It has everything that a replicated application needs, and kv.New creates
// the application. For a client that writes exactly once, see load.write. The file keys.go is for curl, and the other
// files are the demonstration.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
)

const about = "Runs a replicated key-value store of three processes, kills its leader twice under load, and checks every replica. Exits 1 if a write is lost or doubled."

func main() {
	serve := flag.Bool("serve", false, "keep the cluster up for curl")
	trace := flag.String("trace", "", "run on the simulator and write its diagram to this `file`")
	reconfigure := flag.Bool("reconfigure", false, "go from 3 to 5 to 3 replicas under load")
	soak := flag.Duration("soak", 0, "how long to kill, pause, depose, wipe and move replicas at random under load")
	keys := flag.Int("keys", 10_000, "how many identifiers to load at most")
	var r replica
	flag.StringVar(&r.id, "id", "", "run one replica of this name; the arguments are all of them, name=host:port")
	flag.StringVar(&r.dir, "dir", "", "the replica's directory, with its cert.pem, key.pem and roots.pem")
	flag.StringVar(&r.http, "http", "", "where the replica serves clients, host:port")
	flag.StringVar(&r.listen, "listen", "", "where the replica meets the others, host:port, if the arguments do not say it")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	switch {
	case r.id != "":
		err = r.run(ctx, flag.Args())
	case *trace != "":
		err = simulate(*trace)
	default:
		err = demonstrate(ctx, plan{keys: *keys, serve: *serve, reconfigure: *reconfigure, soak: *soak})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "raftkv:", err)
		os.Exit(1)
	}
}

// replica is one replica process.
type replica struct {
	id, dir, http string
	listen        string // if it is not the address in the arguments
}

// run serves until an interrupt or until standard input ends. The standard input of a child process
// ends when its parent is gone.
func (r *replica) run(ctx context.Context, members []string) error {
	voters := map[coterie.NodeID]string{}
	for _, m := range members {
		id, addr, _ := strings.Cut(m, "=")
		voters[coterie.NodeID(id)] = addr
	}
	in := func(name string) string { return filepath.Join(r.dir, name) }
	identity, err := transport.LoadIdentity(in("cert.pem"), in("key.pem"), in("roots.pem"))
	if err != nil {
		return err
	}
	store, err := kv.New(kv.Config{}) // or a coterie.StateMachine of your own
	if err != nil {
		return err
	}
	_, initialMember := voters[coterie.NodeID(r.id)]
	node, err := raft.Start(raft.Config{
		ID: coterie.NodeID(r.id), Voters: voters, Join: !initialMember, Listen: r.listen, Dir: r.dir, TLS: identity, StateMachine: store,
		Log: slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
	if err != nil {
		return err
	}
	handler, err := handle(node, store)
	if err != nil {
		return errors.Join(err, node.Close())
	}
	listener, err := listenForClients(r.http, identity)
	if err != nil {
		return errors.Join(err, node.Close())
	}
	server := http.Server{Handler: http.NewCrossOriginProtection().Handler(handler)}
	go func() {
		select {
		case <-node.Done():
		case <-ctx.Done():
		case <-ended(os.Stdin):
		}
		_ = server.Shutdown(context.Background())
	}()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return errors.Join(err, node.Close())
	}
	return node.Close()
}

// listenForClients opens the HTTP port. Each caller may do everything, so beyond the loopback it needs a certificate.
func listenForClients(address string, identity *transport.Identity) (net.Listener, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil || listener.Addr().(*net.TCPAddr).IP.IsLoopback() {
		return listener, err
	}
	return tls.NewListener(listener, identity.ServerTLS()), nil
}

// handle returns the HTTP endpoints of a replica: for programs, for curl and for operators.
func handle(node *raft.Node, store *kv.Store) (http.Handler, error) {
	curl, err := keys(node)
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.Handle("/", consensus.Handler(kv.Watchable(node, store)))
	mux.Handle("/kv/", curl)
	admin(mux, node)
	return mux, nil
}

func ended(r io.Reader) <-chan struct{} {
	end := make(chan struct{})
	go func() {
		defer close(end)
		if _, err := io.Copy(io.Discard, r); err != nil {
			fmt.Fprintln(os.Stderr, "raftkv:", err)
		}
	}()
	return end
}
