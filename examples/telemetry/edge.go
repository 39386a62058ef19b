package main

import (
	"cmp"
	"context"
	"encoding"
	"log/slog"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
)

type sums = crdt.ORMap[string, crdt.CausalCounter]

// status is the response to GET /. The counters of lines and bytes begin with the start of the node.
type status struct {
	Received, Synced   int64 // a kill loses the difference
	Malformed, Refused int64
	GossipBytes        uint64
	Sums               map[string]int64
}

// edge adds lines in memory, so that one delta and one sync serve many lines.
type edge struct {
	id   coterie.NodeID
	node *gossip.Node
	sums sums // only for the functions that the node calls

	mu      sync.Mutex
	lines   status
	names   map[string]bool
	pending map[string]int64
}

func startEdge(link coterie.Transport, journal coterie.Journal, all []coterie.NodeID) (_ *edge, err error) {
	e := &edge{id: link.LocalID(), names: map[string]bool{}, pending: map[string]int64{}}
	peers := slices.DeleteFunc(all, func(id coterie.NodeID) bool { return id == e.id })
	e.node, err = gossip.Start(gossip.Config{ID: e.id, Peers: peers, State: gossip.State(&e.sums), Transport: link, Journal: journal, Log: slog.Default()})
	if err != nil {
		return nil, err
	}
	err = e.flush(context.Background()) // it learns the stored names
	return e, cmp.Or(e.node.Err(), err)
}

func parse(line string) (name string, value int64, ok bool) {
	name, rest, _ := strings.Cut(line, ":")
	fields := strings.Split(rest, "|")
	number, err := strconv.ParseFloat(fields[0], 64)
	if err != nil || number != math.Trunc(number) || len(fields) < 2 || fields[1] != "c" {
		return "", 0, false
	}
	for _, field := range fields[2:] {
		if text, sampled := strings.CutPrefix(field, "@"); sampled {
			rate, _ := strconv.ParseFloat(text, 64)
			if number /= rate; rate <= 0 || rate > 1 {
				return "", 0, false
			}
		}
	}
	if value = int64(math.Floor(number)); rand.Float64() < number-math.Floor(number) {
		value++
	}
	return name, value, name != "" && len(name) <= 200 && utf8.ValidString(name) && math.Abs(number) <= math.MaxUint32
}

// count takes the lines of one packet.
func (e *edge) count(packet string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for line := range strings.Lines(packet) {
		line = strings.TrimSpace(line)
		switch name, value, ok := parse(line); {
		case line == "":
		case !ok:
			e.lines.Malformed++
		case !e.names[name] && len(e.names) >= maxNames:
			e.lines.Refused++
		default:
			name = strings.Clone(name) // a key would keep the whole packet in memory
			e.names[name], e.pending[name] = true, e.pending[name]+value
			e.lines.Received++
		}
	}
}

// flush makes the pending lines durable, and hands them to the gossip.
func (e *edge) flush(ctx context.Context) error {
	var received int64
	err := e.node.Update(ctx, func() (encoding.BinaryMarshaler, error) {
		e.mu.Lock()
		pending, names := e.pending, len(e.names)
		e.pending, received = map[string]int64{}, e.lines.Received
		e.mu.Unlock()
		var delta sums
		for name, n := range pending {
			delta.Merge(e.sums.Update(name, func(c *crdt.CausalCounter) crdt.CausalCounter { return c.Add(e.id, n) }))
		}
		if e.sums.Len() > names {
			for name := range e.sums.All() {
				e.mu.Lock()
				e.names[name] = true
				e.mu.Unlock()
			}
		}
		if len(pending) == 0 {
			return nil, nil
		}
		return delta, nil
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	if err == nil {
		e.lines.Synced = received
	}
	return err
}

func (e *edge) status(ctx context.Context) (status, error) {
	e.mu.Lock()
	s := e.lines
	e.mu.Unlock()
	s.Sums = map[string]int64{}
	return s, e.node.View(ctx, func() {
		for name, counter := range e.sums.All() {
			s.Sums[name] = counter.Value()
		}
	})
}
