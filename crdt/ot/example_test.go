package ot_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/crdt/ot"
)

// A browser and a Go client type at the same time.
func Example() {
	var server ot.Server
	client := ot.NewClient(server.Doc())
	client.Edit(ot.Insert(0, "hello"))

	var fromBrowser ot.Edit
	if err := json.Unmarshal([]byte(`{"id":"Zk3q81Lw","rev":0,"op":[" world"]}`), &fromBrowser); err != nil {
		log.Fatal(err)
	}
	fmt.Println(server.Submit(fromBrowser))

	if edit, ok := client.Outgoing(); ok {
		fmt.Println(server.Submit(edit))
	}
	edits, _ := server.Wait(context.Background(), client.Rev())
	change, err := client.Receive(edits...)
	fmt.Println(client.Text(), err)
	json.NewEncoder(os.Stdout).Encode(change) // for the editor
	// Output:
	// 1 <nil>
	// 2 <nil>
	// hello world <nil>
	// [5," world"]
}

func ExampleOp_Transform() {
	a, b := ot.Insert(0, "👋 "), ot.Replace(6, 5, "Go")
	fmt.Println(a.Compose(b.Transform(a, ot.Right)).Apply("hello world"))
	fmt.Println(b.Compose(a.Transform(b, ot.Left)).Apply("hello world"))
	// Output:
	// 👋 hello Go <nil>
	// 👋 hello Go <nil>
}

// A client has typed offline. The server answers with ErrBehind, so the client loads the whole text.
func ExampleClient_Reload() {
	client := ot.NewClient(ot.Doc{Rev: 1, Text: "milk, tea"})
	client.Edit(ot.Insert(6, "g"))
	client.Outgoing() // this edit never arrives
	client.Edit(ot.Insert(7, "reen "))

	draft, err := client.Reload(ot.Doc{Rev: 90_000, Text: "bread, milk, tea"})
	if client.Edit(draft.Missing) != nil || err != nil {
		fmt.Println("please compare with your version:", draft.Text)
	}
	fmt.Println(client.Text())
	// Output:
	// please compare with your version: milk, green tea
	// bread, milk, green tea
}

// Raft orders and stores the edits. This cluster has one node.
func ExamplePropose() {
	dir, _ := os.MkdirTemp("", "ot")
	defer os.RemoveAll(dir)
	node, err := raft.Start(raft.Config{ID: "a", Voters: map[coterie.NodeID]string{"a": "127.0.0.1:0"}, Dir: dir, StateMachine: new(ot.Server)})
	if err != nil {
		log.Fatal(err)
	}
	defer node.Close()
	ctx := context.Background()
	node.WaitLeader(ctx)

	edit := ot.Edit{ID: "Zk3q81Lw", Op: ot.Insert(0, "hello")}
	fmt.Println(ot.Propose(ctx, node, edit))
	fmt.Println(ot.Propose(ctx, node, edit)) // a retry applies once
	fmt.Println(ot.Load(ctx, node))
	// Output:
	// 1 <nil>
	// 1 <nil>
	// {1 hello} <nil>
}
