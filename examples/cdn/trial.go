package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/transport/host"
)

func compareCoherence(push bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), 28*time.Second)
	defer cancel()
	fmt.Printf("%d pages, %v for a request to the origin, a lease of %v, a TTL of %v for timed\n", pages, originDelay, lease, ttl)
	fmt.Print("Each fleet serves with five edges, then with one edge killed, then with a sixth edge.\n\n")
	group, ctx := errgroup.WithContext(ctx)
	direct := &site{}
	group.Go(func() error { return direct.browse(ctx, direct.origin.fetch) })
	var cdns []*cdn
	for _, coherence := range []fleet.Coherence{fleet.Invalidate, fleet.Update, fleet.Timed} {
		c := newCDN(coherence, push)
		cdns = append(cdns, c)
		group.Go(func() error {
			if err := c.run(ctx); err != nil {
				return fmt.Errorf("%v: %w", coherence, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	rows := []string{"cache\trequests\tat the origin\thit ratio\tp50\tp99\tmessages per change", "none\t" + direct.summary() + "\t-"}
	for _, c := range cdns {
		rows = append(rows, fmt.Sprintf("%v\t%s\t%.1f", c.coherence, c.site.summary(), c.messagesPerChange()))
	}
	return printTable(strings.Join(rows, "\n") + "\n\nNo edge served a page that was too old, and no page was loaded twice at once.")
}

func printTable(text string) error {
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	if _, err := fmt.Fprintln(table, text); err != nil {
		return err
	}
	return table.Flush()
}

type masterLink struct {
	coterie.Replica
	cut atomic.Bool
}

func (m *masterLink) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if m.cut.Load() {
		return nil, coterie.ErrClosed
	}
	return m.Replica.Propose(ctx, command)
}

// kill stops an edge without a word to the others.
func (e *edge) kill() error {
	e.master.cut.Store(true)
	return errors.Join(e.link.Close(), e.Close())
}

func (c *cdn) run(ctx context.Context) (err error) {
	master, err := raft.Start(raft.Config{
		ID: "master", Voters: map[coterie.NodeID]string{"master": ""}, StateMachine: &fleet.Master{},
		Transport: c.network.Join("master"), Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.deploy(master, nil), master.Close()) }()
	for _, ids := range [][]coterie.NodeID{
		{"e1", "e2", "e3", "e4", "e5"},
		{"e1", "e2", "e4", "e5"},
		{"e1", "e2", "e4", "e5", "e6"},
	} {
		if err := c.deploy(master, ids); err != nil {
			return err
		}
		if err := c.prepare(ctx, ids); err != nil {
			return err
		}
		if err := c.serve(ctx, ids); err != nil {
			return err
		}
	}
	return nil
}

// serve runs two readers at each edge, while an editor changes the front page.
func (c *cdn) serve(ctx context.Context, ids []coterie.NodeID) error {
	readers, browsing := errgroup.WithContext(ctx)
	for _, id := range slices.Repeat(ids, 2) {
		readers.Go(func() error { return c.site.browse(browsing, c.edges[id].Get) })
	}
	var editor errgroup.Group
	editor.Go(func() (err error) {
		for i := 0; err == nil && browsing.Err() == nil; i++ {
			err = c.site.change(ctx, c.edges[ids[i%len(ids)]].Delete)
			time.Sleep(50 * time.Millisecond)
		}
		return err
	})
	return errors.Join(readers.Wait(), editor.Wait())
}

func (c *cdn) messagesPerChange() float64 {
	var messages, writes uint64
	for _, e := range c.edges {
		m := e.Metrics()
		messages, writes = messages+m.WriteMessages, writes+m.Writes
	}
	return float64(messages) / float64(max(writes, 1))
}
