// Command httptransport runs Raft and Paxos on the net/http server that a service already has, so the nodes need no further port.
// Each protocol stores a value that is longer than the transport's limit.
//
// Copy transport.go and its test.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
)

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, "Runs Raft and Paxos over a Transport on net/http. It has no flags.") }
	flag.Parse()
	if err := errors.Join(run("raft"), run("paxos")); err != nil {
		fmt.Fprintln(os.Stderr, "httptransport:", err)
		os.Exit(1)
	}
}

func run(protocol string) (err error) {
	dir, err := os.MkdirTemp("", "httptransport")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	secret, voters := rand.Text(), map[coterie.NodeID]string{}
	var links []*httpTransport
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		routes := http.NewServeMux() // the routes and the server of your service
		server := httptest.NewServer(routes)
		defer server.Close()
		link := newHTTPTransport(id, secret, server.Client())
		routes.Handle("POST /cluster", link)
		voters[id] = server.URL + "/cluster"
		links = append(links, link)
	}
	var last consensus.Replica
	for _, link := range links {
		defer func() { err = errors.Join(err, link.Close()) }()
		node, failure := start(protocol, link, voters, filepath.Join(dir, string(link.id)))
		if failure != nil {
			return failure
		}
		defer func() { err = errors.Join(err, node.Close()) }()
		last = node
	}
	return putAndGet(protocol, last)
}

func start(protocol string, link coterie.Transport, voters map[coterie.NodeID]string, dir string) (consensus.Replica, error) {
	store, err := kv.New(kv.Config{})
	if err != nil {
		return nil, err
	}
	if protocol == "paxos" {
		return paxos.Start(paxos.Config{ID: link.LocalID(), Voters: voters, WaitForAllVoters: true, Dir: dir, StateMachine: store, Transport: link})
	}
	return raft.Start(raft.Config{ID: link.LocalID(), Voters: voters, WaitForAllVoters: true, Dir: dir, StateMachine: store, Transport: link})
}

func putAndGet(protocol string, node consensus.Replica) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 15*time.Second)
	defer cancel()
	client, err := kv.NewClient(kv.ClientConfig{Replica: node})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, client.Close(ctx)) }()
	if _, err := client.Put(ctx, "picture", make([]byte, 2*maxPayload)); err != nil {
		return err
	}
	got, err := client.Get(ctx, "picture")
	fmt.Printf("%s has stored %d bytes\n", protocol, len(got.Value))
	return err
}
