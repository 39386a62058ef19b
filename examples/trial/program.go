package trial

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/sim/live"
)

// Node has the settings of one node process.
type Node struct {
	ID     coterie.NodeID
	Dir    string
	Listen string                    // the address for clients
	Peers  map[coterie.NodeID]string // the addresses between the nodes, this node's included
	Join   bool                      // the node was added to a running cluster
	// TLS and Insecure go into the Config of each transport. Beyond the loopback, one of them is required.
	TLS      *transport.Identity
	Insecure bool
	Faults   *live.Faults // wrap the node's transport by it, so that a trial can cut the node off
}

func (n *Node) loadTLS(dir string) (err error) {
	n.TLS, err = transport.LoadIdentity(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "roots.pem"))
	return err
}

// Program is an example whose nodes are processes.
type Program struct {
	Nodes, Port int                                   // -serve starts so many nodes, for clients from this port on
	Grows       bool                                  // Serve heeds Node.Join
	Prepare     func([]Node) error                    // writes keys, unless a node has a .pem file; optional
	Serve       func(context.Context, Node) error     // runs one node until the context is done
	Trial       func(context.Context, *Cluster) error // gets a cluster without nodes
}

// IsNode reports whether a Cluster has started this process. A TestMain then calls main.
func IsNode() bool { return slices.Contains(os.Args, "-obey") }

// Main parses the flags, and runs one node, a cluster, or the trial. It exits with status 1 after an error.
func (p Program) Main() {
	n, c := Node{Peers: map[coterie.NodeID]string{}}, &Cluster{Prepare: p.Prepare}
	flag.StringVar((*string)(&n.ID), "id", "", "run only this node; needs -dir, -listen and -peers")
	flag.StringVar(&n.Dir, "dir", "", "directory of that node, or of -serve; without it -serve deletes its data at the end")
	flag.StringVar(&n.Listen, "listen", "", "address of that node for clients")
	peers := flag.String("peers", "", "addresses between all nodes: a=host:port,b=host:port")
	flag.Func("tls", "`directory` with that node's cert.pem, key.pem and roots.pem; required beyond the loopback", n.loadTLS)
	flag.BoolVar(&n.Insecure, "insecure", false, "let that node reach other machines without TLS; only for a private network")
	flag.BoolVar(&n.Join, "join", false, "add that node to a running cluster")
	flag.Uint64Var(&c.Seed, "seed", 1, "seed of the faults")
	flag.Bool("obey", false, "take faults from the standard input, and end with it")
	serve := flag.Bool("serve", false, fmt.Sprintf("run %d nodes until Ctrl-C, for clients from port %d on", p.Nodes, p.Port))
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	switch {
	case flag.NArg() > 0 || n.ID == "" && (n.Listen+*peers != "" || n.TLS != nil || n.Dir != "" && !*serve):
		err = errors.New("the program takes only flags; -listen, -peers and -tls need -id, and -dir needs -id or -serve")
	case n.Join && !p.Grows:
		err = errors.New("this program has fixed nodes, and takes no -join")
	case n.ID != "":
		err = p.node(ctx, n, *peers, c.Seed)
	case *serve:
		c.Dir, c.port = n.Dir, p.Port
		if err = c.Start(context.WithoutCancel(ctx), p.Nodes, os.Args[1:]...); err == nil {
			fmt.Printf("clients: 127.0.0.1:%d to %d; data: %s\n", p.Port, p.Port+p.Nodes-1, c.Dir)
			err = c.wait(ctx)
		}
	default:
		if err = p.Trial(ctx, c); err != nil {
			for i, node := range c.Nodes {
				text := c.Log(i)
				fmt.Fprintf(os.Stderr, "the log of node %s ends:\n%s\n", node.ID, text[max(0, len(text)-1000):])
			}
		}
	}
	stop()
	if c.Close(); err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

func (p Program) node(ctx context.Context, n Node, peers string, seed uint64) (err error) {
	for peer := range strings.SplitSeq(peers, ",") {
		id, address, _ := strings.Cut(strings.TrimSpace(peer), "=")
		if address == "" || n.Peers[coterie.NodeID(id)] != "" {
			return fmt.Errorf("-peers has %q; list each node once, as id=host:port", peer)
		}
		n.Peers[coterie.NodeID(id)] = address
	}
	if n.Dir == "" || n.Listen == "" || n.Peers[n.ID] == "" {
		return fmt.Errorf("node %s needs -dir, -listen, and its own address in -peers", n.ID)
	}
	n.Faults, err = live.NewFaults(live.Config{Seed: seed, Nodes: slices.Sorted(maps.Keys(n.Peers)), Targets: []coterie.NodeID{n.ID}, MaxDown: 1})
	if err != nil {
		return err
	}
	if slog.SetDefault(slog.New(slog.NewTextHandler(os.Stderr, nil)).With("at", n.ID)); IsNode() {
		go obey(n.Faults)
	}
	if err := p.Serve(ctx, n); ctx.Err() == nil {
		return err
	}
	return nil
}

// wait waits for the nodes. When ctx is done, they get 10 s to save their data.
func (c *Cluster) wait(ctx context.Context) error {
	for _, child := range c.children {
		defer context.AfterFunc(ctx, func() { _ = child.signal(os.Interrupt); time.AfterFunc(10*time.Second, child.Kill) })()
	}
	for _, child := range c.children {
		<-child.Done
	}
	if ctx.Err() == nil {
		return errors.New("all nodes have ended")
	}
	return nil
}
