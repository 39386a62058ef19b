package raft_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
)

// register is the replicated state: the last command. A machine must be empty when its node starts.
type register struct{ value []byte }

func (r *register) Apply(e coterie.Entry) []byte       { r.value = e.Command; return r.value }
func (r *register) Query([]byte) ([]byte, error)       { return r.value, nil }
func (r *register) Restore(from io.Reader) (err error) { r.value, err = io.ReadAll(from); return err }
func (r *register) Snapshot() (func(io.Writer) error, error) {
	value := r.value // the function below runs concurrently with Apply
	return func(w io.Writer) error { _, err := w.Write(value); return err }, nil
}

// A cluster of one node. For three, each gets the addresses of all in Voters, a Dir and a TLS identity of its own.
func ExampleStart() {
	dir, err := os.MkdirTemp("", "raft")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	node, err := raft.Start(raft.Config{
		ID:           "a",
		Voters:       map[coterie.NodeID]string{"a": "127.0.0.1:0"},
		Dir:          dir,
		StateMachine: new(register),
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()

	ctx := context.Background()
	proposer := consensus.NewProposer(node) // it waits for a leader, retries, and applies each command once
	result, err := proposer.Propose(ctx, []byte("42"))
	fmt.Println(string(result), err)
	value, err := proposer.Read(ctx, nil)
	fmt.Println(string(value), err)
	// Output:
	// 42 <nil>
	// 42 <nil>
}

// A Core does no I/O. A loop of your own makes records durable, carries messages and gives the time.
// Here a single node elects itself and commits.
func ExampleCore() {
	core, err := raft.NewCore(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Seed: 1})
	if err != nil {
		fmt.Println(err)
		return
	}
	now := time.Unix(0, 0)
	perform := func(r coterie.Ready) {
		for _, e := range r.Events {
			if c, ok := e.(consensus.Committed); ok && !c.Entries[0].Internal {
				fmt.Printf("%d: %s\n", c.Index, c.Entries[0].Command)
			}
		}
		for len(r.Send) > 0 { // all messages go to this node; copy them, because the next Ready reuses the slice
			sent := append([]coterie.Envelope(nil), r.Send...)
			for _, m := range sent {
				if err := core.Step(now, "a", m.Payload); err != nil {
					fmt.Println(err)
				}
			}
			r = core.Ready()
			for _, e := range r.Events {
				if c, ok := e.(consensus.Committed); ok && !c.Entries[0].Internal {
					fmt.Printf("%d: %s\n", c.Index, c.Entries[0].Command)
				}
			}
		}
	}
	core.Tick(now)
	perform(core.Ready())
	now = now.Add(2 * time.Second) // longer than any election timeout
	core.Tick(now)
	perform(core.Ready())
	core.Propose(now, 1, []byte("hello"))
	perform(core.Ready())
	// Output: 2: hello
}
