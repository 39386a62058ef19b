package benchmarks

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server/gsl"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/topic"
)

const (
	mqClients = 64 // producers, and as many workers
	mqTopic   = "order.7.paid"
)

var mqBody = make([]byte, 100)

// mqRow measures one implementation, and returns its messages a second.
type mqRow struct {
	impl string
	run  func(*testing.B) float64
}

// BenchmarkMQ compares consensus/mq with JetStream, River and goqite. Every node syncs before it answers, except in the rows
// "PEER-default". Nodes talk over TCP. The clients of coterie and JetStream are in the leader's process, without a socket.
// The rows of coterie show their rate as a multiple of each peer's rate ("x-PEER").
//
// The row of River needs the URL of a PostgreSQL database in COTERIE_POSTGRES. It uses a temporary schema there.
func BenchmarkMQ(b *testing.B) {
	mqCompare(b, "work=queue/nodes=3", mqQueue(3),
		mqRow{"jetstream", mqJetStreamQueue(3, true)}, mqRow{"jetstream-default", mqJetStreamQueue(3, false)})
	mqCompare(b, "work=queue/nodes=1", mqQueue(1), mqRow{"river", mqRiver},
		mqRow{"goqite", mqGoqite}, mqRow{"goqite-default", mqGoqiteDefault},
		mqRow{"jetstream", mqJetStreamQueue(1, true)}, mqRow{"jetstream-default", mqJetStreamQueue(1, false)})
	mqCompare(b, "work=append/nodes=3", mqAppend(100),
		mqRow{"jetstream", mqJetStreamAppend(true)}, mqRow{"jetstream-default", mqJetStreamAppend(false)})
	for _, size := range []int{1, 10, 100, 1000} {
		mqCompare(b, fmt.Sprintf("work=batches/size=%d", size), mqAppend(size))
	}
	mqCompare(b, "work=read", mqRead, mqRow{"jetstream", mqJetStreamRead})
	mqCompare(b, "work=match", mqMatch, mqRow{"gsl", mqMatchGSL})
	b.Run("work=memory/impl=jetstream", mqJetStreamMemory)
	b.Run("work=memory/impl=coterie", mqMemory)
	b.Run("work=snapshot/impl=coterie", mqSnapshot)
}

func mqCompare(b *testing.B, work string, ours func(*testing.B) float64, peers ...mqRow) {
	rates := map[string]float64{}
	for _, peer := range peers {
		b.Run(work+"/impl="+peer.impl, func(b *testing.B) { rates[peer.impl] = peer.run(b) })
	}
	b.Run(work+"/impl=coterie", func(b *testing.B) {
		rate := ours(b)
		for impl, theirs := range rates {
			b.ReportMetric(rate/theirs, "x-"+impl)
		}
	})
}

func mqCheck(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func mqSize(usual, short int) int {
	if testing.Short() {
		return short
	}
	return usual
}

func mqRate(b *testing.B, perLoop int) float64 {
	rate := float64(b.N*perLoop) / b.Elapsed().Seconds()
	b.ReportMetric(rate, "msgs/s")
	return rate
}

// mqProduce shares the calls among the producers, and returns the duration of each call.
func mqProduce(b *testing.B, calls int, call func() error) []time.Duration {
	var producers errgroup.Group
	took := make([]time.Duration, calls)
	for first := range mqClients {
		producers.Go(func() (err error) {
			for i := first; i < calls && err == nil; i += mqClients {
				begun := time.Now()
				err = call()
				took[i] = time.Since(begun)
			}
			return err
		})
	}
	mqCheck(b, producers.Wait())
	return took
}

// mqJobs measures publish, take and acknowledge. The workers call done after each confirmed acknowledgement.
func mqJobs(b *testing.B, publish func() error, work func(ctx context.Context, done func()) error) float64 {
	jobs := mqSize(2000, 16)
	acknowledged := make(chan struct{}, 2*jobs)
	ctx, stop := context.WithCancel(b.Context())
	workers, ctx := errgroup.WithContext(ctx)
	defer workers.Wait()
	defer stop()
	workers.Go(func() error { return work(ctx, func() { acknowledged <- struct{}{} }) })
	for b.Loop() {
		mqProduce(b, jobs, publish)
		for range jobs {
			select {
			case <-acknowledged:
			case <-ctx.Done():
				b.Fatal(context.Cause(ctx))
			}
		}
	}
	return mqRate(b, jobs)
}

func mqBatches(b *testing.B, size int, publish func() error) float64 {
	calls := mqSize(4*mqClients, 2)
	var took []time.Duration
	for b.Loop() {
		took = append(took, mqProduce(b, calls, publish)...)
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-us")
	return mqRate(b, calls*size)
}

// mqStart starts a cluster, and returns a client at the leader with the leader's store.
func mqStart(tb testing.TB, nodes int, d mq.Declaration) (*mq.Client, *mqTimedStore) {
	voters := map[coterie.NodeID]string{}
	for i := range nodes {
		voters[coterie.NodeID(fmt.Sprint("n", i))] = testkit.Address(tb)
	}
	clients, stores := map[coterie.NodeID]*mq.Client{}, map[coterie.NodeID]*mqTimedStore{}
	for id := range voters {
		store, err := mq.New(mq.Config{})
		mqCheck(tb, err)
		stores[id] = &mqTimedStore{Store: store}
		node, err := raft.Start(raft.Config{
			ID: id, Voters: voters, Dir: tb.TempDir(), StateMachine: stores[id],
			ElectionTimeout: time.Duration(mqSize(1000, 300)) * time.Millisecond,
		})
		mqCheck(tb, err)
		tb.Cleanup(func() { node.Close() })
		stores[id].node = node
		clients[id], err = mq.NewClient(mq.ClientConfig{Replica: mq.Watchable(node, store)})
		mqCheck(tb, err)
	}
	for {
		mqCheck(tb, clients["n0"].Declare(tb.Context(), d))
		if leader := stores["n0"].node.Status().Leader; leader != "" {
			return clients[leader], stores[leader]
		}
	}
}

// mqTimedStore records the longest call on the applying goroutine while timing is set.
type mqTimedStore struct {
	*mq.Store
	node    *raft.Node
	timing  atomic.Bool
	longest atomic.Int64
}

func (s *mqTimedStore) record(begun time.Time) {
	if s.timing.Load() {
		s.longest.Store(max(s.longest.Load(), int64(time.Since(begun))))
	}
}

func (s *mqTimedStore) Apply(e coterie.Entry) []byte {
	defer s.record(time.Now())
	return s.Store.Apply(e)
}

func (s *mqTimedStore) Snapshot() (func(io.Writer) error, error) {
	defer s.record(time.Now())
	return s.Store.Snapshot()
}

var (
	mqJobQueue = mq.Queue{Name: "jobs", Topics: []string{"order.>"}}
	mqEventLog = mq.Log{Name: "events", Topics: []string{"order.>"}, MaxMessages: 200_000}
)

func mqPublisher(b *testing.B, broker mq.Broker, size int) func() error {
	batch := slices.Repeat([]mq.Message{{Topic: mqTopic, Body: mqBody}}, size)
	return func() error { return mq.Publish(b.Context(), broker, batch...) }
}

type mqAckCounter struct {
	mq.Broker
	done func()
}

func (c mqAckCounter) Commit(ctx context.Context, batch mq.Batch) (mq.Receipt, error) {
	receipt, err := c.Broker.Commit(ctx, batch)
	for i := 0; err == nil && i < len(batch.Ack); i++ {
		c.done()
	}
	return receipt, err
}

func mqQueue(nodes int) func(*testing.B) float64 {
	return func(b *testing.B) float64 {
		broker, _ := mqStart(b, nodes, mqJobQueue)
		return mqJobs(b, mqPublisher(b, broker, 1), func(ctx context.Context, done func()) error {
			return mq.Work(ctx, mqAckCounter{broker, done}, "jobs", mqClients, func(context.Context, mq.Delivery) error { return nil })
		})
	}
}

func mqAppend(size int) func(*testing.B) float64 {
	return func(b *testing.B) float64 {
		broker, _ := mqStart(b, 3, mqEventLog)
		return mqBatches(b, size, mqPublisher(b, broker, size))
	}
}

func mqStored() int { return mqSize(100_000, 1000) }

func mqRead(b *testing.B) float64 {
	broker, _ := mqStart(b, 1, mqEventLog)
	mqProduce(b, mqStored()/100, mqPublisher(b, broker, 100))
	for b.Loop() {
		for read := 0; read < mqStored(); {
			records, err := broker.Read(b.Context(), mq.Read{Log: "events", From: uint64(read + 1)})
			mqCheck(b, err)
			read += len(records)
		}
	}
	return mqRate(b, mqStored())
}

// mqMatching matches topics against 10,000 patterns. Each topic meets one pattern.
func mqMatching(b *testing.B, add func(pattern string, value int), match func(topic string) int) float64 {
	topics := make([]string, 10_000)
	for i := range topics {
		add(fmt.Sprintf([]string{"shop%d.order%d.eu.paid", "shop%d.order%d.*.paid", "shop%d.order%d.>"}[i%3], i/100, i), i)
		topics[i] = fmt.Sprintf("shop%d.order%d.eu.paid", i/100, i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i = (i + 1) % len(topics) {
		if match(topics[i]) != i {
			b.Fatal("wrong match for ", topics[i])
		}
	}
	return mqRate(b, 1)
}

func mqMatch(b *testing.B) float64 {
	tree, found := new(topic.Tree[int]), make([]int, 0, 8)
	return mqMatching(b, tree.Add, func(topic string) int { return tree.Match(found, topic)[0] })
}

func mqMatchGSL(b *testing.B) float64 {
	list, found := gsl.NewSublist[int](), 0
	note := func(value int) { found = value }
	return mqMatching(b, func(pattern string, value int) { mqCheck(b, list.Insert(pattern, value)) }, func(topic string) int {
		list.Match(topic, note)
		return found
	})
}

// mqFreed reports the memory that drop frees for each message, beside its body. So buffers and the raft log do not count.
func mqFreed(b *testing.B, fill func() (drop func() error)) {
	var freed float64
	for b.Loop() {
		drop := fill()
		full := crdtHeap()
		mqCheck(b, drop())
		freed = float64(full) - float64(crdtHeap())
	}
	b.ReportMetric(freed/float64(mqStored())-float64(len(mqBody)), "heap-B")
}

func mqMemory(b *testing.B) {
	mqFreed(b, func() func() error {
		broker, _ := mqStart(b, 1, mqJobQueue)
		mqProduce(b, mqStored()/100, mqPublisher(b, broker, 100))
		return func() error { return broker.Delete(b.Context(), "jobs") }
	})
}

// mqSnapshot publishes while a node writes a snapshot of 1,000,000 messages.
func mqSnapshot(b *testing.B) {
	broker, store := mqStart(b, 1, mqJobQueue)
	mqProduce(b, mqSize(1000, 10), mqPublisher(b, broker, 1000))
	publish := mqPublisher(b, broker, 1)
	store.timing.Store(true)
	for b.Loop() {
		mqCheck(b, publish())
		written := make(chan error, 1)
		go func() { written <- store.node.Snapshot(b.Context()) }()
		for len(written) == 0 {
			mqCheck(b, publish())
		}
		mqCheck(b, <-written)
	}
	b.ReportMetric(float64(store.longest.Load())/1e3, "pause-us")
}
