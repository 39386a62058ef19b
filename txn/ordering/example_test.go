package ordering_test

import (
	"fmt"

	"github.com/coterie-go/coterie/txn/ordering"
)

// Thomas' write rule: the late write of the older transaction is skipped, and both transactions commit.
func Example() {
	var store ordering.Store
	older, younger := store.Begin(), store.Begin()
	fmt.Println(younger.Put("colour", []byte("blue")), younger.Commit())
	fmt.Println(older.Put("colour", []byte("red")), older.Commit())
	colour, _, _ := store.Begin().Get("colour")
	fmt.Println(string(colour))
	// Output:
	// <nil> <nil>
	// <nil> <nil>
	// blue
}
