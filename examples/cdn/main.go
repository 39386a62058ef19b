// Cdn runs one origin and five edges that share a cache, and compares the three kinds of coherence.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/transport"
)

const about = `One origin and five edges serve pages with a Zipf distribution, all in this process.
A page changes again and again, an edge is killed, and a sixth edge joins.
The program exits 1 if an edge serves a page that is too old, or if a page is loaded twice at once.`

func main() {
	push := flag.Bool("push", false, "fill the edges ahead of the readers")
	trace := flag.String("trace", "", "print the hit ratio of each policy by size for this `FILE`: one key a line, plain or .gz")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	var err error
	if *trace != "" {
		err = comparePolicies(*trace)
	} else {
		err = compareCoherence(*push)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "cdn:", err)
		os.Exit(1)
	}
}

const (
	lease = time.Second
	ttl   = time.Second
)

// edge is one cache node with its connection to the other edges.
type edge struct {
	*fleet.Node[page]
	link coterie.Transport
}

// cdn is one fleet in front of one site.
type cdn struct {
	coherence fleet.Coherence
	push      bool
	site      *site
	network   *transport.Network
	edges     map[coterie.NodeID]*edge
	live      atomic.Pointer[[]coterie.NodeID] // stands for a failure detector, which Timed needs
}

func newCDN(coherence fleet.Coherence, push bool) *cdn {
	c := &cdn{
		coherence: coherence, push: push, site: &site{},
		network: transport.NewNetwork(transport.NetworkConfig{}), edges: map[coterie.NodeID]*edge{},
	}
	if coherence == fleet.Timed {
		c.site.grace = ttl
	}
	return c
}

// deploy starts the listed edges that are new. The function dial connects an edge to the master.
func (c *cdn) deploy(ids []coterie.NodeID, dial func(coterie.NodeID) coterie.Replica) (err error) {
	c.live.Store(&ids)
	for _, id := range ids {
		if c.edges[id] != nil {
			continue
		}
		e := &edge{link: c.network.Join(id)}
		cfg := fleet.Config[page]{Transport: e.link, Coherence: c.coherence, MaxBytes: 1 << 20, Lease: lease, Load: c.site.origin.fetch}
		if c.coherence == fleet.Timed {
			cfg.TTL, cfg.Nodes = ttl, func() []coterie.NodeID { return *c.live.Load() }
		} else {
			cfg.Master = dial(id)
		}
		if e.Node, err = fleet.Start(cfg); err != nil {
			return err
		}
		c.edges[id] = e
	}
	return nil
}

// prepare fills the edges for -push. Under Timed it first waits for equal node lists, because two lists can name two homes
// for a page. The other fleets get their readers while the list is still changing.
func (c *cdn) prepare(ctx context.Context, ids []coterie.NodeID) error {
	for _, id := range ids {
		for c.coherence == fleet.Timed && !slices.Equal(c.edges[id].View().Nodes, ids) {
			if err := ctx.Err(); err != nil {
				return fmt.Errorf("%s has an old node list: %w", id, err)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
	if !c.push {
		return nil
	}
	before := c.site.origin.requests.Load()
	var group errgroup.Group
	for _, id := range ids {
		for number := range pages {
			group.Go(func() error { return c.edges[id].Prefetch(ctx, pathOf(number)) })
		}
	}
	err := group.Wait()
	c.site.pushed += c.site.origin.requests.Load() - before
	return err
}

type page struct {
	Path    string
	Version int
}

func pathOf(number int) string { return "/" + strconv.Itoa(number) }
