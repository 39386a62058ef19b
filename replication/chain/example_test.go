package chain_test

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// register is the replicated state: the last command. A machine must be empty when its node starts.
type register struct{ value []byte }

func (r *register) Apply(e coterie.Entry) []byte       { r.value = e.Command; return r.value }
func (r *register) Query([]byte) ([]byte, error)       { return r.value, nil }
func (r *register) Restore(from io.Reader) (err error) { r.value, err = io.ReadAll(from); return err }
func (r *register) Snapshot() (func(io.Writer) error, error) {
	value := r.value // the function below runs beside Apply
	return func(w io.Writer) error { _, err := w.Write(value); return err }, nil
}

func Example() {
	network := transport.NewNetwork(transport.NetworkConfig{})
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	view := chain.View{Epoch: 1, Chain: []coterie.NodeID{"head", "middle", "tail"}}
	nodes := map[coterie.NodeID]*chain.Node{}
	for _, id := range view.Chain {
		n, err := chain.Start(chain.Config{
			ID: id, View: view, StateMachine: new(register), Transport: network.Join(id),
			Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		})
		if err != nil {
			fmt.Println(err)
			return
		}
		defer n.Close()
		nodes[id] = n
	}
	result, err := nodes["middle"].Propose(ctx, []byte("tea"))
	fmt.Println(string(result), err)
	for _, id := range view.Chain {
		result, err := nodes[id].Read(ctx, nil)
		fmt.Println(id, string(result), err)
	}
	// Output:
	// tea <nil>
	// head tea <nil>
	// middle tea <nil>
	// tail tea <nil>
}

// A Master decides which nodes are in the chain. It runs on a Replica, here a Raft group of one node in memory.
func ExampleMaster() {
	master, err := chain.NewMaster("a", "b", "c")
	if err != nil {
		fmt.Println(err)
		return
	}
	group, err := raft.Start(raft.Config{
		ID: "m", Voters: map[coterie.NodeID]string{"m": ""}, StateMachine: master,
		Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("m"),
		Journal:   new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer group.Close()
	ctx := context.Background()
	if _, err := group.WaitLeader(ctx); err != nil {
		fmt.Println(err)
		return
	}
	d, err := chain.Remove(ctx, group, "a")
	fmt.Println(d.View, err)
	_, err = chain.Remove(ctx, group, "z")
	fmt.Println(err)
	// Output:
	// 2:[b c] <nil>
	// chain: bad view: 2:[b c] has no "z"
}
