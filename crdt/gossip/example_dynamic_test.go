package gossip_test

import (
	"context"
	"encoding"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/transport"
)

// A pod without a disk hands its count to its successor. Error checks are omitted.
func ExampleNode_Drain() {
	ctx := context.Background()
	network := transport.NewNetwork(transport.NetworkConfig{})
	var oldHits, hits crdt.GCounter
	old, _ := gossip.Start(gossip.Config{ID: "pod-1", Group: "shop", Dynamic: true, State: gossip.State(&oldHits), Transport: network.Join("pod-1")})
	_ = old.Update(ctx, func() (encoding.BinaryMarshaler, error) { return oldHits.Inc(old.Writer(), 50), nil })

	node, _ := gossip.Start(gossip.Config{ID: "pod-2", Group: "shop", Dynamic: true, State: gossip.State(&hits), Transport: network.Join("pod-2")})
	defer node.Close()
	_ = old.SetPeers("pod-1", "pod-2") // membership.Follow makes these calls for you
	_ = node.SetPeers("pod-1", "pod-2")
	fmt.Println(node.CatchUp(ctx), old.Drain(ctx), old.Close())
	_ = node.View(ctx, func() { fmt.Println(hits.Value()) })
	// Output:
	// <nil> <nil> <nil>
	// 50
}

// Each month has its own counter on its own channel, so a counter holds only the writers of one month. In a group, close a
// month only after late changes have had time to arrive, and store its total. Error checks are omitted.
func Example_periods() {
	ctx := context.Background()
	mux := transport.NewMux(transport.NewNetwork(transport.NetworkConfig{}).Join("pod-1"))
	defer mux.Close()
	var total uint64
	for _, month := range []uint64{202701, 202702} {
		var hits crdt.GCounter
		channel := mux.Channel(month)
		node, _ := gossip.Start(gossip.Config{ID: "pod-1", Group: "shop", Dynamic: true, State: gossip.State(&hits), Transport: channel})
		_ = node.Update(ctx, func() (encoding.BinaryMarshaler, error) { return hits.Inc(node.Writer(), 10), nil })
		_ = node.Close()
		_ = channel.Close()
		total += hits.Value()
		fmt.Println(month, "total", total, "writers", hits.Context().Len())
	}
	// Output:
	// 202701 total 10 writers 1
	// 202702 total 20 writers 1
}

// Sessions expire from an ORMap, in which a removed key leaves no tombstone. Each pod sweeps, for example once a minute.
// A concurrent renewal at another pod survives the sweep. Error checks are omitted.
func Example_sessions() {
	type expiry = crdt.MVRegister[int64] // in Unix seconds; concurrent renewals leave several values, and the latest applies
	var sessions crdt.ORMap[string, expiry]
	ctx := context.Background()
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("pod-1")
	node, _ := gossip.Start(gossip.Config{ID: "pod-1", Group: "shop", Dynamic: true, State: gossip.State(&sessions), Transport: link})
	defer node.Close()

	renew := func(user string, until time.Time) error {
		return node.Update(ctx, func() (encoding.BinaryMarshaler, error) {
			return sessions.Update(user, func(e *expiry) expiry { return e.Set(node.Writer(), until.Unix()) }), nil
		})
	}
	valid := func(e expiry, now time.Time) bool { // readers check this too, because the sweep comes later
		return slices.ContainsFunc(e.Values(), func(until int64) bool { return until > now.Unix() })
	}
	sweep := func(now time.Time) error {
		return node.Update(ctx, func() (encoding.BinaryMarshaler, error) {
			var delta crdt.ORMap[string, expiry]
			before := sessions.Len()
			for user, e := range sessions.All() {
				if !valid(e, now) {
					delta.Merge(sessions.Remove(user))
				}
			}
			if sessions.Len() == before {
				return nil, nil // no change, so nothing is sent
			}
			return delta, nil
		})
	}

	now := time.Now()
	_ = renew("ann", now.Add(time.Minute))
	_ = renew("bob", now.Add(time.Hour))
	_ = sweep(now.Add(10 * time.Minute))
	_ = node.View(ctx, func() { fmt.Println(sessions.Contains("ann"), sessions.Contains("bob")) })
	// Output: false true
}
