package crdt_test

import (
	"fmt"

	"github.com/coterie-go/coterie/crdt"
)

// Each CRDT prints its value.
func Example_print() {
	var (
		visits crdt.GCounter
		stock  crdt.PNCounter
		open   crdt.EWFlag
		tags   crdt.ORSet[string]
		steps  crdt.List[string]
		likes  crdt.ORMap[string, crdt.CausalCounter]
	)
	visits.Inc("a", 3)
	visits.Inc("b", 4)
	stock.Dec("a", 2)
	open.Enable("a")
	tags.Add("a", "red")
	tags.Add("b", "blue")
	steps.Insert("a", 0, "mix")
	likes.Update("post", func(c *crdt.CausalCounter) crdt.CausalCounter { return c.Add("a", 5) })
	fmt.Println(visits, stock, open, tags, steps, likes)
	// Output: 7 -2 true ["blue","red"] ["mix"] {"post":5}
}
