package conditions

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/pbft"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/broadcast"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
)

func TestRow21SaturatedLinks(t *testing.T) { runRow(t, saturationRow, true) }

const (
	thinLink    = 1 << 20    // bytes a second
	fastLink    = 12_500_000 // 100 Mbit/s
	offeredLoad = 10 * thinLink
)

var saturationRow = row{
	21, "Saturated links", 0,
	"Each link carries 1 MiB/s, or 100 Mbit/s. One writer offers 10 MiB in large values, or 64 writers offer that much at once. " +
		"They write at the leader, at a follower, at all nodes, or as a remote client. " +
		"In `raft`, `paxos`, `chain` and `primarybackup`, a node also returns and lacks 8 MiB. " +
		"Where responses cross a link, 20 callers ask for 512 KiB each at once: by a read, as the result of a command, or by a watch. " +
		"They call at a follower, through one remote client, or through 20 remote clients that share one link.",
	"All calls finish within twice the time that the links need. The nodes send at most 1.5 times the bytes of a free link, and keep their leader.",
	func(a *adapter) []scenario { return append(largeWrites(a), largeResponses(a)...) },
}

func largeWrites(a *adapter) (all []scenario) {
	if !a.carriesValues() || a == &hotstuffAdapter || a == &tendermintAdapter { // their failures take long
		return []scenario{saturation{everywhere, 64, thinLink}.scenario()}
	}
	for _, writers := range []int{1, 64} {
		all = append(all, saturation{everywhere, writers, thinLink}.scenario())
	}
	if a == &rumourAdapter {
		all = slices.Concat(all, inMode(gossip.Push, all), inMode(gossip.Pull, all), inMode(gossip.Lazy, all))
	}
	if a == &leaderlessAdapter { // some coordinators are not replicas then
		all = append(all, scenario{"64 at five nodes", peers, func(g *group) {
			g.resize(5)
			saturation{everywhere, 64, thinLink}.run(g)
		}})
	}
	if a == &leaderlessAdapter || a == &abdAdapter {
		all = append(all, scenario{"readers", peers, (*group).readOnThinLinks})
	}
	if slices.Contains([]*adapter{&raftAdapter, &paxosAdapter, &chainAdapter, &backupAdapter}, a) {
		all = append(all, catchUp(16<<10), catchUp(500<<10))
	}
	if a == &raftAdapter || a == &paxosAdapter {
		all = append(all, scenario{"a killed leader", peers, (*group).killLeaderOnThinLinks})
	}
	if a == &chainAdapter || a == &broadcastAdapter { // their timers meet a standing queue of short messages
		all = append(all, scenario{"256 with short values", peers, func(g *group) {
			short := *g.adapter
			short.largest = 4 << 10
			g.adapter = &short
			saturation{everywhere, 256, thinLink}.run(g)
		}})
	}
	if !*full && !slices.Contains(ownRetransmission, a) {
		return all
	}
	for _, p := range places {
		all = append(all, saturation{p, 64, thinLink}.scenario())
		if *full || p.needs == remote && a != &pbftAdapter { // the writer at all nodes covers the other places
			all = append(all, saturation{p, 1, thinLink}.scenario())
		}
	}
	return append(all, saturation{everywhere, 1, fastLink}.scenario(), saturation{everywhere, 64, fastLink}.scenario())
}

// ownRetransmission lists the packages for services that send values by rules of their own. The other packages use one of these,
// so they get all scenarios only with -full.
var ownRetransmission = []*adapter{
	&raftAdapter, &paxosAdapter, &pbftAdapter, &kvAdapter, &chainAdapter, &backupAdapter, &leaderlessAdapter, &broadcastAdapter,
	&rumourAdapter, &abdAdapter, &crdtAdapter, &fleetAdapter, &rpcAdapter,
}

func inMode(mode gossip.Mode, scenarios []scenario) (all []scenario) {
	for _, s := range scenarios {
		all = append(all, scenario{fmt.Sprint(s.name, ", ", mode), s.needs, func(g *group) {
			g.rumourMode = mode
			s.run(g)
		}})
	}
	return all
}

// place says where the writers are. Its function gets the nodes with the leader first.
type place struct {
	name    string
	needs   feature
	writers func(g *group, ids []id) []writer
}

type writer struct {
	at    id
	write func(ctx context.Context, key string, value []byte) error
}

var (
	everywhere = place{"all nodes", peers, (*group).writersAt}
	places     = []place{
		{"the leader", peers, func(g *group, ids []id) []writer { return g.writersAt(ids[:1]) }},
		{"a follower", peers, func(g *group, ids []id) []writer { return g.writersAt(ids[len(ids)-1:]) }},
		{"a remote client", remote, (*group).remoteWriter},
	}
)

func (g *group) writersAt(ids []id) (all []writer) {
	for _, n := range ids {
		all = append(all, writer{n, func(ctx context.Context, key string, value []byte) error {
			return g.atLeader(n, func(at *node) error { return at.write(ctx, key, value) })
		}})
	}
	return all
}

func (g *group) remoteWriter(ids []id) []writer {
	addresses := g.remoteAddresses("http://")
	var cluster coterie.Replica
	if _, byzantine := g.process(ids[0]).node.api.(*pbft.Node); byzantine {
		cluster = must(pbft.Dial(g.trial.ctx, pbft.ClientConfig{Nodes: ids, Ask: g.askByzantine}))
	} else {
		cluster = must(consensus.Dial(g.trial.ctx, consensus.ClientConfig{Addrs: addresses, HTTP: &http.Client{Transport: httpLinks{g}}}))
	}
	c := must(kv.NewClient(kv.ClientConfig{Replica: cluster}))
	return []writer{{ids[0], func(ctx context.Context, key string, value []byte) error { return second(c.Put(ctx, key, value)) }}}
}

// transfer waits until a message has crossed a link. Each message has its own connection, and the connections share the link evenly.
func (g *group) transfer(ctx context.Context, l link, bytes int) {
	for ; bytes >= 0 && ctx.Err() == nil; bytes -= packetBytes {
		wait, _ := g.occupy(l, min(bytes, packetBytes))
		time.Sleep(wait)
	}
}

// upload carries a request of the remote client to a node.
func (g *group) upload(ctx context.Context, to id, bytes int) (*node, error) {
	g.transfer(ctx, link{"client", to}, bytes)
	p := g.process(to)
	if p == nil || g.isSevered() {
		return nil, errDown
	}
	return p.node, ctx.Err()
}

func (g *group) askByzantine(ctx context.Context, to id, request []byte) ([]byte, error) {
	n, err := g.upload(ctx, to, len(request))
	if err != nil {
		return nil, err
	}
	return n.api.(*pbft.Node).Request(ctx, request)
}

// httpLinks is the http.RoundTripper of the remote client.
type httpLinks struct{ *group }

func (h httpLinks) RoundTrip(r *http.Request) (*http.Response, error) {
	n, err := h.upload(r.Context(), id(r.URL.Host), int(r.ContentLength))
	if err != nil {
		return nil, err
	}
	response := httptest.NewRecorder()
	consensus.Handler(n.api.(consensus.Replica)).ServeHTTP(response, r)
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	return response.Result(), nil
}

// carriesValues reports whether the writes can fill a link.
func (a *adapter) carriesValues() bool { return a.has&values != 0 || a.name == percolatorAdapter.name }

// saturation offers the same load twice: on free links, and then on links with a rate.
type saturation struct {
	place
	writers int
	rate    int
}

func (s saturation) scenario() scenario {
	name := fmt.Sprint(s.writers, " at ", s.name, pick(s.rate == fastLink, ", fast"))
	return scenario{name, s.needs, s.run}
}

func (s saturation) run(g *group) {
	g.bulky = true
	ids := g.begin()
	writers := s.place.writers(g, ids)
	free := s.offer(g, writers, "free", 0)
	needed := free.took + transferTime(free.busiest, s.rate)
	if s.writers == 1 { // each value crosses its links in turn
		needed = max(needed, free.took+transferTime(offeredLoad*cmp.Or(g.hops, 2), s.rate))
	}
	g.compareWithFreeLinks(free, needed, func() cost { return s.offer(g, writers, "full", s.rate) })
}

// compareWithFreeLinks runs a load on saturated links, and checks the demands of the row.
func (g *group) compareWithFreeLinks(free cost, needed time.Duration, saturate func() cost) {
	elections, stopWatching := g.elections(), g.watchLeaders()
	full := saturate()
	changes := stopWatching()
	g.throttle(0)

	ratio := float64(full.bytes) / float64(free.bytes)
	g.trial.print(fmt.Sprintf("saturation: %v where the links need %v; %.2f times the %d KiB of free links", full.took, needed, ratio, free.bytes>>10))
	switch {
	case ratio > 1.5:
		fail("the nodes send %d bytes, and %d on free links", full.bytes, free.bytes)
	case full.took > 2*needed+pick(g.has&eventual != 0, time.Second): // the next round of gossip, and the next look
		fail("the calls take %v, and the links need %v", full.took, needed)
	case changes > 0 || g.elections() > elections:
		fail("the leader is lost")
	}
}

// cost is the result of one load.
type cost struct {
	took    time.Duration // until the calls had returned, and their writes were visible at all nodes
	bytes   int           // on all links
	busiest int           // the bytes on one link
}

func (s saturation) offer(g *group, writers []writer, links string, rate int) cost {
	const period = time.Minute // both loads count the heartbeats of this time
	size := min(offeredLoad/s.writers, cmp.Or(g.largest, 512<<10))
	count := offeredLoad / size
	switch {
	case !g.carriesValues():
		size = tiny
	case g.capacity > 0:
		size = min(size, g.capacity/s.writers/4)
	}
	g.throttle(rate)
	began := time.Now()
	ctx, cancel := context.WithTimeout(g.trial.ctx, period)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(s.writers)
	for i := range count {
		// In a fleet the key decides whether a value travels, so both loads use the same keys.
		key := fmt.Sprint(pick(g.adapter.name != fleetAdapter.name, links), i)
		w := writers[i%len(writers)]
		all.Go(func() error {
			value, acknowledge := g.history.beginWrite(w.at, key, g.name, size)
			if err := w.write(ctx, key, value); err != nil {
				return err
			}
			acknowledge()
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		fail("a write on %s links fails after %v: %v", links, time.Since(began), err)
	}
	if g.has&eventual != 0 {
		g.intact(g.ids...)
	}
	c := cost{took: time.Since(began)}
	<-ctx.Done()
	c.bytes, c.busiest = g.traffic()
	return c
}

// readOnThinLinks reads values that come from peers. The requests are short, so their sender cannot foresee the load.
func (g *group) readOnThinLinks() {
	const readers, size = 32, 128 << 10
	ids := g.begin()
	g.load(1, size, numbered("read"))
	time.Sleep(settle)
	g.throttle(thinLink)
	var all errgroup.Group
	for range readers {
		all.Go(func() error {
			return g.call(maxWait, func(ctx context.Context) error { return second(g.process(ids[0]).node.read(ctx, "read0")) })
		})
	}
	if err := all.Wait(); err != nil {
		fail("a read fails: %v", err)
	}
	if _, busiest := g.traffic(); busiest > readers*size*11/10 {
		fail("%d reads of %d bytes put %d bytes on one link", readers, size, busiest)
	}
	g.throttle(0)
}

// catchUp restarts a follower that has missed values of a size. It gets them from a log, and not from a writer.
func catchUp(size int) scenario {
	return scenario{fmt.Sprint("a return, ", size>>10, " KiB"), peers, func(g *group) {
		const missed = 8 * thinLink
		g.bulky = true
		ids := g.begin()
		late := ids[len(ids)-1]
		g.kill(late)
		time.Sleep(maxWait)
		g.load(missed/size, size, numbered("missed"))
		g.throttle(thinLink)
		g.start(late)
		time.Sleep(time.Minute)
		sent, _ := g.traffic()
		if sent > missed*3/2 {
			fail("the nodes send %d bytes to a node that lacks %d", sent, missed)
		}
		g.throttle(0)
		g.intact(g.ids...)
	}}
}

// killLeaderOnThinLinks leaves a long value to the next leader, which must replicate it before any other write.
func (g *group) killLeaderOnThinLinks() {
	g.bulky = true
	ids := g.begin()
	g.throttle(thinLink)
	var writer errgroup.Group
	defer writer.Wait()
	writer.Go(func() error {
		for i := 0; g.process(ids[0]) != nil; i++ {
			if err := g.put(ids[0], fmt.Sprint("long", i), 512<<10); err != nil {
				return err
			}
		}
		return nil
	})
	time.Sleep(2300 * time.Millisecond) // in the middle of a transfer
	g.kill(ids[0])
	g.progress(5*time.Second, "next", ids[1])
	g.throttle(0)
}

// elections counts the elections of the nodes that name no leader.
func (g *group) elections() (sum uint64) {
	for _, n := range g.ids {
		if b, ok := g.process(n).node.api.(*broadcast.Node); ok {
			sum += must(b.Metrics(g.trial.ctx)).Elections
		}
	}
	return sum
}

// watchLeaders counts the moments at which a node names another leader than now, until stop is called.
func (g *group) watchLeaders() (stop func() int64) {
	leaders := func() (named []id) {
		for _, n := range g.ids {
			if p := g.process(n); p != nil && p.node.leader != nil {
				named = append(named, p.node.leader())
			}
		}
		return named
	}
	first := leaders()
	var changes atomic.Int64
	var watcher errgroup.Group
	ctx, cancel := context.WithCancel(g.trial.ctx)
	watcher.Go(func() error {
		for ; ctx.Err() == nil; time.Sleep(50 * time.Millisecond) {
			if !slices.Equal(first, leaders()) {
				changes.Add(1)
			}
		}
		return nil
	})
	return func() int64 {
		cancel()
		watcher.Wait()
		return changes.Load()
	}
}

// sampleSaturation leaves this row to the full run, because each scenario moves at least 40 MiB. The race detector gets a few.
func sampleSaturation(t *testing.T, a *adapter, number int) {
	t.Helper()
	if !testsize.Race() || number%4 != 0 || a.size > 3 || a.has&machine != 0 && a != &kvAdapter {
		testsize.Long(t)
	}
}
