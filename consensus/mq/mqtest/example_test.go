package mqtest_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/consensus/mq/mqtest"
)

// Config.Unsupported must name each of these checks whose feature the Broker lacks.
func ExampleChecks() {
	required := slices.DeleteFunc(mqtest.Checks(), func(name string) bool { return strings.Contains(name, ".") })
	for names := range slices.Chunk(required, 9) {
		fmt.Println(names)
	}
	// Output:
	// [Acknowledge AtMostOnce AtomicCommit BadInput Compaction Consume DeadLetter Declare Delay]
	// [Expiry Full Group IfNewest InOrder LateAck Log Partitions Priority]
	// [Producer Request Retention Routing Timeouts UniqueID Waiting Work]
}
