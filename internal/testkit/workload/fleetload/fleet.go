// Package fleetload holds the shared benchmark work of replication/cache/fleet.
package fleetload

import (
	"context"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/kvload"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/transport/tcp"
)

// The load of [ReadFleet].
const (
	FleetCallers = 64
	FleetKeys    = 256
)

// FleetValue is the value of each key of a fleet.
var FleetValue = strings.Repeat("x", 64)

// ReadFleet reads each key twice, and then measures b.N reads. Keys are numbered from 0.
func ReadFleet(b *testing.B, get func(key int) (string, error)) {
	b.Helper()
	read := func(count int) {
		var next atomic.Int64
		var callers sync.WaitGroup
		for caller := range FleetCallers { // each caller has its own keys, so no two Gets merge
			callers.Go(func() {
				for key := caller; next.Add(1) <= int64(count); key += FleetCallers {
					if value, err := get(key % FleetKeys); value != FleetValue {
						b.Errorf("got %q, %v", value, err)
						return
					}
				}
			})
		}
		callers.Wait()
	}
	read(2 * FleetKeys)
	b.ReportAllocs()
	b.ResetTimer()
	read(b.N)
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
}

// Fleet starts two nodes that talk over TCP on loopback, and returns the Get of each. One node is the home of all keys.
// The reader keeps no copies, so each of its Gets crosses the socket.
func Fleet(b *testing.B) (atReader, atHome func(key int) (string, error)) {
	b.Helper()
	master := kvload.Solo(b, &fleet.Master{})
	var links [2]*tcp.Transport
	var err error
	for i, id := range []coterie.NodeID{"reader", "home"} {
		links[i], err = tcp.Start(tcp.Config{ID: id, Listen: "127.0.0.1:0", AcceptUnknown: true})
		workload.Check(b, err)
		workload.Cleanup(b, links[i].Close)
	}
	var nodes [2]*fleet.Node[string]
	for i, link := range links {
		workload.Check(b, link.SetPeer(links[1-i].LocalID(), links[1-i].Addr().String()))
		nodes[i], err = fleet.Start(fleet.Config[string]{
			Master: master, Transport: link, MaxBytes: 1 << 20, HotAfter: -1,
			Load: func(context.Context, string) (string, error) { return FleetValue, nil },
		})
		workload.Check(b, err)
		workload.Cleanup(b, nodes[i].Close)
	}
	var keys []string
	for i, began := 0, time.Now(); len(keys) < FleetKeys; i++ {
		switch key := strconv.Itoa(i); {
		case time.Since(began) > time.Minute:
			b.Fatal("the fleet did not form")
		case len(nodes[0].View().Nodes) < 2:
			time.Sleep(time.Millisecond) // a Node has no event for a new view
		case nodes[0].Home(key) == "home":
			keys = append(keys, key)
		}
	}
	ctx := b.Context()
	atReader = func(key int) (string, error) { return nodes[0].Get(ctx, keys[key]) }
	atHome = func(key int) (string, error) { return nodes[1].Get(ctx, keys[key]) }
	return atReader, atHome
}
