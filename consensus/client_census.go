package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
)

// census asks all addresses of a Client for their cluster. It runs at Dial, and after a replica has rejected the Client's cluster.
// It takes at most about one TryTimeout, on goroutines of its own. A Client has at most one at a time.
type census struct {
	responded chan struct{} // closed when an address has responded, or the census has ended
	decided   chan struct{} // closed when the calls need not wait for further responses

	// Client.mu guards these fields.
	seen     sightings
	failures map[coterie.NodeID]error
}

// censusPause is the pause before a replica without a cluster is asked again. It is also the time for which the first address
// may lag behind the others, and still get the calls.
const censusPause = 50 * time.Millisecond

// recheckEvery is the time between two censuses of a Client whose cluster is not confirmed. The only address that has responded
// at Dial may be the wrong one.
const recheckEvery = 30 * time.Second

// reach runs a census, and returns as soon as one address has responded.
func (c *Client) reach(ctx context.Context) error {
	ctx, err := c.withToken(ctx)
	if err != nil {
		return err
	}
	s := c.startCensus(ctx)
	select {
	case <-s.responded:
	case <-ctx.Done():
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(s.seen) > 0 {
		return nil
	}
	var errs []error
	for _, node := range c.nodes {
		if err := s.failures[node]; err != nil && !retryable(err) {
			return err
		}
		errs = append(errs, s.failures[node])
	}
	return cmp.Or(errors.Join(errs...), fmt.Errorf("consensus: all replicas are %w: %w", errUnreachable, ctx.Err()))
}

// startCensus returns the running census, or starts one. The census takes only the values of ctx.
func (c *Client) startCensus(ctx context.Context) *census {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.census != nil {
		return c.census
	}
	s := &census{responded: make(chan struct{}), decided: make(chan struct{}), seen: sightings{}, failures: map[coterie.NodeID]error{}}
	if c.running.Err() != nil {
		close(s.responded)
		return s
	}
	c.census = s
	c.lastCensus = time.Now()
	c.background.Go(func() {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		defer cancel()
		defer context.AfterFunc(c.running, cancel)()
		c.runCensus(ctx, s)
	})
	return s
}

// awaitCluster returns the name of the cluster for a request. It waits for a census that may still choose the first cluster.
func (c *Client) awaitCluster(ctx context.Context) (uint64, error) {
	c.mu.Lock()
	cluster, s := c.choice.cluster, c.census
	recheck := cluster != 0 && !c.choice.confirmed() && time.Since(c.lastCensus) >= recheckEvery
	c.mu.Unlock()
	if recheck {
		c.startCensus(ctx)
	}
	if cluster == 0 && s != nil {
		select {
		case <-s.decided:
		case <-ctx.Done():
			return 0, fmt.Errorf("consensus: some replicas are %w, so the cluster is not known yet: %w", errUnreachable, ctx.Err())
		}
		c.mu.Lock()
		cluster = c.choice.cluster
		c.mu.Unlock()
	}
	return cmp.Or(cluster, noCluster), nil
}

// report is the result of one request of a census.
type report struct {
	node coterie.NodeID
	sighting
	err error
}

func (c *Client) runCensus(ctx context.Context, s *census) {
	reports := make(chan report, len(c.nodes))
	ask := func(node coterie.NodeID, after time.Duration) {
		c.background.Go(func() {
			_ = backoff.Sleep(ctx, after) // after an error the request fails too
			seen, err := c.sight(ctx, node)
			reports <- report{node, seen, err}
		})
	}
	for _, node := range c.nodes {
		ask(node, 0)
	}
	begun := time.Now()
	headStart := time.NewTimer(censusPause)
	defer headStart.Stop()
	for pending := len(c.nodes); pending > 0; {
		select {
		case r := <-reports:
			pending--
			c.takeReport(s, r)
		case <-headStart.C:
		}
		nameless := c.judge(s, time.Since(begun) >= censusPause)
		// Suppose that the true cluster is being bootstrapped. The one address that leads to another cluster would win.
		if pending == 0 && time.Since(begun) < c.cfg.TryTimeout && ctx.Err() == nil {
			for _, node := range nameless {
				ask(node, censusPause)
			}
			pending = len(nameless)
		}
	}
	c.endCensus(s)
}

// sight asks one address for its status.
func (c *Client) sight(ctx context.Context, node coterie.NodeID) (sighting, error) {
	response, err := c.attempt(ctx, node, ask{verb: verbStatus})
	if err != nil {
		return sighting{}, err
	}
	var status struct {
		Leader  coterie.NodeID
		Cluster *uint64
	}
	if json.Unmarshal(response, &status) != nil || status.Cluster == nil {
		return sighting{unchecked: true}, nil
	}
	return sighting{cluster: *status.Cluster, led: status.Leader != ""}, nil
}

func (c *Client) takeReport(s *census, r report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.err != nil {
		s.failures[r.node] = r.err
		return
	}
	s.seen[r.node] = r.sighting
	closeOnce(s.responded)
}

// judge lets the calls go on if the missing responses can change nothing. Otherwise it returns the addresses that are worth
// another request: they have no cluster yet, and could outvote a cluster that has responded.
func (c *Client) judge(s *census, impatient bool) (nameless []coterie.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.choice.cluster != 0 {
		return nil
	}
	silent := 0
	for _, node := range c.nodes {
		seen, responded := s.seen[node]
		switch {
		case s.failures[node] != nil:
		case !responded && len(s.seen) > 0 && !impatient && node == c.target:
			return nil
		case !responded:
			silent++
		case seen.cluster == 0 && !seen.unchecked:
			nameless = append(nameless, node)
		}
	}
	_, lead := s.seen.plurality()
	named := s.seen.count(func(s sighting) bool { return s.cluster != 0 })
	switch {
	case named == 0 && len(s.seen) > 0: // the requests need no name yet; each replica with a cluster rejects them
		if isClosed(s.decided) {
			return nil
		}
	case lead > silent+len(nameless):
		c.choice.decide(s.seen)
	default:
		return nameless
	}
	c.aim(s.seen)
	closeOnce(s.decided)
	return nil
}

// aim moves the target to an address that serves this Client, unless the target does. The caller holds c.mu.
func (c *Client) aim(seen sightings) {
	for _, node := range slices.Concat([]coterie.NodeID{c.target}, c.nodes) {
		if s, responded := seen[node]; responded && c.choice.serves(s) {
			c.target = node
			return
		}
	}
}

func (c *Client) endCensus(s *census) {
	c.mu.Lock()
	before := c.choice.cluster
	c.choice.decide(s.seen)
	cluster := c.choice.cluster
	if cluster != before {
		c.aim(s.seen)
	}
	c.mu.Unlock()
	c.logCensus(s.seen, before, cluster)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.census = nil
	closeOnce(s.responded)
	closeOnce(s.decided)
}

func (c *Client) logCensus(seen sightings, before, cluster uint64) {
	log := notice.Log(c.cfg.Log)
	name := func(cluster uint64) string { return fmt.Sprintf("%016x", cluster) }
	if before != 0 && before != cluster {
		log.Warn("consensus: another cluster has replaced the client's cluster; the client follows it", "previous", name(before), "cluster", name(cluster))
	}
	for _, node := range slices.Sorted(maps.Keys(seen)) {
		found := seen[node].cluster
		if found == 0 || found == cluster || !c.notices.Due(string(node)) {
			continue
		}
		log := log.With("replica", node, "address", redacted(c.cfg.Addrs[node]), "found", name(found))
		if cluster == 0 {
			log.Warn("consensus: the addresses lead to several clusters, and none has the most; correct the client's addresses")
		} else {
			log.Warn("consensus: an address leads to another cluster; correct it, or dial again to use that cluster", "cluster", name(cluster))
		}
	}
}

// redacted hides the password in a URL.
func redacted(addr string) string {
	if u, err := url.Parse(addr); err == nil && isURL(addr) {
		return u.Redacted()
	}
	return addr
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// closeOnce needs a lock that all closers of the channel hold.
func closeOnce(c chan struct{}) {
	if !isClosed(c) {
		close(c)
	}
}
