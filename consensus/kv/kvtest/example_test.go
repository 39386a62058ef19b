package kvtest_test

import (
	"fmt"
	"slices"

	"github.com/coterie-go/coterie/consensus/kv/kvtest"
)

// Config.Unsupported must name each of these checks whose feature the store lacks.
func ExampleChecks() {
	for names := range slices.Chunk(kvtest.Checks(), 7) {
		fmt.Println(names)
	}
	// Output:
	// [AtMostOnce Await Compare ExactlyOnce Full History LargeTxn]
	// [LeaseExpiry LeaseFailover LeaseRenewal LeaseRevoke Linearizable Pages Range]
	// [Refused RepeatedKey Restore Rollback Sequential Serializable ShortLease]
	// [Txn Validate Watch WatchAfter WatchCompacted WatchFailover WatchIdle]
	// [WatchReplaced]
}
