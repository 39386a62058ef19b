package replication_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/tcp"
)

// register is a state machine that keeps the last command.
type register struct{ value []byte }

func (r *register) Apply(e coterie.Entry) []byte { r.value = slices.Clone(e.Command); return nil }

func (r *register) Query([]byte) ([]byte, error) { return r.value, nil }

func (r *register) Snapshot() (func(io.Writer) error, error) {
	frozen := r.value
	return func(w io.Writer) error { _, err := w.Write(frozen); return err }, nil
}

func (r *register) Restore(from io.Reader) (err error) {
	r.value, err = io.ReadAll(from)
	return err
}

// start opens the network and the disk of one node, and runs it on them. The node closes neither: that is for stop.
func start(id coterie.NodeID, dir string, l net.Listener, peers map[coterie.NodeID]string) (*chain.Node, func() error, error) {
	network, err := tcp.Start(tcp.Config{ID: id, Listener: l, Peers: peers}) // as a rule Listen: peers[id], and TLS
	if err != nil {
		return nil, nil, err
	}
	log, err := wal.Open(wal.Config{Dir: filepath.Join(dir, "log"), Owner: id})
	if err != nil {
		return nil, nil, errors.Join(err, network.Close())
	}
	snapshots, err := wal.OpenSnapshots(filepath.Join(dir, "snapshots"))
	if err != nil {
		return nil, nil, errors.Join(err, network.Close(), log.Close())
	}
	node, err := chain.Start(chain.Config{
		ID: id, View: chain.View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}, StateMachine: new(register),
		Transport: network, Journal: log, Snapshots: snapshots,
	})
	if err != nil {
		return nil, nil, errors.Join(err, network.Close(), log.Close())
	}
	return node, func() error { return errors.Join(node.Close(), network.Close(), log.Close()) }, nil
}

// Two nodes over TCP, each with its own directory. The other packages start alike; some need no Snapshots.
func Example_onDisk() {
	dir, err := os.MkdirTemp("", "replication")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	peers, listeners := map[coterie.NodeID]string{}, map[coterie.NodeID]net.Listener{}
	for _, id := range []coterie.NodeID{"a", "b"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			fmt.Println(err)
			return
		}
		peers[id], listeners[id] = l.Addr().String(), l
	}
	nodes := map[coterie.NodeID]*chain.Node{}
	for id := range peers {
		node, stop, err := start(id, filepath.Join(dir, string(id)), listeners[id], peers)
		if err != nil {
			fmt.Println(err)
			return
		}
		defer stop()
		nodes[id] = node
	}

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	_, err = nodes["a"].Propose(ctx, []byte("written at a"))
	fmt.Println(err)
	response, err := nodes["b"].Read(ctx, nil)
	fmt.Printf("read at b: %s %v\n", response, err)
	// Output:
	// <nil>
	// read at b: written at a <nil>
}
