// Command cart is a shop in three data centres that continues to sell during a partition. A cart is an ORMap of
// Records, and each field of a record merges by its own rule. The stock is a BoundedCounter, so the three centres together
// cannot sell more than there is. Each pair of centres exchanges deltas. In the middle of the sale one centre is cut off, and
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

type item struct {
	Quantity crdt.CausalCounter      `crdt:"quantity"`
	Gift     crdt.EWFlag             `crdt:"gift"`
	Note     crdt.MVRegister[string] `crdt:"note"`
}

type cart = crdt.ORMap[string, crdt.Record[item]]

// shop is one data centre. Each change returns a delta, which the caller sends to the other shops.
type shop struct {
	id    coterie.NodeID
	carts crdt.ORMap[string, cart]
	stock crdt.BoundedCounter
	sold  int
}

type delta struct {
	carts crdt.ORMap[string, cart]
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

// restock adds n items, and gives each of the other shops the rights to an equal share.
func (s *shop) restock(n uint64, others ...coterie.NodeID) (delta, error) {
	d := delta{stock: s.stock.Inc(s.id, n)}
	for _, to := range others {
		share, err := s.stock.Transfer(s.id, to, n/uint64(len(others)+1))
		if err != nil {
			return d, err
		}
		d.stock.Merge(share)
	}
	return d, nil
}

// sell takes one item from the stock and puts it into the cart. It asks no other shop.
// If this shop has no rights left, the error is crdt.ErrRights: let another shop lend some.
func (s *shop) sell(customer, name string) (delta, error) {
	sale, err := s.stock.Dec(s.id, 1)
	if err != nil {
		return delta{}, err
	}
	s.sold++
	d := s.edit(customer, name, func(i *item) { i.Quantity.Add(s.id, 1) })
	d.stock = sale
	return d, nil
}

// lend gives half of this shop's rights to another shop.
func (s *shop) lend(to coterie.NodeID) (delta, error) {
	share, err := s.stock.Transfer(s.id, to, (s.stock.Rights(s.id)+1)/2)
	return delta{stock: share}, err
}

// edit changes an item of a cart, and creates both if they are missing.
func (s *shop) edit(customer, name string, change func(*item)) delta {
	return delta{carts: s.carts.Update(customer, func(c *cart) cart { return c.Update(name, crdt.Edit(change)) })}
}

// remove takes an item out of a cart. Edits that this shop has not seen survive.
func (s *shop) remove(customer, name string) delta {
	return delta{carts: s.carts.Update(customer, func(c *cart) cart { return c.Remove(name) })}
}

// merge applies the delta of another shop. Deltas may arrive in any order, and more than once.
func (s *shop) merge(d delta) {
	s.carts.Merge(d.carts)
	s.stock.Merge(d.stock)
}
