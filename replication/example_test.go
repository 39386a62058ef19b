package replication_test

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// text is a state machine: it appends each command to one text.
type text string

func (t *text) Apply(e coterie.Entry) []byte { *t += text(e.Command); return []byte(*t) }

func (t *text) Query([]byte) ([]byte, error) { return []byte(*t), nil }

func (t *text) Snapshot() (func(io.Writer) error, error) {
	frozen := *t
	return func(w io.Writer) error { _, err := io.WriteString(w, string(frozen)); return err }, nil
}

func (t *text) Restore(r io.Reader) error {
	b, err := io.ReadAll(r)
	*t = text(b)
	return err
}

// The same state machine, and the same code that uses it, under two ways to keep copies.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	use := func(how string, r coterie.Replica) {
		_, err := r.Propose(ctx, []byte("hello"))
		response, readErr := r.Read(ctx, nil)
		fmt.Printf("%s: %s %v %v\n", how, response, err, readErr)
	}
	network := transport.NewNetwork(transport.NetworkConfig{})
	view := chain.View{Epoch: 1, Chain: []coterie.NodeID{"a", "b"}}
	for _, id := range []coterie.NodeID{"b", "a"} {
		n, err := chain.Start(chain.Config{
			ID: id, View: view, StateMachine: new(text), Transport: network.Join(id),
			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		})
		if err != nil {
			panic(err)
		}
		defer n.Close()
		if id == "a" {
			use("chain", n)
		}
	}
	initial := primarybackup.View{Primary: "c", Backups: []coterie.NodeID{"d"}}
	for _, id := range []coterie.NodeID{"d", "c"} {
		n, err := primarybackup.Start(primarybackup.Config{
			ID: id, Initial: initial, StateMachine: new(text), Transport: network.Join(id),
			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		})
		if err != nil {
			panic(err)
		}
		defer n.Close()
		if id == "c" {
			use("primary and backup", n)
		}
	}
	// Output:
	// chain: hello <nil> <nil>
	// primary and backup: hello <nil> <nil>
}
