package dht

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// inBucket returns n names that belong into one bucket of node a.
func inBucket(bucket, n int) (ids []coterie.NodeID) {
	for i := 0; len(ids) < n; i++ {
		if id := coterie.NodeID(fmt.Sprint(i)); shared(Hash(id), Hash("a")) == bucket {
			ids = append(ids, id)
		}
	}
	return ids
}

func nodeA(size int, contacts ...coterie.NodeID) *Kademlia {
	return must(NewKademlia(Config{ID: "a", Size: size, Bootstrap: append([]coterie.NodeID{"a"}, contacts...)}))
}

func (k *Kademlia) answerTo(t *testing.T, r *request) {
	t.Helper()
	require.NoError(t, k.Step(epoch, r.to.id, (&message{kind: response, number: r.message.number}).encode(k.terms)))
}

func TestClosestEqualsASortOfAllContacts(t *testing.T) {
	k := nodeA(5, slices.Concat(inBucket(0, 5), inBucket(1, 2), inBucket(2, 3), inBucket(4, 1), inBucket(7, 3))...)
	rapid.Check(t, func(t *rapid.T) {
		key, all := Hash("a")^Key(rapid.Uint16().Draw(t, "distance"))<<48, slices.Concat(k.buckets[:]...)
		slices.SortFunc(all, func(a, b contact) int { return kademlia.order(key, a.place, b.place) })
		require.Equal(t, names(all[:5]), k.Closest(key))
	})
}

func TestKademliaLookupEndsWhenTheClosestHaveAnswered(t *testing.T) {
	closest := inBucket(0, 5)
	k := nodeA(5, slices.Concat(closest, inBucket(1, 5))...)
	must(k.Lookup(epoch, Hash(closest[0])))
	for left := 5; left > 0; left-- {
		require.Empty(t, k.Ready().Events)
		require.Len(t, k.requests, min(left, alpha))
		k.answerTo(t, k.requests[0])
	}
	require.ElementsMatch(t, closest, k.Ready().Events[0].(Found).Nodes)
	require.Empty(t, k.requests)
}

// See libp2p/specs#108.
func TestFullBucketPingsItsOldestContactBeforeItEvicts(t *testing.T) {
	ids := inBucket(0, 3)
	k := nodeA(2, ids[:2]...)
	k.checkAt = epoch.Add(time.Hour)
	arrive := func(oldest, newest coterie.NodeID) {
		require.NoError(t, k.Step(epoch, ids[2], (&message{kind: find}).encode(k.terms)))
		require.Equal(t, []coterie.NodeID{oldest, newest}, names(k.buckets[0]))
		require.Equal(t, oldest, k.requests[0].to.id)
	}
	arrive(ids[0], ids[1])
	k.answerTo(t, k.requests[0])
	arrive(ids[1], ids[0])
	for len(k.requests) > 0 {
		k.Tick(k.Ready().Wake)
	}
	require.Equal(t, []coterie.NodeID{ids[0], ids[2]}, names(k.buckets[0]))
}

// vacp2p/nim-libp2p#2006. The node's own place, 64, stands for the buckets beyond the closest contact.
func TestKademliaRefreshesEveryBucket(t *testing.T) {
	k := nodeA(20, slices.Concat(inBucket(1, 1), inBucket(5, 1))...)
	for round := range time.Duration(2) {
		var buckets []int
		for k.Tick(epoch.Add(round * k.cfg.Refresh)); len(k.requests) > 0; k.answerTo(t, k.requests[0]) {
			if m := k.requests[0].message; m.kind == find {
				buckets = append(buckets, shared(m.key, k.self.place))
			}
		}
		slices.Sort(buckets)
		require.Equal(t, []int{0, 1, 2, 3, 4, 5, 64}, slices.Compact(buckets))
	}
}

// See libp2p/go-libp2p-kad-dht#387.
func TestEmptyTableTriesItsBootstrapNodesAgain(t *testing.T) {
	each(t, 1, func(t *testing.T, p protocol, seed uint64) {
		p.cfg.Refresh = time.Hour
		w := newNetwork(t, p, sim.Config{Seed: seed}, 2, 1).grow()
		w.Crash(w.ids[0])
		w.run(10 * time.Second)
		w.requireRight()
		w.Restart(w.ids[0])
		w.run(10 * time.Second)
		w.requireRight()
	})
}
