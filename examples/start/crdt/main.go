// Crdt changes one shopping list on two devices without a link, and then merges the copies.
// Package crdt/gossip does the sending for you.
package main

import (
	"fmt"
	"log"

	"github.com/coterie-go/coterie/crdt"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	var phone, laptop crdt.ORSet[string]
	if err := send(phone.Add("phone", "milk"), &laptop); err != nil { // each change returns a small delta
		return err
	}

	// Both devices are offline.
	phone.Remove("milk")
	laptop.Add("laptop", "bread")
	fmt.Println("apart: ", phone, laptop)

	// A whole state merges like a delta: in any order, any number of times.
	if err := send(phone, &laptop); err != nil {
		return err
	}
	if err := send(laptop, &phone); err != nil {
		return err
	}
	fmt.Println("merged:", phone, laptop)
	return nil
}

// send stands for your network.
func send(state crdt.ORSet[string], to *crdt.ORSet[string]) error {
	message, err := state.MarshalBinary()
	if err != nil {
		return err
	}
	var received crdt.ORSet[string]
	if err := received.UnmarshalBinary(message); err != nil {
		return err
	}
	to.Merge(received)
	return nil
}
