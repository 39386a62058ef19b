// Rpc shows the outcome of calls when connections are killed. A client pays bills at two servers, and its connections
// are cut now and then. Some are cut before a request has left, others before its response has arrived. For each
// semantics it prints how many payments were made once, twice or not at all, and the results that the client saw. Then
// it compares the speed of calls over plain connections and over mutual TLS.
//
//	go run ./examples/rpc
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/coterie-go/coterie/transport/rpc"
)

const about = "Cuts connections during payments and counts which payments were made once, twice or not at all, for each semantics of a call."

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if err := errors.Join(killed(ctx), measured(ctx)); err != nil {
		fmt.Fprintln(os.Stderr, "rpc:", err)
		os.Exit(1)
	}
}

// bank is a server that counts how often each payment was made.
type bank struct {
	server *rpc.Server
	addr   string

	mu   sync.Mutex
	made map[int]int
}

func openBank(cfg rpc.ServerConfig) (*bank, error) {
	b := &bank{made: make(map[int]int)}
	var err error
	if b.server, err = rpc.NewServer(cfg); err != nil {
		return nil, err
	}
	rpc.Handle(b.server, "pay", func(_ context.Context, payment int) (string, error) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.made[payment]++
		return fmt.Sprintf("paid %d", payment), nil
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b.addr = l.Addr().String()
	go func() { _ = b.server.Serve(l) }() // until Close
	return b, nil
}

// customer is the client of one bank.
type customer struct{ *rpc.Client }

// newCustomer connects by dial. With rpc.AtMostOnce, a payment is repeated after a lost connection and still made only once.
func newCustomer(semantics rpc.Semantics, dial func(context.Context) (net.Conn, error)) (customer, error) {
	client, err := rpc.NewClient(rpc.ClientConfig{
		Options: rpc.Options{Semantics: semantics}, Dial: dial,
		RetryRate: 1000, // for the trial, in which half of the calls fail at first; a service keeps the default
	})
	return customer{client}, err
}

// pay makes one payment. After an error that wraps coterie.ErrUnknownOutcome, the bank may have made it.
func (c customer) pay(ctx context.Context, payment int) error {
	_, err := rpc.Call[int, string](ctx, c.Client, "pay", payment)
	return err
}
