package valid_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus/election/ring"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/lock/suzuki"
	"github.com/coterie-go/coterie/membership/heartbeat"
	"github.com/coterie-go/coterie/membership/phi"
	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/replication/cache"
	"github.com/coterie-go/coterie/replication/merkle"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/percolator"
	"github.com/coterie-go/coterie/txn/twophase"
)

func TestConstructorsNameEveryWrongField(t *testing.T) {
	names := func(fields ...string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			for _, field := range fields {
				require.ErrorContains(t, err, "Config."+field)
			}
		}
	}
	names("Clock", "Worker")(clock.NewIDs(clock.IDsConfig{Worker: -1}))
	names("Name", "Partitions", "Replicas")(hashring.NewTable(hashring.Config[float64]{Partitions: 3, Replicas: -1}))
	names("Window", "First")(phi.New(phi.Config{Window: -1, First: -1}))
	names("CheckpointBytes", "History")(mvcc.Open(mvcc.Config{CheckpointBytes: -1, History: -1}))
	names("ID", "Peers", "Resend", "Transport", "Journal")(ring.Start(ring.Config{Resend: -1}))
	names("ID", "Lost", "Transport", "Journal")(suzuki.Start(suzuki.Config{Lost: 1}))
	names("ID", "Members", "Transport")(heartbeat.Start(heartbeat.Config{}))
	names("ID", "System", "Hedge", "Transport", "Journal")(abd.Start(abd.Config{Hedge: -1}))
	names("ID", "Transport", "Journal")(broadcast.Start(broadcast.Config{}))
	names("Tree", "Transport")(merkle.Start(merkle.SyncConfig{}))
	names("ID", "MaxOpen", "Transport", "Journal")(twophase.Start(twophase.Config{MaxOpen: -1}))
}

func TestEachErrNotFoundWrapsTheSharedOne(t *testing.T) {
	for text, err := range map[string]error{
		"kv: no such key": kv.ErrNotFound, "mq: not found": mq.ErrNotFound, "registry: no such instance": registry.ErrNotFound,
		"cache: not found": cache.ErrNotFound, "percolator: no such key": percolator.ErrNotFound,
	} {
		require.ErrorIs(t, err, coterie.ErrNotFound)
		require.EqualError(t, err, text, "the text travels between releases")
	}
}
