package main

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/coterie-go/coterie"
)

const (
	stock     = 100
	customers = 400

	// Eve's poster has the edits of both sides. Her shirt has only the edit that its remover had not seen.
	merged = `{"poster":{"gift":true,"note":["for Ada"],"quantity":1},"shirt":{"gift":false,"note":[],"quantity":1}}`
)

// world is the three shops and the network between them.
type world struct {
	shops []*shop
	inbox map[*shop][]delta // deltas that have arrived
	lost  []pending         // deltas that a cut link holds back
	cut   coterie.NodeID
	rng   *rand.Rand
}

type pending struct {
	to *shop
	d  delta
}

func run() error {
	w := &world{inbox: map[*shop][]delta{}, rng: rand.New(rand.NewPCG(1, 2))}
	for _, id := range []coterie.NodeID{"ams", "nyc", "sin"} {
		w.shops = append(w.shops, &shop{id: id})
	}
	ams, nyc, sin := w.shops[0], w.shops[1], w.shops[2]
	d, err := ams.restock(stock, nyc.id, sin.id)
	if err != nil {
		return err
	}
	w.send(ams, d)
	w.send(ams, ams.edit("eve", "poster", func(i *item) { i.Quantity.Add(ams.id, 1) }))
	w.send(ams, ams.edit("eve", "shirt", func(i *item) {
		i.Quantity.Add(ams.id, 3)
		i.Note.Set(ams.id, "size M")
	}))
	w.sync()
	fmt.Printf("%d tickets: rights ams %d, nyc %d, sin %d\n", ams.stock.Value(), ams.stock.Rights("ams"),
		nyc.stock.Rights("nyc"), sin.stock.Rights("sin"))

	w.sell(45)
	w.sync()
	fmt.Printf("%d sold so far; now sin is cut off\n", w.sold())
	w.cut = "sin"
	// The two sides change different fields of the poster. One side removes the shirt, and the other side changes it.
	w.send(ams, ams.edit("eve", "poster", func(i *item) { i.Gift.Enable(ams.id) }))
	w.send(sin, sin.edit("eve", "poster", func(i *item) { i.Note.Set(sin.id, "for Ada") }))
	w.send(ams, ams.remove("eve", "shirt"))
	w.send(sin, sin.edit("eve", "shirt", func(i *item) { i.Quantity.Add(sin.id, 1) }))
	w.sell(customers)
	w.sync()
	fmt.Printf("cut off: ams sees %d left, sin %d; its own rights are %d\n", ams.stock.Value(), sin.stock.Value(),
		sin.stock.Rights("sin"))

	w.cut = ""
	w.sync()
	return w.check()
}

// sell lets customers buy at shops chosen at random.
func (w *world) sell(n int) {
	for i := range n {
		s := w.shops[w.rng.IntN(len(w.shops))]
		d, err := s.sell(fmt.Sprintf("customer %d", i), "ticket")
		if err != nil {
			// Ask a reachable shop for some of its rights. The customer tries again later.
			w.borrow(s)
			continue
		}
		w.send(s, d)
		if w.rng.IntN(3) == 0 {
			w.sync()
		}
	}
}

func (w *world) borrow(s *shop) {
	for _, from := range w.shops {
		if from == s || from.id == w.cut || s.id == w.cut {
			continue
		}
		if d, err := from.lend(s.id); err == nil {
			w.send(from, d)
		}
	}
	w.sync()
}

// send sends a delta to the other shops, to some of them twice.
func (w *world) send(from *shop, d delta) {
	for _, s := range w.shops {
		if s == from {
			continue
		}
		for range 1 + w.rng.IntN(2) {
			if from.id == w.cut || s.id == w.cut {
				w.lost = append(w.lost, pending{s, d})
			} else {
				w.inbox[s] = append(w.inbox[s], d)
			}
		}
	}
}

// sync merges the deltas that have arrived, in random order. After a partition it also delivers the held deltas.
func (w *world) sync() {
	if w.cut == "" {
		for _, p := range w.lost {
			w.inbox[p.to] = append(w.inbox[p.to], p.d)
		}
		w.lost = nil
	}
	for _, s := range w.shops {
		inbox := w.inbox[s]
		w.rng.Shuffle(len(inbox), func(i, j int) { inbox[i], inbox[j] = inbox[j], inbox[i] })
		for _, d := range inbox {
			s.merge(d)
		}
	}
	clear(w.inbox)
}

func (w *world) sold() (n int) {
	for _, s := range w.shops {
		n += s.sold
	}
	return n
}

// check verifies that all shops are equal, and that the number of sold items is right.
func (w *world) check() error {
	first := w.shops[0]
	for _, s := range w.shops {
		eve, _ := s.carts.Get("eve")
		fmt.Printf("eve's cart at %s: %v\n", s.id, eve)
		for _, pair := range [][2]interface{ MarshalBinary() ([]byte, error) }{{s.carts, first.carts}, {s.stock, first.stock}} {
			a, err := pair[0].MarshalBinary()
			if err != nil {
				return err
			}
			b, err := pair[1].MarshalBinary()
			if err != nil {
				return err
			}
			if !slices.Equal(a, b) {
				return fmt.Errorf("%s and %s differ", s.id, first.id)
			}
		}
	}
	eve, _ := first.carts.Get("eve")
	fmt.Printf("merged: %d sold of %d, %d left, %d carts\n", w.sold(), stock, first.stock.Value(), first.carts.Len())
	switch {
	case w.sold() > stock:
		return fmt.Errorf("oversold: %d of %d", w.sold(), stock)
	case uint64(stock-w.sold()) != first.stock.Value():
		return fmt.Errorf("%d sold, but %d left", w.sold(), first.stock.Value())
	case eve.String() != merged:
		return fmt.Errorf("eve's cart is %v, not %s", eve, merged)
	}
	return nil
}
