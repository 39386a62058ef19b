// Vectorclock tells concurrent events from events that knew of each other.
package main

import (
	"fmt"
	"log"

	"github.com/coterie-go/coterie/clock"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	var alice, bob clock.Vector
	alice.Tick("alice") // each node counts its own events
	bob.Tick("bob")
	fmt.Println(alice, bob, alice.Compare(bob))

	// A message carries the clock of its sender.
	message, err := alice.MarshalBinary()
	if err != nil {
		return err
	}
	var sent clock.Vector
	if err := sent.UnmarshalBinary(message); err != nil {
		return err
	}
	bob.Merge(sent)
	bob.Tick("bob")
	fmt.Println(alice, bob, alice.Compare(bob))
	return nil
}
