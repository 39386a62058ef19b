package enum_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/membership/phi"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/dgc"
	"github.com/coterie-go/coterie/replication/session"
	"github.com/coterie-go/coterie/replication/snapshot/recovery"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/percolator"
)

// The last constant of each type shows that no name before it is missing.
func TestValuesPrintTheirNamesAndStayNumbersInJSON(t *testing.T) {
	for value, want := range map[fmt.Stringer]string{
		kv.FieldCount: "count", kv.Greater: "greater", kv.Field(0): "kv.Field(0)", phi.Exponential: "exponential",
		quorum.Latency: "latency", abd.Safe: "safe", cache.Around: "around", consistency.CounterAddGet: "add and get",
		consistency.SetElements: "elements", consistency.MutexFence: "fence", dgc.Generational: "generational",
		recovery.Independent: "independent", transport.PeerDuplicated: "duplicated", rpc.TooLarge: "too large",
		rpc.FirstAppCode: "rpc.Code(64)", locking.Detect: "detect", mvcc.Snapshot: "snapshot", percolator.Serializable: "serializable",
		session.Guarantee(0): "none", session.All: "read your writes+monotonic reads+monotonic writes+writes follow reads",
	} {
		require.Equal(t, want, value.String())
		number, err := json.Marshal(value)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprintf("%d", value), string(number))
	}
}
