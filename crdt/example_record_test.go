package crdt_test

import (
	"context"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func ExampleRecord() {
	type Item struct {
		Quantity crdt.CausalCounter      `crdt:"quantity"`
		Ticked   crdt.EWFlag             `crdt:"ticked"`
		Note     crdt.MVRegister[string] `crdt:"note"`
	}
	var phone, laptop crdt.ORMap[string, crdt.Record[Item]]
	delta := phone.Update("milk", crdt.Edit(func(item *Item) {
		item.Quantity.Add("phone", 2)
		item.Note.Set("phone", "oat, if they have it")
	}))
	laptop.Update("milk", crdt.Edit(func(item *Item) { item.Quantity.Add("laptop", 1) }))
	laptop.Merge(delta)

	milk, _ := laptop.Get("milk")
	item := milk.Value()
	fmt.Println(item.Quantity.Value(), item.Ticked.Enabled(), item.Note.Values())
	// Output: 3 false [oat, if they have it]
}

// Nested records and maps make a document. The outermost Edit returns the delta of all levels.
func ExampleRecord_document() {
	type Task struct {
		Done crdt.EWFlag `crdt:"done"`
	}
	type Board struct {
		Title crdt.MVRegister[string]               `crdt:"title"`
		Tasks crdt.ORMap[string, crdt.Record[Task]] `crdt:"tasks"`
	}
	var a, b crdt.Record[Board]
	b.Merge(a.Edit(func(board *Board) {
		board.Title.Set("a", "Move")
		board.Tasks.Update("pack", crdt.Edit(func(task *Task) { task.Done.Enable("a") }))
	}))
	fmt.Println(b)
	// Output: {"tasks":{"pack":{"done":true}},"title":["Move"]}
}

// A text cannot be a field. Keep it beside its record, under the same key, and send the key with its deltas. Keep the text
// when the record is removed, because a concurrent edit may bring the record back.
func ExampleRecord_text() {
	type Page struct {
		Tags crdt.ORSet[string] `crdt:"tags"`
	}
	var pages, otherPages crdt.ORMap[string, crdt.Record[Page]]
	bodies, otherBodies := map[string]*text.Text{"soup": {}}, map[string]*text.Text{"soup": {}}

	otherPages.Merge(pages.Update("soup", crdt.Edit(func(page *Page) { page.Tags.Add("a", "recipe") })))
	typed, err := bodies["soup"].Insert("a", 0, "Chop the leeks.")
	if err == nil {
		err = otherBodies["soup"].Merge(typed)
	}
	for key, page := range otherPages.All() {
		fmt.Println(key, page, otherBodies[key], err)
	}
	// Output: soup {"tags":["recipe"]} Chop the leeks. <nil>
}

// The operation-based form: each delta is an operation, and a broadcast delivers the operations in causal order.
func Example_operationBased() {
	check := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	network := transport.NewNetwork(transport.NetworkConfig{})
	start := func(id coterie.NodeID, handle func(event any)) *broadcast.Node {
		node, err := broadcast.Start(broadcast.Config{
			ID: id, Peers: []coterie.NodeID{"a", "b"}, Order: broadcast.Causal,
			Transport: network.Join(id), Journal: new(host.MemoryJournal), Handle: handle,
		})
		check(err)
		return node
	}
	var mine, theirs crdt.ORSet[string]
	seen := make(chan string, 3)
	a, b := start("a", nil), start("b", func(event any) {
		if d, ok := event.(broadcast.Delivered); ok {
			var operation crdt.ORSet[string]
			check(operation.UnmarshalBinary(d.Payload))
			theirs.Merge(operation)
			seen <- theirs.String()
		}
	})
	defer a.Close()
	defer b.Close()

	for _, operation := range []crdt.ORSet[string]{mine.Add("a", "milk"), mine.Add("a", "tea"), mine.Remove("milk")} {
		payload, err := operation.MarshalBinary()
		check(err)
		_, err = a.Broadcast(context.Background(), payload)
		check(err)
	}
	fmt.Println(<-seen, <-seen, <-seen)
	// Output: ["milk"] ["milk","tea"] ["tea"]
}
