package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/examples/trial"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/load"
	"github.com/coterie-go/coterie/transport/metrics"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/live"
)

// Devices stand in towns along one road. Node a is the centre, and b and c are the edge nodes.
const devices, linesEach, line = 1000, 5, "meter.ticks:1|c"

var (
	townKm = []int{2800, 2900, 3100, 3300, 7700, 7900, 8100, 8200}
	nodeKm = []int{0, 3000, 8000}
)

// road is a link that takes 1 ms, and loses one message in 1,000, for each 100 km.
func road(from, to coterie.NodeID, km int) sim.Fault {
	km = max(km, -km)
	link := &sim.Link{Latency: sim.Fixed(time.Duration(km) * time.Millisecond / 100), Loss: float64(km) / 100_000}
	return sim.Fault{Kind: sim.FaultLink, Nodes: []coterie.NodeID{from}, To: []coterie.NodeID{to}, Link: link, Duration: time.Hour}
}

// connect puts the roads between a node and the nodes before it.
func connect(c *trial.Cluster, i int) error {
	var o trial.Order
	for k, n := range c.Nodes[:i] {
		o.Faults = append(o.Faults, road(c.Nodes[i].ID, n.ID, nodeKm[i]-nodeKm[k]), road(n.ID, c.Nodes[i].ID, nodeKm[i]-nodeKm[k]))
	}
	return c.Tell(i, o)
}

// sendTown sends the lines of a town's devices down a road within a second. At its end each line becomes a UDP packet.
func sendTown(ctx context.Context, seed uint64, to trial.Node, km int, delay *metrics.Histogram) error {
	ends := []coterie.NodeID{"town", "node"}
	faults, faultsErr := live.NewFaults(live.Config{Seed: seed, Nodes: ends, Targets: ends[:1], MaxDown: 1})
	socket, err := net.Dial("udp", to.Listen)
	if err := cmp.Or(faultsErr, err); err != nil {
		return err
	}
	network, begin := transport.NewNetwork(transport.NetworkConfig{}), time.Now()
	town, end := faults.Transport(network.Join("town")), network.Join("node")
	defer func() { _, _, _ = town.Close(), end.Close(), socket.Close() }()
	var arrived atomic.Uint64
	end.Receive(func(_ coterie.NodeID, sent []byte) {
		_, _ = io.WriteString(socket, line) // a failure is a lost line
		delay.Record(time.Since(begin) - time.Duration(binary.BigEndian.Uint64(sent)))
		arrived.Add(1)
	})
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() { _, err := faults.Run(ctx, sim.Schedule{road("town", "node", km)}); stop(err) }()
	for len(faults.Active()) == 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	report, err := load.Run(ctx, load.Config{Rate: float64(devices * linesEach / len(townKm)), Duration: time.Second}, func(context.Context) error {
		return town.Send("node", binary.BigEndian.AppendUint64(nil, uint64(time.Since(begin))))
	})
	for arrived.Load()+faults.Metrics().Lost+report.Errors < report.Calls && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	return cmp.Or(context.Cause(ctx), err, report.FirstError)
}

// sendAll lets all devices send to their nearest edge node, or to the centre.
func sendAll(ctx context.Context, c *trial.Cluster, central bool, delay *metrics.Histogram) error {
	var g errgroup.Group
	for i, km := range townKm {
		to := 1 + 2*i/len(townKm)
		if central {
			to = 0
		}
		g.Go(func() error { return sendTown(ctx, c.Seed+uint64(i), c.Nodes[to], km-nodeKm[to], delay) })
	}
	return g.Wait()
}

// agree waits until the nodes show one sum. That sum must exceed their received lines by least to most. It returns the total
// of their counters, and that excess.
func agree(ctx context.Context, nodes []trial.Node, least, most int64) (total status, excess int64, err error) {
	err = trial.Until(ctx, func() error {
		total = status{}
		var shown []int64
		for _, n := range nodes {
			s, err := trial.Status[status](n)
			if err != nil || s.Synced < s.Received {
				return cmp.Or(err, fmt.Errorf("node %s does not sync", n.ID))
			}
			total.Received, total.GossipBytes, shown = total.Received+s.Received, total.GossipBytes+s.GossipBytes, append(shown, s.Sums["meter.ticks"])
		}
		if excess = shown[0] - total.Received; slices.Min(shown) != slices.Max(shown) || excess < least || excess > most {
			return fmt.Errorf("the nodes show %v for meter.ticks, and should show %d to %d", shown, total.Received+least, total.Received+most)
		}
		return nil
	})
	return total, excess, err
}

func runTrial(ctx context.Context, c *trial.Cluster) error {
	if err := c.Start(ctx, 3); err != nil {
		return err
	}
	before, _, err := agree(ctx, c.Nodes, 0, 0)
	err = cmp.Or(err, connect(c, 1), connect(c, 2))
	fmt.Printf("%d devices send %d lines\nto      lost  bytes on long links  delay to the node, p50 and p99  then at all nodes\n", devices, devices*linesEach)
	for _, to := range []string{"edges", "centre"} {
		var delay metrics.Histogram
		if err := cmp.Or(err, sendAll(ctx, c, to == "centre", &delay)); err != nil {
			return err
		}
		sent := time.Now()
		after, _, err := agree(ctx, c.Nodes, 0, 0)
		if err != nil {
			return err
		}
		size := map[string]uint64{"edges": after.GossipBytes - before.GossipBytes, "centre": uint64(devices * linesEach * len(line))}[to]
		fmt.Printf("%-6s %5d %20d %20d ms %4d ms %15d ms\n", to, devices*linesEach-after.Received+before.Received, size,
			delay.Quantile(0.5).Milliseconds(), delay.Quantile(0.99).Milliseconds(), time.Since(sent).Milliseconds())
		before = after
	}
	// Node c is cut off, and node b is killed right after the last line.
	cut, err := trial.Status[status](c.Nodes[2])
	err = cmp.Or(err, c.Cut(2), sendAll(ctx, c, false, new(metrics.Histogram)))
	last, statusErr := trial.Status[status](c.Nodes[1])
	if err := cmp.Or(err, statusErr, c.Restart(ctx, 1)); err != nil {
		return err
	}
	alone, _, err := agree(ctx, c.Nodes[2:], before.Received-cut.Received, before.Received-cut.Received)
	if err := cmp.Or(err, trial.Until(ctx, func() error { return connect(c, 1) }), connect(c, 2)); err != nil || alone.Received == cut.Received {
		return cmp.Or(err, errors.New("node c has counted no meter.ticks while it was cut off"))
	}
	after, kept, err := agree(ctx, c.Nodes, last.Synced, last.Received)
	if err == nil {
		fmt.Printf("node c counted %d lines while it was cut off\nnode b was killed with %d lines after its last sync, and lost %d\n",
			alone.Received-cut.Received, last.Received-last.Synced, last.Received-kept)
		fmt.Printf("all nodes show the other %d lines\n", after.Received+kept)
	}
	return err
}
