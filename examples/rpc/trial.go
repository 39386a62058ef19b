package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/rpc"
)

const payments = 300 // at each of the two servers

// fragile is a connection that is killed after some writes: before the request has left, or when its response arrives. In
// the second case the server has made the payment, but the client does not learn of it.
type fragile struct {
	net.Conn
	left     int  // writes
	response bool // kill the response, not the request
	killed   atomic.Bool
}

var errKilled = errors.New("killed")

func (f *fragile) Write(b []byte) (int, error) {
	if f.left--; f.left > 0 {
		return f.Conn.Write(b)
	}
	f.killed.Store(true)
	if f.response {
		return f.Conn.Write(b)
	}
	_ = f.Close()
	return 0, errKilled
}

func (f *fragile) Read(b []byte) (int, error) {
	n, err := f.Conn.Read(b)
	if f.killed.Load() {
		_ = f.Close()
		return 0, errKilled
	}
	return n, err
}

// result counts the outcomes under one semantics.
type result struct{ answered, unknown, rejected, none, once, more int }

func killed(ctx context.Context) error {
	fmt.Printf("%d payments at each of two servers, whose connections are killed every few calls:\n\n", payments)
	fmt.Printf("%-15s %9s %8s %9s | %8s %6s %6s\n", "semantics", "answered", "unknown", "not done", "not made", "once", "twice+")
	for _, semantics := range []rpc.Semantics{rpc.Maybe, rpc.AtLeastOnce, rpc.AtMostOnce} {
		var sum result
		for range 2 {
			if err := payAll(ctx, semantics, &sum); err != nil {
				return err
			}
		}
		fmt.Printf("%-15v %9d %8d %9d | %8d %6d %6d\n", semantics, sum.answered, sum.unknown, sum.rejected, sum.none, sum.once, sum.more)
		if semantics != rpc.AtLeastOnce && sum.more > 0 {
			return fmt.Errorf("%v: %d payments were made twice", semantics, sum.more)
		}
		if semantics == rpc.AtLeastOnce && sum.none > 0 {
			return fmt.Errorf("%v: %d payments were not made", semantics, sum.none)
		}
		if semantics == rpc.AtMostOnce && sum.once != 2*payments {
			return fmt.Errorf("%v: %d payments were made once", semantics, sum.once)
		}
	}
	return nil
}

// payAll makes all payments at a new server.
func payAll(ctx context.Context, semantics rpc.Semantics, sum *result) error {
	b, err := openBank(rpc.ServerConfig{})
	if err != nil {
		return err
	}
	defer func() { _ = b.server.Close() }()
	dials := 0
	client, err := newCustomer(semantics, func(context.Context) (net.Conn, error) {
		raw, err := net.Dial("tcp", b.addr)
		dials++
		return &fragile{Conn: raw, left: 4 + dials%5, response: dials%2 == 0}, err
	})
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }()
	responses := make([]error, payments)
	for i := range payments {
		responses[i] = client.pay(ctx, i)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, err := range responses {
		switch {
		case err == nil:
			sum.answered++
		case errors.Is(err, coterie.ErrUnknownOutcome):
			sum.unknown++
		default:
			sum.rejected++
		}
		switch b.made[i] {
		case 0:
			sum.none++
		case 1:
			sum.once++
		default:
			sum.more++
		}
	}
	return nil
}
