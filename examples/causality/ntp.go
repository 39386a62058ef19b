package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/clock/clocksync"
)

// headway is the shortest time between two requests to one server. If a client asks more often, a server may answer
// with a kiss o' death, or not at all.
const headway = 2 * time.Second

// askNTP exchanges four packets with a server by package clocksync, and sets an interval clock by the best sample.
func askNTP(stdout *strings.Builder, server string, pause time.Duration) error {
	conn, err := net.Dial("udp", server)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	association, err := clocksync.NewAssociation(rand.Uint64() | 1)
	if err != nil {
		return err
	}
	interval, err := clock.NewIntervalClock(clock.IntervalConfig{})
	if err != nil {
		return err
	}
	for i := range 4 {
		if i > 0 {
			time.Sleep(pause)
		}
		s, err := exchange(conn, association)
		if err != nil {
			return fmt.Errorf("%s: %w", server, err)
		}
		fmt.Fprintf(stdout, "offset %v ± %v, round trip %v\n", s.Offset, s.Error, s.Delay)
		if err := interval.Sync(s.At, s.Interval()); err != nil {
			return err
		}
	}
	if best, ok := association.Best(time.Now()); ok {
		fmt.Fprintf(stdout, "the local clock is off by %v ± %v\n", best.Offset, best.Error)
	}
	fmt.Fprintf(stdout, "it is %v\n", interval.Now())
	return nil
}

// exchange sends one request and waits up to two seconds for its response. It ignores other packets.
func exchange(conn net.Conn, association *clocksync.Association) (clocksync.Sample, error) {
	if err := conn.SetDeadline(time.Now().Add(2 * time.Second)); err != nil {
		return clocksync.Sample{}, err
	}
	if _, err := conn.Write(association.Request(time.Now())); err != nil {
		return clocksync.Sample{}, err
	}
	packet := make([]byte, 1024)
	for {
		n, err := conn.Read(packet)
		if err != nil {
			return clocksync.Sample{}, err
		}
		s, err := association.Receive(time.Now(), packet[:n])
		if errors.Is(err, clocksync.ErrBogus) {
			continue
		}
		return s, err
	}
}
