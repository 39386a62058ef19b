package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/leaderless"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// printer is the output. It ignores write errors.
type printer struct{ io.Writer }

func (p printer) printf(format string, args ...any) { _, _ = fmt.Fprintf(p, format, args...) }

// carts is the number of carts that are filled while a node is dead.
const carts = 40

func run(ctx context.Context, out printer) (err error) {
	c := &cluster{
		network:  transport.NewNetwork(transport.NetworkConfig{}),
		nodes:    map[coterie.NodeID]*leaderless.Node{},
		links:    map[coterie.NodeID]coterie.Transport{},
		journals: map[coterie.NodeID]*host.MemoryJournal{},
	}
	defer func() {
		for _, id := range names {
			err = errors.Join(err, c.stop(id))
		}
	}()
	for _, id := range names {
		c.journals[id] = new(host.MemoryJournal)
		if err := c.start(id); err != nil {
			return err
		}
	}
	for _, step := range []func(context.Context, printer) error{c.partition, c.deadNode, c.emptied} {
		if err := step(ctx, out); err != nil {
			return err
		}
	}
	return c.table(ctx, out)
}

// until waits for a condition.
func (c *cluster) until(ctx context.Context, what string, done func() (bool, error)) error {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, ctx.Err())
		case <-tick.C:
		}
	}
}

// settled waits until every hint is delivered.
func (c *cluster) settled(ctx context.Context) error {
	return c.until(ctx, "hints to come home", func() (bool, error) {
		for _, id := range names {
			s, err := c.nodes[id].Status(ctx)
			if err != nil || s.Hints > 0 {
				return false, err
			}
		}
		return true, nil
	})
}

// show prints one node's value of a cart.
func (c *cluster) show(ctx context.Context, out printer, id coterie.NodeID, cart string) (leaderless.Value, error) {
	v, err := c.nodes[id].Get(ctx, cart)
	if err != nil {
		return v, err
	}
	slices.SortFunc(v.Siblings, slices.Compare)
	out.printf("  read at %s: %q\n", id, v.Siblings)
	return v, nil
}

// partition fills one cart from both sides of a partition.
func (c *cluster) partition(ctx context.Context, out printer) error {
	const cart = "ada"
	out.printf("a cart, and a partition: ams fra | lon nyc sin\n")
	if err := c.add(ctx, "ams", cart, "milk"); err != nil {
		return err
	}
	left, right := names[:2], names[2:]
	for _, a := range left {
		for _, b := range right {
			c.network.Cut(a, b)
		}
	}
	for _, add := range []struct {
		at   coterie.NodeID
		item string
	}{{"ams", "eggs"}, {"sin", "bread"}, {"fra", "salt"}, {"nyc", "tea"}} {
		if err := c.anyhow(ctx, func() error { return c.add(ctx, add.at, cart, add.item) }); err != nil {
			return err
		}
	}
	for _, id := range []coterie.NodeID{"fra", "lon"} {
		if _, err := c.show(ctx, out, id, cart); err != nil {
			return err
		}
	}
	for _, a := range left {
		for _, b := range right {
			c.network.Heal(a, b)
		}
	}
	if err := c.settled(ctx); err != nil {
		return err
	}
	out.printf("healed\n")
	v, err := c.show(ctx, out, "lon", cart)
	if err != nil {
		return err
	}
	if err := c.nodes["lon"].Put(ctx, cart, union(v.Siblings), v.Context); err != nil {
		return err
	}
	v, err = c.show(ctx, out, "ams", cart)
	if err == nil && len(v.Siblings) != 1 {
		err = fmt.Errorf("%d siblings after the merge", len(v.Siblings))
	}
	return err
}

// deadNode fills carts while a node is down, and then restarts the node.
func (c *cluster) deadNode(ctx context.Context, out printer) error {
	const dead coterie.NodeID = "nyc"
	if err := c.stop(dead); err != nil {
		return err
	}
	for i := range carts {
		id := names[i%3]
		if err := c.anyhow(ctx, func() error { return c.add(ctx, id, fmt.Sprint("cart", i), "tea") }); err != nil {
			return err
		}
	}
	hints := 0
	err := c.until(ctx, "hints", func() (bool, error) {
		hints = 0
		for _, id := range names {
			if id != dead {
				s, err := c.nodes[id].Status(ctx)
				if err != nil {
					return false, err
				}
				hints += s.Hints
			}
		}
		return hints > 0, nil
	})
	if err != nil {
		return err
	}
	out.printf("%s is dead: %d carts filled, hints kept for it\n", dead, carts)
	if err := c.start(dead); err != nil {
		return err
	}
	if err := c.settled(ctx); err != nil {
		return err
	}
	s, err := c.nodes[dead].Status(ctx)
	out.printf("it is back: it holds %d carts, and nobody a hint\n", s.Keys)
	return err
}

// emptied deletes the data of one node and lets the others refill it.
func (c *cluster) emptied(ctx context.Context, out printer) error {
	const id coterie.NodeID = "fra"
	before, err := c.nodes[id].Status(ctx)
	if err != nil {
		return err
	}
	if err := c.nodes[id].Rebuild(ctx); err != nil {
		return err
	}
	err = c.until(ctx, "anti-entropy", func() (bool, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.refilled, nil
	})
	if err != nil {
		return err
	}
	m, err := c.nodes[id].Metrics(ctx)
	if err != nil {
		return err
	}
	after, err := c.nodes[id].Status(ctx)
	if err == nil && after.Keys < before.Keys {
		err = fmt.Errorf("%s had %d carts and has %d", id, before.Keys, after.Keys)
	}
	out.printf("%s was emptied: %d carts are back by anti-entropy, which has sent %d bytes from there\n", id, after.Keys, m.SyncBytes)
	return err
}

// table reads every cart from all its replicas, compares them, and prints the result.
func (c *cluster) table(ctx context.Context, out printer) error {
	lost, unequal := 0, 0
	wanted := map[string]string{"ada": "bread eggs milk salt tea"}
	for i := range carts {
		wanted[fmt.Sprint("cart", i)] = "tea"
	}
	for cart, want := range wanted {
		v, err := c.nodes["sin"].With(leaderless.Quorum{R: 3}).Get(ctx, cart)
		if err != nil {
			return err
		}
		switch {
		case string(union(v.Siblings)) != want:
			lost++
		case len(v.Siblings) != 1:
			unequal++
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	out.printf("\n%-40s %s\n", "what", "count")
	out.printf("%-40s %d\n", "carts", len(wanted))
	out.printf("%-40s %d\n", "carts that lack an add", lost)
	out.printf("%-40s %d\n", "carts with siblings left", unequal)
	out.printf("%-40s %d\n", "hints handed back", c.delivered)
	out.printf("%-40s %d\n", "hints expired", c.expired)
	out.printf("%-40s %d\n", "anti-entropy bytes when nothing differs", c.idle)
	if lost+unequal+c.expired > 0 || c.delivered == 0 || c.idle == 0 {
		return errors.New("the table shows what must not be")
	}
	return nil
}

// event counts the events of the nodes.
func (c *cluster) event(event any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e := event.(type) {
	case leaderless.HintDelivered:
		c.delivered++
	case leaderless.HintExpired:
		c.expired++
	case leaderless.Synced:
		if e.Keys == 0 {
			c.idle = e.Bytes
		}
	case leaderless.Rebuilt:
		c.refilled = true
	}
}
