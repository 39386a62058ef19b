package primarybackup_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/primarybackup"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// ledger is a state machine: it appends each command to one text.
type ledger struct{ text []byte }

func (l *ledger) Apply(e coterie.Entry) []byte {
	l.text = append(l.text, e.Command...)
	return bytes.Clone(l.text)
}

func (l *ledger) Query([]byte) ([]byte, error) { return bytes.Clone(l.text), nil }

func (l *ledger) Snapshot() (func(io.Writer) error, error) {
	frozen := bytes.Clone(l.text)
	return func(w io.Writer) error { _, err := w.Write(frozen); return err }, nil
}

func (l *ledger) Restore(r io.Reader) (err error) {
	l.text, err = io.ReadAll(r)
	return err
}

// start runs a node in memory; a real one has a wal.Log, and a transport/tcp.
func start(network *transport.Network, id coterie.NodeID, cfg primarybackup.Config) *primarybackup.Node {
	cfg.ID, cfg.Transport, cfg.StateMachine = id, network.Join(id), &ledger{}
	cfg.Journal, cfg.Snapshots = &host.MemoryJournal{}, &host.MemorySnapshots{}
	n, err := primarybackup.Start(cfg)
	if err != nil {
		panic(err)
	}
	return n
}

// A primary with a synchronous backup; an operator makes the backup primary, in a new epoch.
func Example() {
	network := transport.NewNetwork(transport.NetworkConfig{})
	cfg := primarybackup.Config{Initial: primarybackup.View{Primary: "a", Backups: []coterie.NodeID{"b"}}}
	a, b := start(network, "a", cfg), start(network, "b", cfg)
	defer a.Close()
	defer b.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	result, err := a.Propose(ctx, []byte("one."))
	fmt.Printf("%s %v\n", result, err)

	second := primarybackup.View{Epoch: 2, Primary: "b", Backups: []coterie.NodeID{"a"}}
	fmt.Println(b.Install(ctx, second))
	result, err = b.Propose(ctx, []byte("two."))
	fmt.Printf("%s %v\n", result, err)
	_, err = a.Propose(ctx, []byte("three."))
	fmt.Println(err)
	// Output:
	// one. <nil>
	// <nil>
	// one.two. <nil>
	// coterie: not the leader: the leader is b
}

// Views is the state machine of a master: here of one node, usually of three or five.
func ExampleViews() {
	network := transport.NewNetwork(transport.NetworkConfig{})
	master, err := raft.Start(raft.Config{
		ID: "m", Voters: map[coterie.NodeID]string{"m": ""}, StateMachine: &primarybackup.Views{}, Transport: network.Join("m"),
		Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{}, ElectionTimeout: 20 * time.Millisecond,
	})
	if err != nil {
		panic(err)
	}
	defer master.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if _, err := master.NewSession(ctx); err != nil { // tries until there is a leader
		panic(err)
	}

	first := primarybackup.View{Epoch: 1, Primary: "a", Backups: []coterie.NodeID{"b", "c"}}
	fmt.Println(primarybackup.ProposeView(ctx, master, primarybackup.Change{Group: "orders", View: first}))

	// A node that was not a backup may not have what was acknowledged.
	second := primarybackup.View{Epoch: 2, Primary: "d"}
	_, err = primarybackup.ProposeView(ctx, master, primarybackup.Change{Group: "orders", Prev: 1, View: second})
	fmt.Println(err)
	fmt.Println(primarybackup.ReadView(ctx, master, "orders"))
	// Output:
	// epoch 1: a, backups b c, sync <nil>
	// primarybackup: change of view refused: d is not of the group of epoch 1
	// epoch 1: a, backups b c, sync <nil>
}
