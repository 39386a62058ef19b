package benchmarks

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/internal/testkit"
)

// mqJetStream starts one server for each replica, creates the stream, and connects to its leader.
func mqJetStream(b *testing.B, syncAlways bool, cfg jetstream.StreamConfig) (jetstream.JetStream, jetstream.Stream) {
	if cfg.Replicas > 1 && testing.Short() {
		b.Skip("a JetStream cluster takes seconds to start")
	}
	var routes []string
	for range cfg.Replicas {
		routes = append(routes, testkit.Address(b))
	}
	clients := map[string]jetstream.JetStream{}
	for i, route := range routes {
		options := &server.Options{
			ServerName: fmt.Sprint("n", i), Host: "127.0.0.1", Port: server.RANDOM_PORT, NoLog: true, NoSigs: true,
			JetStream: true, StoreDir: b.TempDir(), SyncAlways: syncAlways,
		}
		if cfg.Replicas > 1 {
			options.Cluster = server.ClusterOpts{Name: "bench", Host: "127.0.0.1", Port: int(netip.MustParseAddrPort(route).Port())}
			options.Routes = server.RoutesFromStr("nats://" + strings.Join(routes, ",nats://"))
		}
		clients[options.ServerName] = mqJetStreamServer(b, options)
	}
	cfg.Name, cfg.Subjects = "bench", []string{"order.>"}
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) { // until the servers have a leader
		ctx, cancel := context.WithTimeout(b.Context(), time.Second)
		js := clients["n0"]
		stream, err := js.CreateStream(ctx, cfg)
		if cancel(); err != nil && time.Now().Before(end) {
			continue
		}
		mqCheck(b, err)
		if cluster := stream.CachedInfo().Cluster; cluster != nil && clients[cluster.Leader] != nil {
			js = clients[cluster.Leader]
		}
		stream, err = js.Stream(b.Context(), cfg.Name)
		mqCheck(b, err)
		return js, stream
	}
}

func mqJetStreamServer(b *testing.B, options *server.Options) jetstream.JetStream {
	s, err := server.NewServer(options)
	mqCheck(b, err)
	b.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if s.Start(); !s.ReadyForConnections(time.Minute) {
		b.Fatal("the NATS server does not start")
	}
	conn, err := nats.Connect(s.ClientURL(), nats.InProcessServer(s), nats.Timeout(time.Minute))
	mqCheck(b, err)
	b.Cleanup(conn.Close)
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(1<<16), jetstream.WithPublishAsyncTimeout(time.Minute),
		jetstream.WithDefaultTimeout(time.Minute))
	mqCheck(b, err)
	return js
}

func mqJetStreamPublisher(js jetstream.JetStream, size int) func() error {
	return func() (err error) {
		futures := make([]jetstream.PubAckFuture, size)
		for i := 0; i < size && err == nil; i++ {
			futures[i], err = js.PublishAsync(mqTopic, mqBody)
		}
		for i := 0; i < size && err == nil; i++ {
			select {
			case <-futures[i].Ok():
			case err = <-futures[i].Err():
			}
		}
		return err
	}
}

// mqPool runs the acknowledgements of a peer on the workers. The function next waits for a message, and returns its acknowledgement.
func mqPool(ctx context.Context, done func(), next func(context.Context) (ack func() error, err error)) error {
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(mqClients)
	for ctx.Err() == nil {
		ack, err := next(ctx)
		workers.Go(func() error {
			if err != nil {
				return err
			}
			if err = ack(); err == nil {
				done()
			}
			return err
		})
	}
	return workers.Wait()
}

func mqJetStreamQueue(nodes int, syncAlways bool) func(*testing.B) float64 {
	return func(b *testing.B) float64 {
		js, stream := mqJetStream(b, syncAlways, jetstream.StreamConfig{Replicas: nodes, Retention: jetstream.WorkQueuePolicy})
		consumer, err := stream.CreateConsumer(b.Context(), jetstream.ConsumerConfig{Durable: "workers"})
		mqCheck(b, err)
		messages, err := consumer.Messages()
		mqCheck(b, err)
		defer messages.Stop()
		return mqJobs(b, mqJetStreamPublisher(js, 1), func(ctx context.Context, done func()) error {
			return mqPool(ctx, done, func(ctx context.Context) (func() error, error) {
				m, err := messages.Next(jetstream.NextContext(ctx))
				return func() error { return m.DoubleAck(ctx) }, err
			})
		})
	}
}

func mqJetStreamAppend(syncAlways bool) func(*testing.B) float64 {
	return func(b *testing.B) float64 {
		js, _ := mqJetStream(b, syncAlways, jetstream.StreamConfig{Replicas: 3})
		return mqBatches(b, 100, mqJetStreamPublisher(js, 100))
	}
}

func mqJetStreamRead(b *testing.B) float64 {
	js, stream := mqJetStream(b, false, jetstream.StreamConfig{Replicas: 1})
	mqProduce(b, mqStored()/100, mqJetStreamPublisher(js, 100))
	for b.Loop() {
		consumer, err := stream.OrderedConsumer(b.Context(), jetstream.OrderedConsumerConfig{})
		mqCheck(b, err)
		messages, err := consumer.Messages(jetstream.PullMaxMessages(1000))
		for i := 0; i < mqStored() && err == nil; i++ {
			_, err = messages.Next()
		}
		mqCheck(b, err)
		messages.Stop()
	}
	return mqRate(b, mqStored())
}

func mqJetStreamMemory(b *testing.B) {
	mqFreed(b, func() func() error {
		js, stream := mqJetStream(b, false, jetstream.StreamConfig{Replicas: 1, Storage: jetstream.MemoryStorage})
		mqProduce(b, mqStored()/100, mqJetStreamPublisher(js, 100))
		return func() error { return stream.Purge(b.Context()) }
	})
}
