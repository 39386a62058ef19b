package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
)

const newPrice = 12

// stoppable is a backend that can have an outage.
type stoppable interface {
	backend
	stop()
	start() error
}

func run(gossip, serve bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	limited, cancel := context.WithTimeout(ctx, 28*time.Second)
	defer cancel()
	open := openStore
	if gossip {
		open = openGossip
	}
	b, err := open(limited)
	if err != nil {
		return err
	}
	defer b.close()
	t := newTally()
	s := &shop{backend: b, servers: map[string]*server{}, place: t.ran}
	defer func() {
		for name := range s.servers {
			s.remove(name)
		}
	}()

	var wg sync.WaitGroup
	wg.Go(func() {
		for pause(ctx, time.Second) {
			fmt.Println(t.line())
		}
	})
	results := make(chan error, 2)
	for _, name := range []string{"client-1", "client-2"} {
		wg.Go(func() { results <- runClient(ctx, b, name, t.record) })
	}
	if err = s.play(limited, b, t); err == nil && serve {
		<-ctx.Done()
	}
	stop()
	wg.Wait()
	if err = errors.Join(err, <-results, <-results, t.verdict()); err == nil {
		fmt.Println("No call that may be repeated failed, and no order ran twice.")
	}
	return err
}

// play runs the script.
func (s *shop) play(ctx context.Context, b stoppable, t *tally) error {
	for _, step := range []struct {
		title string
		do    func() error
	}{
		{"start three servers", func() error { return s.launch(ctx, "a", "b", "c") }},
		{"scale to five servers", func() error { return s.launch(ctx, "d", "e") }},
		{"kill b", func() error { s.remove("b"); return nil }},
		{"restart all servers in turn", func() error { return s.restartAll(ctx) }},
		{"stop the registry for 5 s", func() error {
			b.stop()
			pause(ctx, 5*time.Second)
			fmt.Println("-- start the registry again")
			return b.start()
		}},
		{"change the price", func() error {
			if err := b.setPrice(ctx, newPrice); err != nil {
				return err
			}
			return await(ctx, func() bool { return t.quoted(newPrice) == len(s.servers) })
		}},
	} {
		fmt.Println("--", step.title)
		if err := step.do(); err != nil || !pause(ctx, time.Second) {
			return fmt.Errorf("%s: %w", step.title, cmp.Or(err, ctx.Err()))
		}
	}
	return nil
}

func (s *shop) restartAll(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(s.servers)) {
		if err := errors.Join(s.shutDown(ctx, name), s.launch(ctx, name)); err != nil {
			return err
		}
	}
	return nil
}

// pause returns false if ctx is done before the duration.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func await(ctx context.Context, condition func() bool) error {
	for !condition() {
		if !pause(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
	return nil
}

// launch starts servers, and waits until each gets calls.
func (s *shop) launch(ctx context.Context, names ...string) error {
	for _, name := range names {
		if err := s.serve(ctx, name); err != nil {
			return err
		}
		if err := await(ctx, s.servers[name].called.Load); err != nil {
			return err
		}
	}
	return nil
}

// rememberedOrders bounds the memory of a run with -serve.
const rememberedOrders = 1 << 20

// tally counts the outcomes of all calls.
type tally struct {
	mu              sync.Mutex
	calls           map[string]int // by server, since the last line
	failed, unknown int            // since the last line
	prices          map[string]int // the last price of each server
	price           int            // the price in the last response
	orders          map[string]bool
	err             error // the first violation
}

func newTally() *tally {
	return &tally{calls: map[string]int{}, prices: map[string]int{}, orders: map[string]bool{}}
}

func (t *tally) ran(order string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.orders[order] {
		t.err = cmp.Or(t.err, fmt.Errorf("order %s ran twice", order))
	}
	if len(t.orders) == rememberedOrders {
		clear(t.orders)
	}
	t.orders[order] = true
}

func (t *tally) record(a response, err error, repeatable bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		t.calls[a.Server]++
		t.prices[a.Server], t.price = a.Price, a.Price
	case !repeatable && errors.Is(err, coterie.ErrUnknownOutcome): // its server died
		t.unknown++
	default:
		t.failed++
		t.err = cmp.Or(t.err, fmt.Errorf("a call failed: %w", err))
	}
}

// quoted returns how many servers answer with a price.
func (t *tally) quoted(price int) (servers int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.prices {
		if p == price {
			servers++
		}
	}
	return servers
}

// line describes the calls since the last line.
func (t *tally) line() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var b strings.Builder
	for _, name := range []string{"a", "b", "c", "d", "e"} {
		fmt.Fprintf(&b, "%s=%-5d", name, t.calls[name])
	}
	fmt.Fprintf(&b, " failed=%d  outcome-unknown=%d  price=%d", t.failed, t.unknown, t.price)
	t.calls, t.failed, t.unknown = map[string]int{}, 0, 0
	return b.String()
}

func (t *tally) verdict() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.err
}
