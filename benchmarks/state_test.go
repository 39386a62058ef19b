package benchmarks

import (
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/testkit/workload/sessionload"
	"github.com/coterie-go/coterie/internal/testkit/workload/snapshotload"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/replication/session"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

var stateMembers = []coterie.NodeID{"a", "b", "c"}

func stateJoin(b *testing.B, network *transport.Network, id coterie.NodeID) coterie.Transport {
	link := network.Join(id)
	b.Cleanup(func() { link.Close() })
	return link
}

// BenchmarkSnapshotWrap sends a message of 100 bytes around three hosts in memory, with no cut in progress.
func BenchmarkSnapshotWrap(b *testing.B) {
	for _, impl := range []string{"coterie", "unwrapped"} {
		b.Run("net=memory/impl="+impl, func(b *testing.B) { snapshotload.Relay(b, impl == "coterie") })
	}
}

// BenchmarkSessionRead reads at a replica that has the session's last write.
func BenchmarkSessionRead(b *testing.B) {
	ctx := b.Context()
	rows := func(name string, store session.Store, alone func() error) {
		for i, read := range []func() error{sessionload.SessionReader(b, store, backupValue()), alone} {
			b.Run("store="+name+"/impl="+[]string{"coterie", "store-alone"}[i], func(b *testing.B) {
				for b.Loop() {
					if err := read(); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
	store := sessionload.SessionPrimary(b)
	rows("primarybackup", store, func() error { _, _, err := store.Node.ReadLocal(ctx, []byte("key")); return err })

	network := transport.NewNetwork(transport.NetworkConfig{})
	var node *leaderless.Node
	for _, id := range stateMembers {
		ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 64}, stateMembers...)
		backupCheck(b, err)
		node, err = leaderless.Start(leaderless.Config{ID: id, Ring: ring, Transport: stateJoin(b, network, id), Journal: new(host.MemoryJournal)})
		backupCheck(b, err)
		defer node.Close()
	}
	rows("leaderless", node, func() error { _, err := node.Get(ctx, "key"); return err })
}
