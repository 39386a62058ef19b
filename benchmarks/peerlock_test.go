package benchmarks

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/centralized"
	"github.com/coterie-go/coterie/lock/maekawa"
	"github.com/coterie-go/coterie/lock/ricart"
	"github.com/coterie-go/coterie/lock/suzuki"
	"github.com/coterie-go/coterie/lock/tokenring"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// peerLock is one algorithm: how a node starts, and how many messages its papers and its package say that an entry
// costs, on links without faults.
type peerLock struct {
	name  string
	start func(peerLockNode) (peerLockRunning, error)
	// alone is the cost of an entry of a node, by place, while nobody else wants the name and last was in it before.
	alone func(n, place, last int) int
	// contended are the least and the most that entries may cost together, by place in their order, after the first one.
	contended func(n int, entries []int) (least, most int)
}

type peerLockNode struct {
	id      coterie.NodeID
	peers   []coterie.NodeID
	port    coterie.Transport
	journal coterie.Journal
}

type peerLockRunning interface {
	lock.Locker
	Close() error
}

// peerLockResend is longer than any run: a repeat would not be counted as the papers count.
const peerLockResend = time.Hour

var peerLocks = []peerLock{
	{
		name: "centralized",
		start: func(p peerLockNode) (peerLockRunning, error) {
			return centralized.Start(centralized.Config{
				ID: p.id, Peers: p.peers, Transport: p.port, Journal: p.journal, Resend: peerLockResend,
				Election: peerLockElection(p.peers[len(p.peers)-1]), // which starts last, when all can hear it
			})
		},
		alone: func(n, place, _ int) int { return peerLockUnless(place == n-1, 3) },
		contended: func(n int, entries []int) (least, most int) {
			return peerLockSum(entries, func(place, _ int) int { return peerLockUnless(place == n-1, 3) })
		},
	},
	{
		name: "ricart",
		start: func(p peerLockNode) (peerLockRunning, error) {
			return ricart.Start(ricart.Config{ID: p.id, Peers: p.peers, Transport: p.port, Journal: p.journal, Resend: peerLockResend})
		},
		alone: func(n, _, _ int) int { return 2 * (n - 1) },
		contended: func(n int, entries []int) (least, most int) {
			return peerLockSum(entries, func(int, int) int { return 2 * (n - 1) })
		},
	},
	{
		name: "maekawa",
		start: func(p peerLockNode) (peerLockRunning, error) {
			return maekawa.Start(maekawa.Config{ID: p.id, Peers: p.peers, Transport: p.port, Journal: p.journal, Resend: peerLockResend})
		},
		alone: func(n, place, _ int) int { return 3 * peerLockOthers(n, place) },
		contended: func(n int, entries []int) (least, most int) {
			for _, place := range entries[1:] {
				least, most = least+3*peerLockOthers(n, place), most+5*peerLockOthers(n, place)
			}
			return least, most
		},
	},
	{
		name: "tokenring",
		start: func(p peerLockNode) (peerLockRunning, error) {
			return tokenring.Start(tokenring.Config{ID: p.id, Peers: p.peers, Transport: p.port, Journal: p.journal, Resend: peerLockResend})
		},
		alone: func(n, place, last int) int { return 2 * ((place - last + n) % n) },
		contended: func(n int, entries []int) (least, most int) {
			least, _ = peerLockSum(entries, func(place, last int) int { return (place - last + n) % n })
			return least, 2 * (n - 1) * len(entries)
		},
	},
	{
		name: "suzuki",
		start: func(p peerLockNode) (peerLockRunning, error) {
			return suzuki.Start(suzuki.Config{ID: p.id, Peers: p.peers, Transport: p.port, Journal: p.journal, Resend: peerLockResend})
		},
		alone: func(n, place, last int) int { return peerLockUnless(place == last, n) },
		contended: func(n int, entries []int) (least, most int) {
			return peerLockSum(entries, func(place, last int) int { return peerLockUnless(place == last, n) })
		},
	},
}

// peerLockSum adds up what each entry costs after the one before it.
func peerLockSum(entries []int, cost func(place, last int) int) (least, most int) {
	for i, place := range entries[1:] {
		least += cost(place, entries[i])
	}
	return least, least
}

func peerLockUnless(free bool, cost int) int {
	if free {
		return 0
	}
	return cost
}

// peerLockOthers is how many other nodes are in the quorum of one.
func peerLockOthers(n, place int) int {
	peers := peerLockPeers(n)
	return len(maekawa.Quorums(peers)[peers[place]]) - 1 // itself is in it
}

func peerLockPeers(n int) (peers []coterie.NodeID) {
	for i := range n {
		peers = append(peers, coterie.NodeID(fmt.Sprintf("n%02d", i)))
	}
	return peers
}

// peerLockElection names one node, forever.
type peerLockElection coterie.NodeID

func (e peerLockElection) Watch(f func(election.Elected)) (cancel func()) {
	f(election.Elected{Leader: coterie.NodeID(e), Epoch: 1})
	return func() {}
}

// counted is a transport that counts what leaves.
type counted struct {
	coterie.Transport
	sent *atomic.Int64
}

func (c counted) Send(to coterie.NodeID, payload []byte) error {
	c.sent.Add(1)
	return c.Transport.Send(to, payload)
}

// BenchmarkPeerLock measures entries of one name that a caller on each of n nodes wants as soon as another node has had
// it, over the in-memory transport and with journals in memory: the algorithm and its node, no disk and no network. Before it, each
// node enters alone, and in both parts the messages between nodes must be as many as the algorithm's paper says, exactly
// where it says so.
func BenchmarkPeerLock(b *testing.B) {
	for _, algorithm := range peerLocks {
		for _, n := range []int{3, 9, 25} {
			b.Run(fmt.Sprintf("algorithm=%s/n=%d/impl=coterie", algorithm.name, n), func(b *testing.B) {
				peerLockRun(b, algorithm, n)
			})
		}
	}
}

// peerLockStart starts n nodes, and counts their messages.
func peerLockStart(b *testing.B, n int, start func(peerLockNode) (peerLockRunning, error)) ([]peerLockRunning, *atomic.Int64) {
	network := transport.NewNetwork(transport.NetworkConfig{Direct: true})
	peers, sent := peerLockPeers(n), &atomic.Int64{}
	var nodes []peerLockRunning
	for _, id := range peers {
		port := counted{network.Join(id), sent}
		b.Cleanup(func() { _ = port.Close() })
		node, err := start(peerLockNode{id, peers, port, &host.MemoryJournal{}})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = node.Close() })
		nodes = append(nodes, node)
	}
	return nodes, sent
}

func peerLockRun(b *testing.B, algorithm peerLock, n int) {
	nodes, sent := peerLockStart(b, n, algorithm.start)
	ctx := context.Background()
	enter := func(place int, inside func()) {
		lease, err := nodes[place].Acquire(ctx, "name", lock.Options{})
		if err != nil {
			b.Error(err)
			return
		}
		inside()
		if err := lease.Release(ctx); err != nil {
			b.Error(err)
		}
	}
	// settled returns the count when it is at least so high, and stays as it is for a while.
	settled := func(least int64) int64 {
		for begin, last := time.Now(), int64(-1); ; {
			now := sent.Load()
			if now == last && (now >= least || time.Since(begin) > 5*time.Second) {
				return now
			}
			last = now
			time.Sleep(5 * time.Millisecond)
		}
	}

	enter(0, func() {}) // makes the token, if there is one
	before, last := settled(0), 0
	for i := range 2 * n {
		place := i / 2 * 2 % n // each twice in a row, and then one at a distance
		want := before + int64(algorithm.alone(n, place, last))
		enter(place, func() {})
		if got := settled(want); got != want {
			b.Fatalf("node %d alone, after %d: %d messages, not %d", place, last, got-before, want-before)
		}
		before, last = want, place
	}

	// Who has entered waits until another node has: else the runtime lets a node that needs no message, and its caller,
	// hand the processor to each other for as long as it lets them.
	entries, next, over := make([]int, 1, b.N+1), atomic.Int64{}, make(chan struct{})
	entries[0] = last
	follower := make(chan struct{}) // closed by the next entry
	var once sync.Once
	var wg sync.WaitGroup
	b.ReportAllocs()
	b.ResetTimer()
	for place := range nodes {
		wg.Go(func() {
			for next.Add(1) <= int64(b.N) && !b.Failed() {
				var another chan struct{}
				enter(place, func() { // the lock is what makes this right
					entries = append(entries, place)
					close(follower)
					follower = make(chan struct{})
					another = follower
				})
				select {
				case <-another:
				case <-over:
				}
			}
			once.Do(func() { close(over) })
		})
	}
	wg.Wait()
	b.StopTimer()
	if b.Failed() {
		return
	}
	if len(entries) != b.N+1 {
		b.Fatalf("%d entries, not %d", len(entries)-1, b.N)
	}
	least, most := algorithm.contended(n, entries)
	if got := settled(before+int64(least)) - before; got < int64(least) || got > int64(most) {
		b.Fatalf("%d messages for %d entries, not %d to %d", got, b.N, least, most)
	} else {
		b.ReportMetric(float64(got)/float64(b.N), "msgs/op")
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "entries/s")
}

// BenchmarkKeptPermissions measures the entries of one busy node of nine, with and without ricart.Config.Keep.
func BenchmarkKeptPermissions(b *testing.B) {
	for _, keep := range []bool{false, true} {
		b.Run(fmt.Sprintf("keep=%t/impl=coterie", keep), func(b *testing.B) {
			nodes, sent := peerLockStart(b, 9, func(p peerLockNode) (peerLockRunning, error) {
				return ricart.Start(ricart.Config{
					ID: p.id, Peers: p.peers, Transport: p.port, Journal: p.journal, Resend: peerLockResend, Keep: keep,
				})
			})
			enter := func() {
				err := lock.Do(b.Context(), nodes[0], "name", lock.Options{}, func(context.Context, uint64) error { return nil })
				if err != nil {
					b.Fatal(err)
				}
			}
			enter()
			sent.Store(0)
			for b.Loop() {
				enter()
			}
			b.ReportMetric(float64(sent.Load())/float64(b.N), "msgs/op")
		})
	}
}
