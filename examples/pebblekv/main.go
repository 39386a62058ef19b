// Command pebblekv keeps a replicated state on disk, in Pebble, so that the state can be larger than memory. It fills three node
// processes, wipes one under load, and then kills and restarts each.
//
//	go run .             with 64 MiB
//	go run . -mib 2048   needs 20 GiB of disk
//
// Copy store.go and main.go. The directory is a module of its own; in a copy, drop the replace line of go.mod.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"

	"github.com/cockroachdb/pebble/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

func main() {
	mib := flag.Int("mib", 64, "size of the state in the trial")
	id := flag.String("id", "", "run only node 0, 1 or 2; the arguments are the Raft addresses of all nodes")
	dir := flag.String("dir", "", "directory of that node")
	listen := flag.String("listen", "", "address of that node for clients")
	var identity *transport.Identity
	flag.Func("tls", "`directory` with that node's cert.pem, key.pem and roots.pem; required beyond the loopback", func(dir string) (err error) {
		identity, err = transport.LoadIdentity(filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "roots.pem"))
		return err
	})
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, "Runs Raft with a state on disk, and wipes and kills its nodes.")
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	var err error
	if *id != "" {
		err = serve(ctx, coterie.NodeID(*id), identity, *dir, *listen, flag.Args())
	} else {
		err = runTrial(ctx, *mib)
	}
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "pebblekv:", err)
		os.Exit(1)
	}
}

// serve runs a node. When the node has caught up, serve prints the number of puts.
func serve(ctx context.Context, id coterie.NodeID, identity *transport.Identity, dir, listen string, addresses []string) (err error) {
	voters := map[coterie.NodeID]string{}
	for i, address := range addresses {
		voters[coterie.NodeID(strconv.Itoa(i))] = address
	}
	s, err := openStore(filepath.Join(dir, "pebble"), &pebble.Options{MemTableSize: 16 << 20, Logger: quiet{pebble.DefaultLogger}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.db.Close()) }()
	node, err := raft.Start(raft.Config{ID: id, Voters: voters, TLS: identity, Dir: dir, StateMachine: s})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	server, err := rpc.NewServer(rpc.ServerConfig{ID: id, TLS: identity})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}
	consensus.Serve(server, node)
	go func() { _ = server.Serve(listener) }() // until Close
	go report(ctx, node)
	select {
	case <-ctx.Done():
	case <-node.Done(): // Close returns the cause; Pebble itself ends the process if it cannot write
	}
	return nil
}
