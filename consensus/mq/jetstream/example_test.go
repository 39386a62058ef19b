package jetstream_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/jetstream"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// connect starts an embedded server. A service would pass the address of its cluster to nats.Connect.
func connect() (js natsjs.JetStream, stop func()) {
	dir, err := os.MkdirTemp("", "jetstream")
	check(err)
	s, err := server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: dir, NoSigs: true,
	})
	check(err)
	if s.Start(); !s.ReadyForConnections(time.Minute) {
		log.Fatal("the server does not start")
	}
	conn, err := nats.Connect(s.ClientURL(), nats.Timeout(time.Minute))
	check(err)
	js, err = natsjs.New(conn)
	check(err)
	return js, func() {
		conn.Close()
		s.Shutdown()
		s.WaitForShutdown()
		_ = os.RemoveAll(dir)
	}
}

func Example() {
	js, stop := connect()
	defer stop()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	broker, err := jetstream.New(ctx, jetstream.Config{JetStream: js})
	check(err)
	check(broker.Declare(ctx, mq.Queue{Name: "mail", Topics: []string{"order.*.paid"}}))
	check(mq.Publish(ctx, broker, mq.Message{Topic: "order.7.paid"}))
	deliveries, err := broker.Take(ctx, mq.Take{Queue: "mail", Wait: time.Minute})
	check(err)
	fmt.Println(deliveries[0].Topic)
	// Output: order.7.paid
}
