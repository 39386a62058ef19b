// Command dynamo keeps shopping carts on five nodes without a leader, as in the Dynamo paper. It demonstrates these
// features:
//   - A cart accepts adds on both sides of a partition, and its readers merge the siblings.
//   - Hints for a dead node are delivered when it is up again.
//   - Anti-entropy refills a node that lost all its data, and the program counts the transferred bytes.
//
// It exits with status 1 if an add was lost, a replica differs or a hint was not delivered.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

const about = "Keeps shopping carts on five nodes without a leader, through a partition, a dead node and an emptied node. Exits 1 if an add is lost."

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, 25*time.Second)
	defer cancel()
	if err := run(ctx, printer{os.Stdout}); err != nil {
		fmt.Fprintln(os.Stderr, "dynamo:", err)
		os.Exit(1)
	}
}

var names = []coterie.NodeID{"ams", "fra", "lon", "nyc", "sin"}

// cluster is the five nodes, and the counts of their events.
type cluster struct {
	network  *transport.Network
	nodes    map[coterie.NodeID]*leaderless.Node
	links    map[coterie.NodeID]coterie.Transport
	journals map[coterie.NodeID]*host.MemoryJournal

	mu        sync.Mutex // guards the fields below
	delivered int
	expired   int
	idle      uint64 // bytes of the newest round of anti-entropy in which nothing differed
	refilled  bool
}

func (c *cluster) start(id coterie.NodeID) error {
	ring, err := hashring.New(hashring.Config[coterie.NodeID]{Partitions: 256}, names...)
	if err != nil {
		return err
	}
	c.links[id] = c.network.Join(id)
	c.nodes[id], err = leaderless.Start(leaderless.Config{
		ID: id, Ring: ring, Sloppy: true, // the paper's choice: a cart can always be written
		Timeout: time.Second, HintAfter: 100 * time.Millisecond, SyncEvery: 500 * time.Millisecond,
		Transport: c.links[id], Journal: c.journals[id], Handle: c.event,
	})
	return err
}

func (c *cluster) stop(id coterie.NodeID) error {
	if c.nodes[id] == nil {
		return nil
	}
	err := errors.Join(c.nodes[id].Close(), c.links[id].Close())
	c.nodes[id] = nil
	return err
}

// union merges the siblings of a cart: the result has every item of any sibling.
func union(siblings [][]byte) []byte {
	var items []string
	for _, s := range siblings {
		items = append(items, strings.Fields(string(s))...)
	}
	slices.Sort(items)
	return []byte(strings.Join(slices.Compact(items), " "))
}

// add puts an item into a cart through one node: read, merge, write.
func (c *cluster) add(ctx context.Context, id coterie.NodeID, cart, item string) error {
	v, err := c.nodes[id].Get(ctx, cart)
	if err != nil {
		return err
	}
	return c.nodes[id].Put(ctx, cart, union(append(v.Siblings, []byte(item))), v.Context)
}

// anyhow repeats an operation that failed because one of its nodes has just stopped. A cart is a set, so adding an item
// twice does no harm.
func (c *cluster) anyhow(ctx context.Context, f func() error) error {
	for {
		err := f()
		if !errors.Is(err, coterie.ErrNoQuorum) || ctx.Err() != nil {
			return err
		}
	}
}
