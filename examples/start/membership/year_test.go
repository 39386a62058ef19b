package main

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

var (
	days      = flag.Int("days", 0, "the days of TestDailyDeploys; default 4, or 365 with COTERIE_SOAK=1")
	dayLength = flag.Duration("day", 6*time.Minute, "the virtual time of one such day")
)

func soak() bool { return os.Getenv("COTERIE_SOAK") == "1" }

// Each day has a rolling deploy, a crash, a restart under the old name and a one-minute partition, all under load.
//
// The test omits idle time: a day lasts six virtual minutes, and swim's ForgetAfter shrinks from 24 hours to match.
// All other timers have their defaults. With -day=24h nothing is shortened, and a year takes hours.
// COTERIE_SEED selects the faults and the load, but not the nodes' own random choices.
func TestDailyDeploys(t *testing.T) {
	total := 4
	if *days > 0 {
		total = *days
	} else if soak() {
		total = 365
	}
	seed, _ := strconv.ParseUint(os.Getenv("COTERIE_SEED"), 10, 64) // 0 if unset
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			t: t, rand: rand.New(rand.NewPCG(seed, 0)), network: transport.NewNetwork(transport.NetworkConfig{}),
			accepted: counts{}, confirmed: counts{},
		}
		defer c.close()
		for range 3 {
			c.add(c.newName())
		}
		var costs []int64
		for c.day = 1; c.day <= total; c.day++ {
			midnight, before := time.Now().Add(*dayLength), c.gossipBytes.Load()
			c.deploy()
			c.crash()
			c.add(c.newName())
			c.restart()
			c.partition()
			c.check()
			costs = append(costs, c.bytesPerVisit())
			time.Sleep(time.Until(midnight))
			if c.day == 1 || c.day%73 == 0 || c.day == total {
				t.Logf("day %d: %d B for each visit; %d B of gossip all day; %d writers; %d listed members",
					c.day, costs[c.day-1], c.gossipBytes.Load()-before, len(c.accepted), len(c.pods[0].members.Members()))
			}
		}
		c.check()
		t.Logf("%d visits accepted, %d counted; at most %d B for each visit", c.accepted.sum(), c.confirmed.sum(), slices.Max(costs))
		slices.Sort(c.reunions)
		t.Logf("rings were complete %v after a partition (median), and at most %v after", c.reunions[total/2], c.reunions[total-1])
		require.LessOrEqual(t, costs[total-1], 2*costs[0], "bytes for each visit on the last day")
	})
}

// counts holds the visits of each writer.
type counts map[coterie.NodeID]uint64

func (c counts) sum() (sum uint64) {
	for _, n := range c {
		sum += n
	}
	return sum
}

// cluster runs pods in virtual time, and records the bounds of the correct count.
type cluster struct {
	t           *testing.T
	rand        *rand.Rand
	network     *transport.Network
	gossipBytes atomic.Int64
	pods        []virtualPod // oldest first
	day         int
	reunions    []time.Duration // the time from the end of each partition until all rings were complete

	accepted  counts // the visits that succeeded
	confirmed counts // the visits that must survive
}

type virtualPod struct {
	*pod
	name coterie.NodeID
	link coterie.Transport
}

// slowLink delays each payload by 1 to 20 ms, which also reorders them. It counts the bytes on the counter's channel.
type slowLink struct {
	coterie.Transport
	gossipBytes *atomic.Int64
	sent        atomic.Int64
}

func (l *slowLink) Send(to coterie.NodeID, payload []byte) error {
	if channel := payload[1]; channel == 2 {
		l.gossipBytes.Add(int64(len(payload)))
	}
	delay := time.Duration(1+l.sent.Add(1)*7%20) * time.Millisecond
	time.AfterFunc(delay, func() { _ = l.Transport.Send(to, payload) }) // lost if either pod has stopped
	return nil
}

func (c *cluster) newName() coterie.NodeID {
	return coterie.NodeID(fmt.Sprintf("visits-%016x", c.rand.Uint64()))
}

func (c *cluster) names() (names []coterie.NodeID) {
	for _, p := range c.pods {
		names = append(names, p.name)
	}
	return names
}

func (c *cluster) read(p virtualPod) (visits counts) {
	require.NoError(c.t, p.replica.View(c.t.Context(), func() { visits = maps.Collect(p.visits.All()) }))
	return visits
}

// confirm records the visits that a pod has as visits that must survive.
func (c *cluster) confirm(p virtualPod) {
	for writer, n := range c.read(p) {
		c.confirmed[writer] = max(c.confirmed[writer], n)
	}
}

// checkCount checks that a pod has each confirmed visit, and no visit twice.
func (c *cluster) checkCount(p virtualPod) {
	c.t.Helper()
	visits := c.read(p)
	for writer, accepted := range c.accepted {
		if n := visits[writer]; n < c.confirmed[writer] || n > accepted {
			c.t.Fatalf("day %d: %s has %d visits of %s, want %d to %d", c.day, p.name, n, writer, c.confirmed[writer], accepted)
		}
		delete(visits, writer)
	}
	require.Empty(c.t, visits, "unknown writers")
}

// add starts a pod, which must have all confirmed visits as soon as it is ready.
func (c *cluster) add(name coterie.NodeID) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	link := &slowLink{Transport: c.network.Join(name), gossipBytes: &c.gossipBytes}
	p, err := start(ctx, link, swim.Config{ID: name, Seeds: c.names(), Group: "visits", ForgetAfter: *dayLength})
	require.NoError(c.t, err, "day %d", c.day)
	c.pods = append(c.pods, virtualPod{p, name, link})
	c.checkCount(c.pods[len(c.pods)-1])
}

func (c *cluster) kill(i int) {
	require.NoError(c.t, c.pods[i].link.Close())
	require.NoError(c.t, c.pods[i].Close())
	c.pods = slices.Delete(c.pods, i, i+1)
}

func (c *cluster) close() {
	for len(c.pods) > 0 {
		if p := c.pods[0]; c.t.Failed() {
			for _, m := range p.members.Members() {
				c.t.Logf("%s lists %s as %v for %v", p.name, m.ID, m.State, time.Since(m.Since))
			}
		}
		c.kill(0)
	}
}

func (c *cluster) visit(p virtualPod) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
	defer cancel()
	require.NoError(c.t, p.visit(ctx), "day %d", c.day)
	c.accepted[p.replica.Writer()]++
}

// load visits random pods, about ten times a second.
func (c *cluster) load(d time.Duration) (visits int64) {
	for end := time.Now().Add(d); time.Now().Before(end); visits++ {
		time.Sleep(time.Duration(c.rand.IntN(200)) * time.Millisecond)
		c.visit(c.pods[c.rand.IntN(len(c.pods))])
	}
	return visits
}

// isolate cuts a pod off from the others.
func (c *cluster) isolate(p virtualPod) (heal func()) {
	others := slices.DeleteFunc(c.names(), func(name coterie.NodeID) bool { return name == p.name })
	for _, other := range others {
		c.network.Cut(p.name, other)
	}
	return func() {
		for _, other := range others {
			c.network.Heal(p.name, other)
		}
	}
}

// deploy replaces each pod. One of them is cut off when it must stop, so only Drain saves its last visit.
func (c *cluster) deploy() {
	unlucky := c.rand.IntN(len(c.pods))
	for i := range len(c.pods) {
		c.add(c.newName())
		c.load(2 * time.Second)
		old := c.pods[0]
		if i == unlucky {
			time.AfterFunc(3*time.Second, c.isolate(old))
		}
		c.visit(old)
		c.confirm(old)
		ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
		err := old.leave(ctx)
		cancel()
		require.NoError(c.t, err, "day %d", c.day)
		c.kill(0)
	}
}

// crash kills a pod whose last visit has reached no peer, one peer or both.
func (c *cluster) crash() coterie.NodeID {
	c.load(5 * time.Second)
	i := c.rand.IntN(len(c.pods))
	victim := c.pods[i]
	c.visit(victim)
	time.Sleep(time.Duration(c.rand.IntN(20)) * time.Millisecond)
	c.kill(i)
	for _, survivor := range c.pods {
		c.confirm(survivor)
	}
	return victim.name
}

// restart brings a crashed pod back under its name, before or after the others have noticed the crash.
func (c *cluster) restart() {
	name := c.crash()
	c.load([]time.Duration{0, 2 * time.Second, 20 * time.Second}[c.day%3])
	c.add(name)
}

func (c *cluster) partition() {
	alone := c.pods[c.rand.IntN(len(c.pods))]
	heal := c.isolate(alone)
	c.load(time.Minute)
	for _, p := range c.pods {
		if p != alone {
			require.Zero(c.t, p.ring.Weight(alone.name), "day %d: an unreachable pod owns keys", c.day)
		}
	}
	heal()
	// These pods have no DNS name. So swim finds the other side by trying random unreachable members, also crashed ones.
	healed := time.Now()
	for slices.ContainsFunc(c.pods, func(p virtualPod) bool { return p.ring.Len() < len(c.pods) }) {
		require.Less(c.t, time.Since(healed), 10*time.Minute, "day %d: the group stays split", c.day)
		c.load(time.Second)
	}
	c.reunions = append(c.reunions, time.Since(healed))
}

// check gives the pods 30 seconds to agree on the count and on the ring.
func (c *cluster) check() {
	for _, p := range c.pods {
		c.confirm(p)
		c.confirmed[p.replica.Writer()] = c.accepted[p.replica.Writer()]
	}
	time.Sleep(30 * time.Second)
	for _, p := range c.pods {
		require.ElementsMatch(c.t, c.names(), slices.Collect(p.ring.Nodes()), "day %d", c.day)
		c.checkCount(p)
		require.True(c.t, maps.Equal(c.read(c.pods[0]), c.read(p)), "day %d: the counts differ", c.day)
		require.Less(c.t, len(p.members.Members()), 20, "day %d: past pods are not forgotten", c.day)
		for i := range 100 {
			require.Equal(c.t, c.pods[0].ring.Locate(strconv.Itoa(i)), p.ring.Locate(strconv.Itoa(i)))
		}
	}
}

// bytesPerVisit measures all gossip during a steady load: deltas, acknowledgements and anti-entropy.
func (c *cluster) bytesPerVisit() int64 {
	before := c.gossipBytes.Load()
	visits := c.load(30 * time.Second)
	time.Sleep(time.Second)
	return (c.gossipBytes.Load() - before) / visits
}
