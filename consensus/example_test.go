package consensus_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/rpc"
)

// journalOfBytes is a state machine that keeps the bytes of all commands.
type journalOfBytes struct{ all []byte }

func (j *journalOfBytes) Apply(e coterie.Entry) []byte {
	j.all = append(j.all, e.Command...)
	return fmt.Appendf(nil, "%d bytes", len(j.all))
}

func (j *journalOfBytes) Query([]byte) ([]byte, error) { return j.all, nil }

func (j *journalOfBytes) Snapshot() (func(io.Writer) error, error) {
	frozen := slices.Clip(j.all)
	return func(w io.Writer) error { _, err := w.Write(frozen); return err }, nil
}

func (j *journalOfBytes) Restore(r io.Reader) (err error) {
	j.all, err = io.ReadAll(r)
	return err
}

// startReplica makes a replica of a Raft core, here of a cluster of one node. Use raft.Start, which does this and opens
// the journal and the transport, unless you bring your own.
func startReplica(dir string) (*consensus.Driver[*raft.Core], error) {
	core, err := raft.NewCore(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, Seed: 1, ElectionTimeout: 50 * time.Millisecond,
	})
	if err != nil {
		return nil, err
	}
	snapshots, err := wal.OpenSnapshots(dir)
	if err != nil {
		return nil, err
	}
	return consensus.Start(core, consensus.Config{
		Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a"),
		Journal:   new(host.MemoryJournal), Snapshots: snapshots, StateMachine: new(journalOfBytes),
	})
}

func Example() {
	dir, _ := os.MkdirTemp("", "example")
	defer os.RemoveAll(dir)
	replica, err := startReplica(dir)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer replica.Close()
	ctx := context.Background()
	proposer := consensus.NewProposer(replica) // it waits for a leader, retries, and applies each command once
	for _, word := range []string{"exactly", " once"} {
		result, err := proposer.Propose(ctx, []byte(word))
		fmt.Println(string(result), err)
	}
	all, err := replica.Read(ctx, nil)
	fmt.Printf("%s %v\n", all, err)
	// Output:
	// 7 bytes <nil>
	// 12 bytes <nil>
	// exactly once <nil>
}

// A Proposer waits for a leader, retries, and applies each command exactly once.
func ExampleProposer() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer os.RemoveAll(dir)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	node, err := raft.Start(raft.Config{
		ID: "a", Voters: map[coterie.NodeID]string{"a": "127.0.0.1:0"}, Dir: dir, StateMachine: new(journalOfBytes),
	})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer node.Close()
	proposer := consensus.NewProposer(node)
	result, err := proposer.Propose(ctx, []byte("hello"))
	fmt.Println(string(result), err)
	value, err := node.Read(ctx, nil)
	fmt.Println(string(value), err)
	// Output:
	// 5 bytes <nil>
	// hello <nil>
}

// Each replica runs an RPC server for clients. Dial returns a client for the whole cluster, which finds the leader and applies
// each command exactly once.
func ExampleDial() {
	network := transport.NewNetwork(transport.NetworkConfig{}) // three machines have a Dir, and addresses in Voters
	voters := map[coterie.NodeID]string{"a": "", "b": "", "c": ""}
	addrs := map[coterie.NodeID]string{}
	for id := range voters {
		node, err := raft.Start(raft.Config{
			ID: id, Voters: voters, StateMachine: new(journalOfBytes), ElectionTimeout: 50 * time.Millisecond,
			Transport: network.Join(id), Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
		})
		if err != nil {
			fmt.Println(err)
			return
		}
		defer node.Close()
		server, err := rpc.NewServer(rpc.ServerConfig{ID: id})
		if err != nil {
			fmt.Println(err)
			return
		}
		defer server.Close()
		consensus.Serve(server, node)
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			fmt.Println(err)
			return
		}
		go func() { _ = server.Serve(listener) }()
		addrs[id] = listener.Addr().String()
	}

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	cluster, err := consensus.Dial(ctx, consensus.ClientConfig{Addrs: addrs})
	if err != nil {
		fmt.Println(err)
		return
	}
	defer cluster.Close()
	result, err := cluster.Propose(ctx, []byte("from afar"))
	fmt.Println(string(result), err)
	all, err := cluster.Read(ctx, nil)
	fmt.Println(string(all), err)
	// Output:
	// 9 bytes <nil>
	// from afar <nil>
}
