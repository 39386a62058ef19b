package main

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	roundTrip = 20 * time.Millisecond // between two nodes, while the latency is measured
	samples   = 9
)

// slowLink delays each message to another node.
type slowLink struct {
	coterie.Transport
	delay time.Duration
}

// Send returns at once.
func (l slowLink) Send(to coterie.NodeID, payload []byte) error {
	if to == l.LocalID() {
		return l.Transport.Send(to, payload)
	}
	time.AfterFunc(l.delay, func() { _ = l.Transport.Send(to, payload) }) // a link may lose a message
	return nil
}

// measure times the client at a, without a cut. It starts a system of its own, so that the printed history stays short.
func (r *report) measure(ctx context.Context, start func(wires) (system, error)) (err error) {
	s, err := start(newWires(roundTrip / 2))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if elected, ok := s.(*raftStore); ok {
		elected.leadAtA(ctx) // as the primaries are
	}
	var writes, reads []time.Duration
	for i := range samples {
		began := time.Now()
		if err := s.write(ctx, left, "x", strconv.Itoa(i)); err != nil {
			return err
		}
		writes = append(writes, time.Since(began))
		began = time.Now()
		if _, err := s.read(ctx, left, "x"); err != nil {
			return err
		}
		reads = append(reads, time.Since(began))
	}
	r.writeTime = median(writes)
	r.readTime = median(reads)
	return nil
}

func median(times []time.Duration) time.Duration {
	slices.Sort(times)
	return times[len(times)/2]
}

func showLatency(out printer, reports []report) {
	out.printf("median latency at a without a cut; a round trip between nodes takes %v, and journals are in memory\n\n", roundTrip)
	out.printf("%-35s %8s %8s\n", "", "write ms", "read ms")
	for _, r := range reports {
		out.printf("%-35s %8.1f %8.1f\n", r.name, 1000*r.writeTime.Seconds(), 1000*r.readTime.Seconds())
	}
	out.printf("\n")
}
