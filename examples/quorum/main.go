// Command quorum chooses a quorum system for six unequal nodes and a workload of 90% reads. It shows the cost of the
// system and the load of each node. Then it runs atomic registers on this system while a node is killed.
//
// Without flags it ends by itself, with status 1 if anything went wrong. With -serve it runs until interrupted.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

const about = "Chooses a quorum system for six unequal nodes, and runs registers on it while a node is killed."

func main() {
	serve := flag.Bool("serve", false, "go on until interrupted")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, printer{os.Stdout}, *serve); err != nil {
		fmt.Fprintln(os.Stderr, "quorum:", err)
		os.Exit(1)
	}
}

// printer is the output. It ignores write errors.
type printer struct{ io.Writer }

func (p printer) printf(format string, args ...any) { _, _ = fmt.Fprintf(p, format, args...) }

var nodes = []coterie.NodeID{"a", "b", "c", "d", "e", "f"}

// model describes the workload and the capacity of each node: three large machines and three small ones.
func model() quorum.Model {
	m := quorum.Model{ReadFraction: 0.9, Nodes: map[coterie.NodeID]quorum.Profile{}}
	for i, id := range nodes {
		capacity := []float64{4000, 2000}[i%2]
		m.Nodes[id] = quorum.Profile{Reads: capacity, Writes: capacity / 2, Latency: time.Duration(1+i) * time.Millisecond}
	}
	return m
}

func run(ctx context.Context, out printer, serve bool) error {
	best, err := choose(ctx, out)
	if err != nil {
		return err
	}
	return registers(ctx, out, best.System, serve)
}

// startRegisters starts a node of atomic registers for each node of the system. The caller closes the nodes, also after an error.
func startRegisters(system quorum.ReadWrite) (map[coterie.NodeID]*abd.Node, error) {
	network := transport.NewNetwork(transport.NetworkConfig{})
	running := map[coterie.NodeID]*abd.Node{}
	for _, id := range system.Nodes() {
		node, err := abd.Start(abd.Config{ID: id, System: system, Transport: network.Join(id), Journal: new(host.MemoryJournal)})
		if err != nil {
			return running, err
		}
		running[id] = node
	}
	return running, nil
}

// choose compares some systems and searches for the best system that survives any single failure.
func choose(ctx context.Context, out printer) (quorum.SearchResult, error) {
	m := model()
	majority, err := quorum.Symmetric(quorum.Majority(nodes...))
	if err != nil {
		return quorum.SearchResult{}, err
	}
	grid, err := quorum.Grid(nodes[:2], nodes[2:4], nodes[4:])
	if err != nil {
		return quorum.SearchResult{}, err
	}
	tree, err := quorum.Symmetric(quorum.Tree(nodes...))
	if err != nil {
		return quorum.SearchResult{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	found, err := quorum.Search(ctx, quorum.SearchConfig{Nodes: nodes, Model: m, Resilience: 1})
	if err != nil {
		return quorum.SearchResult{}, err
	}
	out.printf("90%% reads on six nodes; a, c, e serve 4000 reads or 2000 writes a second, b, d, f half of that\n")
	out.printf("\n%-10s %-12s %-12s %-11s %-13s %s\n", "system", "load", "capacity", "resilience", "nodes/request", "latency")
	for _, row := range []struct {
		name string
		rw   quorum.ReadWrite
	}{{"majority", majority}, {"grid 3x2", grid}, {"tree", tree}, {"searched", found.System}} {
		_, r, err := row.rw.Analyse(m)
		if err != nil {
			return quorum.SearchResult{}, fmt.Errorf("analyse %s: %w", row.name, err)
		}
		out.printf("%-10s %-12s %-12s %-11d %-13.2f %v\n", row.name, fmt.Sprintf("%.3f ms", 1000*r.Load),
			fmt.Sprintf("%.0f/s", r.Capacity), row.rw.Resilience(), r.Network, r.Latency.Round(10*time.Microsecond))
	}
	out.printf("\nthe best of %d: %v\n\n", found.Tried, found.System)
	draw(out, found)
	return found, nil
}

// draw shows the strategy as bars: the probability of each quorum, and the load of each node at full capacity.
func draw(out printer, found quorum.SearchResult) {
	bar := func(label string, share float64) {
		out.printf("  %-16s %5.1f%% %s\n", label, 100*share, strings.Repeat("█", int(40*share+0.5)))
	}
	for _, part := range []struct {
		name    string
		choices []quorum.Choice
	}{{"reads ask", found.Strategy.Reads()}, {"writes ask", found.Strategy.Writes()}} {
		out.printf("%s\n", part.name)
		for _, c := range part.choices {
			bar(fmt.Sprint(found.System.IDs(c.Set)), c.Probability)
		}
	}
	out.printf("busy at full capacity\n")
	for _, id := range found.System.Nodes() {
		bar(string(id), found.Report.Nodes[id]/found.Report.Load)
	}
}
