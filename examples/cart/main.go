// Command cart is a shop in three data centres that continues to sell during a partition. Carts are ORMaps of ORSets,
// in which an add wins over a concurrent remove. The stock is a BoundedCounter, so the three centres together cannot
// sell more than there is. Each pair of centres exchanges deltas. In the middle of the sale one centre is cut off, and
// continues to sell with the rights that it holds. At the end the three centres merge their states. The states must be
// equal, and nothing may be oversold. Otherwise the program exits with status 1.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
)

const about = "Sells from three data centres while one of them is cut off. Exits 1 if the copies differ at the end, or if stock is oversold."

const (
	stock     = 100
	customers = 400
)

// shop is one data centre.
type shop struct {
	id    coterie.NodeID
	carts crdt.ORMap[string, crdt.ORSet[string]]
	stock crdt.BoundedCounter
	sold  int
	inbox []delta // deltas of others that have arrived, in whatever order
}

type delta struct {
	carts crdt.ORMap[string, crdt.ORSet[string]]
	stock crdt.BoundedCounter
}

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "cart:", err)
		os.Exit(1)
	}
}

// update changes a customer's cart.
func (s *shop) update(customer string, f func(*crdt.ORSet[string]) crdt.ORSet[string]) delta {
	return delta{carts: s.carts.Update(customer, f)}
}
