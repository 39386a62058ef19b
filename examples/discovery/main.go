// Discovery runs a service through a deploy, a crash and an outage of its registry, while two clients keep calling it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/membership/registry"
	"github.com/coterie-go/coterie/transport/rpc"
)

const about = `Runs three servers of the service "orders", two clients, and a registry on three nodes.
It scales to five servers, kills one, restarts all in turn, stops the registry for 5 s, and changes a setting.
It exits 1 if a call that may be repeated failed, or if an order ran twice.`

// backend is the system behind the registry: a replicated store, or gossip.
type backend interface {
	join(ctx context.Context, name string) (*process, error)
	setPrice(ctx context.Context, price int) error
	close()
}

// process is the access of one server or client to the backend.
type process struct {
	registry registry.Registry
	price    func() int // the live setting
	exit     func()     // disconnects without a goodbye
}

const firstPrice = 10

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

// shop has the running servers of the service.
type shop struct {
	backend backend
	servers map[string]*server
	place   func(order string) // carries out an order
}

type server struct {
	*process
	rpc          *rpc.Server
	registration *registry.Registration
	called       atomic.Bool
}

type response struct {
	Server string
	Price  int
}

// serve starts one server on a new port, and registers it.
func (s *shop) serve(ctx context.Context, name string) (err error) {
	srv := new(server)
	if srv.rpc, err = rpc.NewServer(rpc.ServerConfig{}); err != nil {
		return err
	}
	if srv.process, err = s.backend.join(ctx, name); err != nil {
		return err
	}
	s.servers[name] = srv
	quote := func() response {
		srv.called.Store(true)
		time.Sleep(10 * time.Millisecond) // the work, so that a crash meets calls in progress
		return response{name, srv.price()}
	}
	rpc.Handle(srv.rpc, "quote", func(context.Context, string) (response, error) { return quote(), nil })
	rpc.Handle(srv.rpc, "place", func(_ context.Context, order string) (response, error) {
		s.place(order)
		return quote(), nil
	})
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	go func() { _ = srv.rpc.Serve(listener) }()
	srv.registration, err = srv.registry.Register(ctx, registry.Instance{Service: "orders", ID: name, Addr: listener.Addr().String()})
	return err
}

// shutDown stops a server as a deploy does: first the goodbye, then the calls in progress.
func (s *shop) shutDown(ctx context.Context, name string) error {
	defer s.remove(name)
	return errors.Join(s.servers[name].registration.Close(ctx), s.servers[name].rpc.Shutdown(ctx))
}

// remove closes a server at once.
func (s *shop) remove(name string) {
	_ = s.servers[name].rpc.Close()
	s.servers[name].exit()
	delete(s.servers, name)
}

// runClient calls the service until ctx is done, and passes each outcome to record. A quote may be repeated.
// An order must not run twice.
func runClient(ctx context.Context, b backend, name string, record func(a response, err error, repeatable bool)) error {
	p, err := b.join(ctx, name)
	if err != nil {
		return err
	}
	defer p.exit()
	quotes, err := rpc.NewClient(rpc.ClientConfig{
		Servers: registry.Servers(p.registry, registry.Query{Service: "orders"}),
		Options: rpc.Options{Semantics: rpc.AtLeastOnce},
	})
	if err != nil {
		return err
	}
	defer func() { _ = quotes.Close() }()
	orders, err := quotes.With(rpc.Options{Semantics: rpc.AtMostOnce})
	if err != nil {
		return err
	}
	var count atomic.Int64
	call := func(client *rpc.Client, method string) {
		limited, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		a, err := rpc.Call[string, response](limited, client, method, fmt.Sprint(name, "/", count.Add(1)))
		if ctx.Err() == nil {
			record(a, err, client == quotes)
		}
	}
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				call(quotes, "quote")
				call(orders, "place")
			}
		})
	}
	wg.Wait()
	return nil
}
