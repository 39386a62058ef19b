// Discovery runs a service through a deploy, a crash and an outage of its registry, while two clients keep calling it.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/membership/registry"
)

const about = `Runs three servers of the service "orders", two clients, and a registry on three nodes.
It scales to five servers, kills one, restarts all in turn, stops the registry for 5 s, and changes a setting.
It exits 1 if a call that may be repeated failed, or if an order ran twice.`

// backend is the system behind the registry: a replicated store, or gossip.
type backend interface {
	join(ctx context.Context, name string) (*process, error)
	setPrice(ctx context.Context, price int) error
	stop()
	start() error
	close()
}

// process is the access of one server or client to the backend.
type process struct {
	registry registry.Registry
	price    func() int // the live setting
	exit     func()     // disconnects without a goodbye
}

const firstPrice, newPrice = 10, 12

func main() {
	gossip := flag.Bool("gossip", false, "use swim and scuttlebutt instead of a replicated store")
	serve := flag.Bool("serve", false, "keep running after the script, until an interrupt")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	if err := run(*gossip, *serve); err != nil {
		fmt.Fprintln(os.Stderr, "discovery:", err)
		os.Exit(1)
	}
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
	s := &shop{backend: b, servers: map[string]*server{}, tally: newTally()}
	defer func() {
		for name := range s.servers {
			s.kill(name)
		}
	}()

	var wg sync.WaitGroup
	wg.Go(func() {
		for pause(ctx, time.Second) {
			fmt.Println(s.tally.line())
		}
	})
	results := make(chan error, 2)
	for _, name := range []string{"client-1", "client-2"} {
		wg.Go(func() { results <- runClient(ctx, b, name, s.tally) })
	}
	if err = s.play(limited); err == nil && serve {
		<-ctx.Done()
	}
	stop()
	wg.Wait()
	if err = errors.Join(err, <-results, <-results, s.tally.verdict()); err == nil {
		fmt.Println("No call that may be repeated failed, and no order ran twice.")
	}
	return err
}

// play runs the script.
func (s *shop) play(ctx context.Context) error {
	for _, step := range []struct {
		title string
		do    func() error
	}{
		{"start three servers", func() error { return s.launch(ctx, "a", "b", "c") }},
		{"scale to five servers", func() error { return s.launch(ctx, "d", "e") }},
		{"kill b", func() error { s.kill("b"); return nil }},
		{"restart all servers in turn", func() error { return s.restartAll(ctx) }},
		{"stop the registry for 5 s", func() error {
			s.backend.stop()
			pause(ctx, 5*time.Second)
			fmt.Println("-- start the registry again")
			return s.backend.start()
		}},
		{"change the price", func() error {
			if err := s.backend.setPrice(ctx, newPrice); err != nil {
				return err
			}
			return await(ctx, func() bool { return s.tally.quoted(newPrice) == len(s.servers) })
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

// pause returns false if ctx ends before the duration.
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
