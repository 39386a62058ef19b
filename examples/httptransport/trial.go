package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

// trialNode is a node that runs in this process.
type trialNode struct {
	*service
	address string
	stop    func() error // waits for the shutdown
}

// trial runs three nodes on the loopback. It sends requests to a follower, before and after a graceful stop of the leader.
func trial(ctx context.Context, out io.Writer) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	dir, err := os.MkdirTemp("", "httptransport")
	if err != nil {
		return err
	}
	nodes := map[coterie.NodeID]trialNode{}
	defer func() {
		for _, n := range nodes {
			err = errors.Join(err, n.stop())
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if err := startTrialNodes(dir, nodes); err != nil {
		return err
	}
	leader, err := nodes["a"].node.WaitLeader(ctx)
	if err != nil {
		return err
	}
	follower := nodes["a"]
	if leader == "a" {
		follower = nodes["b"]
	}
	_, _ = fmt.Fprintf(out, "node %s leads; the requests go to a follower at %s\n", leader, follower.address)
	err = follower.check(ctx, out, []exchange{
		{"POST", "/deposit", `{"to": "ann", "cents": 100}`, http.StatusOK, "100"},
		{"POST", "/transfer", `{"from": "ann", "to": "bob", "cents": 30}`, http.StatusOK, "70"},
		{"POST", "/transfer", `{"from": "ann", "to": "bob", "cents": 99}`, http.StatusConflict, ErrFunds.Error()},
		{"PUT", "/frozen/ann", "", http.StatusOK, "70"},
	})
	if err != nil {
		return err
	}
	if err := nodes[leader].stop(); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(out, "node %s has stopped\n", leader)
	return follower.check(ctx, out, []exchange{
		{"POST", "/transfer", `{"from": "ann", "to": "bob", "cents": 1}`, http.StatusConflict, ErrFrozen.Error()},
		{"GET", "/accounts/bob", "", http.StatusOK, "30"},
	})
}

// startTrialNodes adds each node that it has started to the map, also if it fails later.
func startTrialNodes(dir string, nodes map[coterie.NodeID]trialNode) error {
	peers := map[coterie.NodeID]string{}
	listeners := map[coterie.NodeID]net.Listener{}
	for _, id := range []coterie.NodeID{"a", "b", "c"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		listeners[id] = listener
		peers[id] = listener.Addr().String()
	}
	secret := rand.Text()
	for id, listener := range listeners {
		machine, err := bankSpec.NewMachine()
		if err != nil {
			return err
		}
		s, err := newService(config{
			ID: id, Dir: filepath.Join(dir, string(id)), Peers: peers, Secret: secret,
			Machine: machine, API: addAPI, Log: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan error, 1)
		go func() { done <- s.run(ctx, listener) }()
		stop := sync.OnceValue(func() error {
			cancel()
			return <-done
		})
		nodes[id] = trialNode{service: s, address: peers[id], stop: stop}
	}
	return nil
}

// exchange is a request, with the status and a part of the text that its response must have.
type exchange struct {
	method, path, body string
	status             int
	text               string
}

func (n trialNode) check(ctx context.Context, out io.Writer, exchanges []exchange) error {
	for _, e := range exchanges {
		r, err := http.NewRequestWithContext(ctx, e.method, "http://"+n.address+e.path, strings.NewReader(e.body))
		if err != nil {
			return err
		}
		reply, err := http.DefaultClient.Do(r)
		if err != nil {
			return err
		}
		text, err := io.ReadAll(reply.Body)
		if err := errors.Join(err, reply.Body.Close()); err != nil {
			return err
		}
		_, _ = fmt.Fprintf(out, "%-4s %-13s %-41s -> %d %s", e.method, e.path, e.body, reply.StatusCode, text)
		if reply.StatusCode != e.status || !strings.Contains(string(text), e.text) {
			return fmt.Errorf("%s %s: want the status %d and the text %q", e.method, e.path, e.status, e.text)
		}
	}
	return nil
}
