package benchmarks

import (
	"fmt"
	"slices"
	"testing"
	"time"

	kbucket "github.com/libp2p/go-libp2p-kbucket"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/dht"
)

type noLatency struct{}

func (noLatency) RecordLatency(peer.ID, time.Duration) {}
func (noLatency) LatencyEWMA(peer.ID) time.Duration    { return 0 }
func (noLatency) RemovePeer(peer.ID)                   {}

// contactTables offers the same nodes to both tables, until libp2p's table has taken 216.
func contactTables(tb testing.TB) (*dht.Kademlia, *kbucket.RoutingTable) {
	tb.Helper()
	theirs, err := kbucket.NewRoutingTable(20, kbucket.ConvertPeerID("self"), time.Hour, noLatency{}, time.Hour, nil)
	if err != nil {
		tb.Fatal(err)
	}
	var offered []coterie.NodeID
	for theirs.Size() < 216 {
		name := fmt.Sprint("node-", len(offered))
		offered = append(offered, coterie.NodeID(name))
		_, _ = theirs.TryAddPeer(peer.ID(name), true, false) // a full bucket rejects
	}
	ours, err := dht.NewKademlia(dht.Config{ID: "self", Bootstrap: offered})
	if err != nil {
		tb.Fatal(err)
	}
	return ours, theirs
}

func TestClosestContactsEqualThoseOfLibp2p(t *testing.T) {
	ours, theirs := contactTables(t)
	for i := range 20_000 {
		key := fmt.Sprint("key-", i)
		got, want := ours.Closest(dht.Hash(key)), theirs.NearestPeers(kbucket.ConvertKey(key), 20)
		if len(got) != 20 || !slices.EqualFunc(got, want, func(a coterie.NodeID, b peer.ID) bool { return string(a) == string(b) }) {
			t.Fatalf("%s: %v, but libp2p has %#v", key, got, want)
		}
	}
}

// BenchmarkClosest finds the 20 closest contacts. Places have 64 bits in coterie, and 256 in libp2p.
func BenchmarkClosest(b *testing.B) {
	ours, theirs := contactTables(b)
	var places [1024]dht.Key
	var ids [len(places)]kbucket.ID
	for i := range places {
		places[i], ids[i] = dht.Hash(fmt.Sprint(i)), kbucket.ConvertKey(fmt.Sprint(i))
	}
	b.Run("contacts=216/impl=coterie", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			ours.Closest(places[i%len(places)])
		}
	})
	b.Run("contacts=216/impl=kbucket", func(b *testing.B) {
		b.ReportAllocs()
		for i := 0; b.Loop(); i++ {
			theirs.NearestPeers(ids[i%len(ids)], 20)
		}
	})
}
