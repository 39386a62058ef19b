// Package quorumload holds the shared benchmark work of quorum and quorum/abd.
package quorumload

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/tcpload"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/transport/host"
)

func quorumSystem(b *testing.B, kind string, ids []coterie.NodeID) quorum.System {
	b.Helper()
	switch kind {
	case "grid":
		columns := map[int]int{3: 2, 5: 3, 11: 4}[len(ids)]
		grid, err := quorum.Grid(slices.Collect(slices.Chunk(ids, columns))...)
		workload.Check(b, err)
		return grid.Write()
	case "weighted":
		weights, total := map[coterie.NodeID]int{}, 0
		for i, id := range ids {
			weights[id] = 1 + i%3
			total += weights[id]
		}
		return quorum.Weighted(weights, total/2+1)
	}
	return quorum.Majority(ids...)
}

// Tally measures a vote in which every node says yes. The kind is "majority", "weighted" or "grid". A grid has 3, 5 or 11 nodes.
func Tally(b *testing.B, kind string, nodes int) {
	b.Helper()
	ids := workload.NodeIDs(nodes)
	tally := quorum.NewTally(quorumSystem(b, kind, ids), 0)
	ballot := uint64(0)
	b.ReportAllocs()
	for b.Loop() {
		ballot++
		tally.Reset(ballot)
		for _, id := range ids {
			tally.Add(id, true)
		}
		if tally.Outcome() != quorum.Won {
			b.Fatal(tally.Outcome())
		}
	}
}

// QuorumNodes returns the ids of nodes, and a function that returns the response of a node at once.
func QuorumNodes(nodes int) ([]coterie.NodeID, func(context.Context, coterie.NodeID) (int, error)) {
	ids, values := workload.NodeIDs(nodes), map[coterie.NodeID]int{}
	for i, id := range ids {
		values[id] = i
	}
	return ids, func(_ context.Context, id coterie.NodeID) (int, error) { return values[id], nil }
}

// QuorumCall measures a call that asks all QuorumNodes and waits for a majority.
func QuorumCall(b *testing.B, nodes int) {
	b.Helper()
	ids, get := QuorumNodes(nodes)
	majority := quorum.Majority(ids...)
	b.ReportAllocs()
	for b.Loop() {
		responses := 0
		r := quorum.Call(context.Background(), majority, nil, get)
		for _, res := range r.All() {
			if res.Err == nil {
				responses++
			}
		}
		if r.Err() != nil || responses != nodes/2+1 {
			b.Fatal(r.Err(), responses)
		}
	}
}

// ABD starts three warm nodes on the loopback, with journals in memory. The result reads or writes a register of 100 bytes.
// The op is "read" or "write".
func ABD(b *testing.B, op string) func() error {
	b.Helper()
	ids := workload.NodeIDs(3)
	links := tcpload.Loopback(b, ids...)
	system, err := quorum.Symmetric(quorum.Majority(ids...))
	workload.Check(b, err)
	nodes := make([]*abd.Node, len(ids))
	for i, id := range ids {
		nodes[i], err = abd.Start(abd.Config{
			ID: id, System: system, Transport: links[id], Journal: new(host.MemoryJournal), Hedge: 20 * time.Millisecond,
		})
		workload.Check(b, err)
		workload.Cleanup(b, nodes[i].Close)
	}
	ctx, value := context.Background(), make([]byte, 100)
	write := func() error { return nodes[0].Write(ctx, "register", value) }
	for range 1000 { // connect and warm up; a read then finds the value at rest
		workload.Check(b, write())
	}
	if op == "write" {
		return write
	}
	return func() error {
		got, err := nodes[0].Read(ctx, "register")
		if err == nil && len(got) != len(value) {
			err = errors.New("another value")
		}
		return err
	}
}
