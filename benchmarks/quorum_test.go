package benchmarks

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/quorum"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload/quorumload"
	"github.com/coterie-go/coterie/internal/testkit/workload/tcpload"
	"github.com/coterie-go/coterie/transport/host"
)

// BenchmarkTally is one vote of which every node has answered. coterie counts the responses one by one from the first, and
// knows the outcome after each; etcd evaluates a map of all responses, filled beforehand, once.
func BenchmarkTally(b *testing.B) {
	for _, kind := range []string{"majority", "grid", "weighted"} {
		for _, n := range []int{3, 5, 11} {
			b.Run(fmt.Sprintf("system=%s/n=%d/impl=coterie", kind, n), func(b *testing.B) {
				quorumload.Tally(b, kind, n)
			})
			if kind != "majority" {
				continue
			}
			b.Run(fmt.Sprintf("system=%s/n=%d/impl=etcd", kind, n), func(b *testing.B) {
				voters, votes := quorum.MajorityConfig{}, map[uint64]bool{}
				for i := range uint64(n) {
					voters[i+1], votes[i+1] = struct{}{}, true
				}
				b.ReportAllocs()
				for b.Loop() {
					if voters.VoteResult(votes) != quorum.VoteWon {
						b.Fatal("lost")
					}
				}
			})
		}
	}
}

// BenchmarkCall asks 5 nodes of this process and waits for the first 3. goroutines is what one writes by hand: a
// goroutine for each node, a channel, a context canceled at the third response, and a wait for the rest.
func BenchmarkCall(b *testing.B) {
	b.Run("impl=coterie", func(b *testing.B) { quorumload.QuorumCall(b, 5) })
	b.Run("impl=goroutines", func(b *testing.B) {
		ids, get := quorumload.QuorumNodes(5)
		b.ReportAllocs()
		for b.Loop() {
			if responses := quorumByHand(ids, get); responses != 3 {
				b.Fatal(responses)
			}
		}
	})
}

func quorumByHand(ids []coterie.NodeID, get func(context.Context, coterie.NodeID) (int, error)) int {
	type response struct {
		id    coterie.NodeID
		value int
		err   error
	}
	ctx, cancel := context.WithCancel(context.Background())
	responses := make(chan response, len(ids))
	for _, id := range ids {
		go func() {
			value, err := get(ctx, id)
			responses <- response{id, value, err}
		}()
	}
	yes, arrived := 0, 0
	for yes < 3 && arrived < len(ids) {
		a := <-responses
		arrived++
		if a.err == nil {
			yes++
		}
	}
	cancel()
	for ; arrived < len(ids); arrived++ {
		<-responses
	}
	return yes
}

// quorumEcho is a core that sends back what it gets: what it measures is one round trip between two hosts.
type quorumEcho struct {
	coterie.Outbox
	self coterie.NodeID
}

func (e *quorumEcho) Replay([]byte) error { return nil }

func (e *quorumEcho) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	switch payload[0] {
	case 1:
		e.Send(from, []byte{2})
	case 2:
		e.Emit(struct{}{})
	}
	return nil
}

func (e *quorumEcho) Tick(time.Time)       {}
func (e *quorumEcho) Ready() coterie.Ready { return e.Take() }

// quorumRoundTrip returns the median time of a message to another host and back, over TCP loopback.
func quorumRoundTrip(b *testing.B) time.Duration {
	b.Helper()
	ids := []coterie.NodeID{"ping", "pong"}
	links := tcpload.Loopback(b, ids...)
	back := make(chan struct{}, 1)
	var ping *host.Host[*quorumEcho]
	for _, id := range ids {
		h, err := host.Start(&quorumEcho{self: id}, host.Config{Transport: links[id], Handle: func(time.Time, any) { back <- struct{}{} }})
		if err != nil {
			b.Fatal(err)
		}
		defer h.Close()
		if id == "ping" {
			ping = h
		}
	}
	trip := func() {
		if err := ping.Post(func(_ time.Time, core *quorumEcho) { core.Send("pong", []byte{1}) }); err != nil {
			b.Fatal(err)
		}
	}
	for connected := false; !connected; { // what is sent before the connection is there is lost
		trip()
		select {
		case <-back:
			connected = true
		case <-time.After(20 * time.Millisecond):
		}
	}
	for len(back) > 0 {
		<-back
	}
	times := make([]time.Duration, 3000)
	for i := range times {
		began := time.Now()
		trip()
		<-back
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// BenchmarkABD reads and writes one atomic register at three nodes over TCP loopback, one operation at a time, with
// journals in memory; a node asks a quorum, itself and one other, and the third only if they are late (Config.Hedge).
// rtt/op is the median in round trips, measured in the same run between two hosts that only echo.
func BenchmarkABD(b *testing.B) {
	for _, op := range []string{"read", "write"} {
		b.Run(fmt.Sprintf("op=%s/impl=coterie", op), func(b *testing.B) {
			rtt := quorumRoundTrip(b)
			do := quorumload.ABD(b, op)
			times := make([]time.Duration, 0, 1<<16)
			b.ReportAllocs()
			for b.Loop() {
				began := time.Now()
				if err := do(); err != nil {
					b.Fatal(err)
				}
				times = append(times, time.Since(began))
			}
			slices.Sort(times)
			p50, p99 := times[len(times)/2], times[len(times)*99/100]
			b.ReportMetric(float64(p50.Nanoseconds())/1e3, "p50-us")
			b.ReportMetric(float64(p99.Nanoseconds())/1e3, "p99-us")
			b.ReportMetric(float64(p50)/float64(rtt), "rtt/op")
		})
	}
}
