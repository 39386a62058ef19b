package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/cache/fleet"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/metrics"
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

// killOthers stops each edge that is not listed, without a word to the master or the other edges.
func (c *cdn) killOthers(ids []coterie.NodeID, links map[coterie.NodeID]*masterLink) (err error) {
	for id, e := range c.edges {
		if slices.Contains(ids, id) {
			continue
		}
		if link := links[id]; link != nil { // Timed has no master
			link.cut.Store(true)
		}
		err = errors.Join(err, e.link.Close(), e.Close())
	}
	return err
}

func (c *cdn) run(ctx context.Context) (err error) {
	master, err := raft.Start(raft.Config{
		ID: "master", Voters: map[coterie.NodeID]string{"master": ""}, StateMachine: &fleet.Master{},
		Transport: c.network.Join("master"), Journal: &host.MemoryJournal{}, Snapshots: &host.MemorySnapshots{},
	})
	if err != nil {
		return err
	}
	links := map[coterie.NodeID]*masterLink{}
	dial := func(id coterie.NodeID) coterie.Replica {
		links[id] = &masterLink{Replica: master}
		return links[id]
	}
	defer func() { err = errors.Join(err, c.killOthers(nil, links), master.Close()) }()
	for _, ids := range [][]coterie.NodeID{
		{"e1", "e2", "e3", "e4", "e5"},
		{"e1", "e2", "e4", "e5"},
		{"e1", "e2", "e4", "e5", "e6"},
	} {
		if err := errors.Join(c.deploy(ids, dial), c.killOthers(ids, links)); err != nil {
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

const (
	pages       = 200
	frontPage   = "/0" // the most popular page, and the page that changes
	originDelay = 5 * time.Millisecond
	visit       = 400             // requests of one reader
	timeout     = 4 * time.Second // a reader then leaves early, so that the program also ends in time on a busy machine
)

// origin is a slow web server. It fails a request for a page that it is already sending.
type origin struct {
	version  atomic.Int64 // the version of the front page
	requests atomic.Int64
	sending  sync.Map
}

func (o *origin) fetch(_ context.Context, path string) (page, error) {
	if _, busy := o.sending.LoadOrStore(path, true); busy {
		return page{}, fmt.Errorf("%s was loaded twice at once", path)
	}
	defer o.sending.Delete(path)
	o.requests.Add(1)
	p := page{Path: path}
	if path == frontPage {
		p.Version = int(o.version.Load())
	}
	time.Sleep(originDelay)
	return p, nil
}

// site is an origin with its readers, which check each response.
type site struct {
	origin  origin
	grace   time.Duration // how long a page may be served after its change
	pushed  int64         // requests to the origin that no reader waited for
	latency metrics.Histogram

	mu           sync.Mutex
	acknowledged []time.Time // when version 1, 2, ... was acknowledged
}

// change edits the front page, and tells the cache.
func (s *site) change(ctx context.Context, invalidate func(context.Context, string) error) error {
	s.origin.version.Add(1)
	if err := invalidate(ctx, frontPage); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.acknowledged = append(s.acknowledged, time.Now())
	return nil
}

// browse is one reader.
func (s *site) browse(ctx context.Context, get func(context.Context, string) (page, error)) error {
	zipf := rand.NewZipf(rand.New(rand.NewPCG(rand.Uint64(), 0)), 1.1, 1, pages-1)
	for i, arrived := 0, time.Now(); i < visit && time.Since(arrived) < timeout; i++ {
		path, began := pathOf(int(zipf.Uint64())), time.Now()
		p, err := get(ctx, path)
		if err != nil {
			return err
		}
		s.latency.Record(time.Since(began))
		if late := s.sinceReplaced(p, began); late > s.grace {
			return fmt.Errorf("an edge served version %d of %s %v after its change", p.Version, path, late)
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}

func (s *site) sinceReplaced(p page, at time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.Path != frontPage || p.Version >= len(s.acknowledged) {
		return 0
	}
	return at.Sub(s.acknowledged[p.Version])
}

func (s *site) summary() string {
	requests, loads := s.latency.Count(), s.origin.requests.Load()
	return fmt.Sprintf("%d\t%d\t%.1f %%\t%v\t%v", requests, loads, 100*(1-float64(loads-s.pushed)/float64(requests)),
		s.latency.Quantile(0.5).Round(time.Microsecond), s.latency.Quantile(0.99).Round(time.Microsecond))
}
