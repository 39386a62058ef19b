package consistencytest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/consistency"
)

// ServiceConfig describes a service to [RunService]. N is the type of a running node.
// S, In and Out are the state, the request and the response of the Model.
type ServiceConfig[N io.Closer, S, In, Out any] struct {
	// Start starts or restarts one node, and must not wait for the other nodes. Required.
	// Make a new state machine at each call, because a crash loses the node's memory.
	// The node's Close must end all its goroutines.
	Start func(Env) (N, error)

	// Request chooses the next request. Its calls come one at a time. Required.
	// Mix reads and writes on a few keys, and write unique values. A request is discarded
	// if its node is down, or has no free client.
	Request func(*rand.Rand) In

	// Call makes a request at a node, and must return when the context is done. Required.
	// Several calls run at once, also beside the node's Close.
	//
	// An error that matches [coterie.ErrNotLeader] or [coterie.ErrOverloaded], but not
	// [coterie.ErrUnknownOutcome], promises that the request has no effect. After any other error
	// the request may take effect once, at any later time. So return an expected refusal, such as
	// "not found", as a response.
	Call func(ctx context.Context, node N, in In) (Out, error)

	// Model is the behavior that the service promises, such as [consistency.KV]. Required.
	Model consistency.Model[S, In, Out]

	Nodes int // the number of nodes, at most 9; default 3
	Seeds int // the number of runs, each on a new cluster; default 100
}

// Env holds the resources of one node for [ServiceConfig].Start. Its fields fit the Configs of packages raft and paxos.
type Env struct {
	ID     coterie.NodeID            // this node: "a", "b", and so on
	Voters map[coterie.NodeID]string // all nodes; the addresses are empty, because the Transport needs none

	// Transport, Journal and Snapshots suffer the faults. They stop working at the node's crash.
	// The next incarnation finds the records and the snapshots that were durable by then.
	Transport coterie.Transport
	Journal   coterie.Journal
	Snapshots coterie.Snapshots

	// Dir is a directory for other files of the node. It is empty at the node's first start in a run.
	// No fault affects it.
	Dir string

	// Log is silent. With the default log, a node would warn of the faults that the test causes.
	Log *slog.Logger
}

const maxNodes = 9

func (cfg ServiceConfig[N, S, In, Out]) validate() error {
	_, modelErr := consistency.Linearizable(context.Background(), nil, cfg.Model)
	v := valid.New("consistencytest: ServiceConfig.", modelErr)
	v.Require(cfg.Start != nil, "Start is required")
	v.Require(cfg.Request != nil, "Request is required")
	v.Require(cfg.Call != nil, "Call is required")
	v.Require(cfg.Nodes >= 1 && cfg.Nodes <= maxNodes, "Nodes is %d; it must be from 1 to %d", cfg.Nodes, maxNodes)
	v.Require(cfg.Seeds >= 1, "Seeds is %d; it must not be negative", cfg.Seeds)
	return v.Err()
}

// RunService runs a whole service under faults, and fails the test unless the service stays linearizable.
// It works for nodes of Raft and Paxos, and for your own nodes.
//
// Each seed is a subtest with a new cluster. It runs for about 15 s of virtual time, which takes a small service about 0.1 s.
// Messages are delayed, lost and repeated, and syncs are slow. Each run has three of these faults, which may overlap.
// A fault lasts up to 6 s.
//
//   - A partition cuts off a minority of the nodes.
//   - A node can only send, or can only receive.
//   - All links are cut.
//   - The disk of a node hangs.
//   - One node crashes, or all nodes crash at once. A crash cuts the network and the disk before it calls Close.
//     So a node can neither hand over its leadership nor flush a buffer. The disk hangs for 100 ms before the crash.
//
// Each node gets up to four writes and three reads at a time. A call gets 30 s, but some reads only 200 ms.
// A request is a read if the Model's ReadOnly says so. Without ReadOnly, a read is a request that leaves the initial state unchanged.
//
// On the given Journal, the nodes of Raft and Paxos change two defaults, so that they restore and send snapshots.
// SnapshotEntries and TrailingEntries are then at most 50: they find its method LogEntries() int by coterie.As. For another node,
// set a short snapshot interval yourself. RunService logs a line if no node has ever opened a snapshot.
//
// # Failures
//
// RunService stops at the first seed that fails for one of these reasons:
//
//   - The history is not linearizable. The failure shows the shortest wrong part that a search of 15 s finds,
//     and the path of its diagram.
//   - The check is undecided after [Patience], or within 1 GiB. Give the Model a Key and use more keys, or give it a Hash.
//     It also helps if each write returns its place in the order, such as a version or the length of a list.
//   - Too few calls succeed. Before the faults and after them, 10 writes must succeed within a virtual minute.
//     So must 10 reads, if Request makes any.
//   - Start fails, a function of the ServiceConfig or Close panics, or a goroutine never ends.
//
// Each failure prints the seed and the faults. COTERIE_SEED=7 runs seed 7 alone, and COTERIE_FIRST_SEED moves all seeds.
// A seed fixes the faults, but not the order of goroutines. So the same seed may pass the next time; use go test -count.
// A panic on a node's own goroutine, as in Apply, ends the process as usual. Then go test -v shows the seed.
//
// # Virtual time
//
// The nodes run in a bubble of [testing/synctest], so do not call RunService inside another bubble.
// Make channels and timers within Start, and use no sockets. Time advances only while all goroutines are blocked.
// A wait for a [sync.Mutex] does not count as blocked. So guard Journal.Append or Propose by a channel, not by a mutex.
// RunService fails with the stacks of the goroutines if time stands still for 20 real seconds.
//
// # Mistakes that it cannot see
//
//   - A wrong state that no response shows, and a request that Request never makes.
//   - A repeated write that leaves no trace, as a repeated put mostly does. Add appends or increments to the requests.
//   - A repeated increment that an equal increment of unknown outcome explains. Vary the amounts.
//   - A retry whose attempts wait for over 6 s, because no fault lasts that long.
//   - A snapshot that shares memory with the live state. Package consensustest finds that.
//   - A dependence on the wall clock, because all nodes share one exact clock.
//   - The handling of lost, damaged or full disks, of membership changes, and of upgrades.
//   - A missing sync of a file in Env.Dir, and state that the nodes share through a variable.
//   - A wrong failover if the election timeout is over 2 s, because the faults end too soon.
//   - A rare race. More Seeds make a miss less likely.
func RunService[N io.Closer, S, In, Out any](t *testing.T, cfg ServiceConfig[N, S, In, Out]) {
	t.Helper()
	runService(t, cfg, realLimits{still: 20 * time.Second, check: Patience, shrink: 15 * time.Second})
}

// realLimits holds the limits in real time, which the tests of this package shorten.
type realLimits struct {
	still  time.Duration // how long the virtual time may stand still
	check  time.Duration // bounds the search for a verdict
	shrink time.Duration // bounds the search for the shortest wrong part
}

func runService[N io.Closer, S, In, Out any](t *testing.T, cfg ServiceConfig[N, S, In, Out], limits realLimits) {
	t.Helper()
	cfg.Nodes = cmp.Or(cfg.Nodes, 3)
	cfg.Seeds = cmp.Or(cfg.Seeds, 100)
	if err := cfg.validate(); err != nil {
		t.Fatal(err)
	}
	restored := false
	for seed := range testsize.KitSeeds(t, cfg.Seeds) {
		passed := t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			r := newRun(cfg, seed, t.TempDir())
			err := inBubble(t, limits.still, r.play)
			if err == nil { // inside the bubble, the time limit of the check would never fire
				err = judgeService(t, r.clients.recorder.History(), cfg.Model, limits)
			}
			if err != nil {
				t.Fatalf("consistencytest: the service fails with %s=%d\n%v\n\n%s", testsize.SeedVariable, seed, err, r.describe())
			}
			restored = restored || len(r.opened) > 0
		})
		if !passed {
			t.FailNow()
		}
	}
	if !restored {
		t.Log("consistencytest: no node has opened a snapshot, so Snapshot and Restore are untested; shorten the snapshot interval")
	}
}

// judgeService returns an error unless the history is linearizable.
func judgeService[S, In, Out any](t TB, h consistency.History[In, Out], m consistency.Model[S, In, Out], limits realLimits) error {
	checking, cancel := context.WithTimeout(context.Background(), limits.check)
	defer cancel()
	result, err := consistency.Linearizable(checking, h, m)
	if err != nil || result.Verdict == consistency.Holds {
		return err
	}
	if result.Verdict == consistency.Unknown {
		return fmt.Errorf("%v\nAn undecided history is no pass. Give the Model a Key and use more keys, or give it a Hash. "+
			"Let each write return its place in the order.\n"+
			"If a call fails without an effect, return an error that matches coterie.ErrNotLeader or coterie.ErrOverloaded", result)
	}
	shrinking, cancel := context.WithTimeout(context.Background(), limits.shrink)
	defer cancel()
	if shrunk, err := consistency.Shrink(shrinking, h, m); err == nil && shrunk.Verdict == consistency.Violated {
		result = shrunk
	}
	return fmt.Errorf("%s\nThe other calls cannot explain these, whatever they returned. Look for a write that was lost or applied twice, "+
		"or a stale read.\nA call that failed with coterie.ErrNotLeader or coterie.ErrOverloaded counts as never made", violation(t, h, m, result))
}
