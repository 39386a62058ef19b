// Hashring places keys on servers by consistent hashing, and shows how few keys move when a server joins.
package main

import (
	"fmt"
	"log"

	"github.com/coterie-go/coterie/hashring"
)

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	// All processes with the same servers get the same results. NewRing gives the classic ring with virtual nodes.
	servers, err := hashring.New(hashring.Config[string]{}, "paris", "lima", "tokyo")
	if err != nil {
		return err
	}
	fmt.Println("owner:   ", servers.Locate("user:1001"))
	fmt.Println("replicas:", servers.LocateN("user:1001", 2)) // the second server takes over if the first one leaves

	before := servers.Clone()
	if err := servers.Add("cairo"); err != nil {
		return err
	}
	plan := hashring.DiffN(before, servers, 2) // for two copies of each key; plan.Moves says which data to copy
	fmt.Printf("cairo joins, and takes over a copy of %.0f%% of the keys\n", 100*plan.Share())
	return nil
}
