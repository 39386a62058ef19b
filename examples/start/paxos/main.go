// Paxos keeps a counter equal on three nodes by Multi-Paxos. Here the nodes share one process.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/transport"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

// counter is the replicated state. Each command adds 1.
type counter struct{ n int }

func (c *counter) Apply(coterie.Entry) []byte   { c.n++; return fmt.Append(nil, c.n) }
func (c *counter) Query([]byte) ([]byte, error) { return fmt.Append(nil, c.n), nil }
func (c *counter) Restore(r io.Reader) error    { _, err := fmt.Fscan(r, &c.n); return err }
func (c *counter) Snapshot() (func(io.Writer) error, error) {
	n := c.n // the function below runs beside Apply
	return func(w io.Writer) error { _, err := fmt.Fprint(w, n); return err }, nil
}

func run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second) // without a leader, calls wait until ctx is done
	defer cancel()
	dir, err := os.MkdirTemp("", "paxos")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	// On three machines, give each voter its address, and set TLS instead of Transport.
	voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
	network := transport.NewNetwork(transport.NetworkConfig{})
	nodes := map[coterie.NodeID]*paxos.Node{}
	for id := range voters {
		nodes[id], err = paxos.Start(paxos.Config{
			ID: id, Voters: voters, Transport: network.Join(id), Dir: filepath.Join(dir, string(id)), StateMachine: new(counter),
		})
		if err != nil {
			return err
		}
		defer func() { _ = nodes[id].Close() }()
	}

	proposer := consensus.NewProposer(nodes["a"]) // on any node, it waits for a leader, retries, and applies each command once
	if _, err := proposer.Propose(ctx, []byte("add")); err != nil {
		return err
	}
	count, err := proposer.Read(ctx, nil) // it sees every command that has returned
	if err != nil {
		return err
	}
	fmt.Printf("the count is %s\n", count)
	return nil
}
