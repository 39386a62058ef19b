package gossip

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// pod is one incarnation of a dynamic node without a disk.
type pod struct {
	*Core
	set   crdt.ORSet[int]
	found map[coterie.NodeID]*pod // the other nodes at its start
	owed  map[coterie.NodeID][]int
}

type flight struct {
	from coterie.NodeID
	coterie.Envelope
}

// deployment replaces pods, each as soon as it has drained. Messages can outlive their sender and their receiver.
type deployment struct {
	t       *testing.T
	rng     *rand.Rand
	now     time.Time
	pods    map[coterie.NodeID]*pod
	flights []flight
	added   int
}

var podNames = []coterie.NodeID{"a", "b", "c", "d"}

func (d *deployment) start(name coterie.NodeID) {
	p := &pod{found: map[coterie.NodeID]*pod{}, owed: map[coterie.NodeID][]int{}}
	for id, other := range d.pods {
		p.found[id] = other
		p.owed[id] = slices.Collect(other.set.All())
	}
	var err error
	p.Core, err = NewCore(Config{ID: name, State: State(&p.set), Group: "test", Dynamic: true, Seed: d.rng.Uint64(), LogBytes: 200})
	require.NoError(d.t, err)
	d.pods[name] = p
	p.Tick(d.now)
	require.NoError(d.t, p.SetPeers(d.now, podNames...))
	p.catchUp()
}

func (d *deployment) act(p *pod) {
	staying := 0
	for _, other := range d.pods {
		if other.draining == nil {
			staying++
		}
	}
	switch what := d.rng.IntN(40); {
	case what < 4 && p.draining == nil:
		delta, err := p.set.Add(coterie.NodeID(fmt.Sprint(p.cfg.Seed)), d.added).MarshalBinary()
		require.NoError(d.t, err)
		require.NoError(d.t, p.Update(d.now, delta))
		d.added++
	case what == 4 && staying > 1:
		p.drain()
	case what == 5:
		trusted := slices.DeleteFunc(slices.Clone(podNames), func(coterie.NodeID) bool { return d.rng.IntN(3) == 0 })
		require.NoError(d.t, p.SetPeers(d.now, trusted...))
	case what > 20 && p.draining != nil && p.draining.finished:
		d.start(p.cfg.ID)
	}
}

// round delivers a part of the messages, in any order. Some are lost, and some will be repeated.
func (d *deployment) round(loss float64) {
	d.now = d.now.Add(50 * time.Millisecond)
	d.flights = slices.DeleteFunc(d.flights, func(f flight) bool {
		if d.rng.IntN(4) > 0 {
			return false
		}
		if d.rng.Float64() >= loss {
			require.NoError(d.t, d.pods[f.To].Step(d.now, f.from, f.Payload))
		}
		return d.rng.IntN(10) > 0
	})
	for _, name := range podNames {
		p := d.pods[name]
		p.Tick(d.now)
		for _, e := range p.Ready().Send {
			d.flights = append(d.flights, flight{name, e})
		}
		d.checkCaughtUp(p)
	}
}

// checkCaughtUp requires that a pod has the earlier elements of each peer that CatchUp no longer waits for.
func (d *deployment) checkCaughtUp(p *pod) {
	for i := range p.peers {
		peer := &p.peers[i]
		if !peer.included || d.pods[peer.id] != p.found[peer.id] {
			continue
		}
		for _, e := range p.owed[peer.id] {
			require.True(d.t, p.set.Contains(e), "%s lacks element %d of %s", p.cfg.ID, e, peer.id)
		}
		delete(p.owed, peer.id)
	}
}

func TestDrainedPodsLoseNothing(t *testing.T) {
	simtest.Seeds(t, testsize.N(5, 1000), func(t *testing.T, seed uint64) {
		d := &deployment{t: t, rng: rand.New(rand.NewPCG(seed, 0)), now: time.Unix(1, 0), pods: map[coterie.NodeID]*pod{}}
		for _, name := range podNames {
			d.start(name)
		}
		for range 2000 {
			d.act(d.pods[podNames[d.rng.IntN(len(podNames))]])
			d.round(0.2)
		}
		for _, p := range d.pods {
			require.NoError(t, p.SetPeers(d.now, podNames...))
		}
		for range 600 {
			d.round(0)
		}
		for name, p := range d.pods {
			require.Equal(t, d.added, p.set.Len(), name)
			require.False(t, p.catchingUp.pending() || p.draining.pending(), "%s still waits", name)
			require.Zero(t, p.Metrics().Unacked, name)
		}
	})
}

// A fixed node sends formatLong until it has heard from its peer, however long that takes.
func TestALongMessageAfterAnOfferGetsAShortResponse(t *testing.T) {
	a, _ := newTestCore(t, 1, "a", "b")
	b, _ := newTestCore(t, 2, "b", "a")
	now := time.Unix(1, 0)
	respond := func() byte {
		require.NoError(t, a.Step(now, "b", b.Ready().Send[0].Payload))
		return a.Ready().Send[0].Payload[0]
	}
	b.sendOffer("a")
	require.EqualValues(t, formatShort, respond())
	now = now.Add(time.Minute)
	b.sendDigest(b.peer("a"), kindDigest, 0)
	require.EqualValues(t, formatShort, respond())
}

// While all offers are lost, both nodes use formatLong. That format cannot say that a node drains.
func TestDrainWaitsForAnOffer(t *testing.T) {
	var x, y crdt.GCounter
	x.Inc("crashed", 5)
	a, err := NewCore(Config{ID: "a", Peers: []coterie.NodeID{"b"}, State: State(&x), Seed: 1})
	require.NoError(t, err)
	b, err := NewCore(Config{ID: "b", Peers: []coterie.NodeID{"a"}, State: State(&y), Seed: 2})
	require.NoError(t, err)
	now, offersAreLost := time.Unix(1, 0), true
	deliver := func(from, to *Core) {
		from.Tick(now)
		for _, e := range from.Ready().Send {
			if !offersAreLost || to.Describe(e.Payload) != "offer" {
				require.NoError(t, to.Step(now, from.cfg.ID, e.Payload))
			}
		}
	}
	drains := func() bool {
		a.drain()
		for range 5 {
			deliver(a, b)
			deliver(b, a)
			now = now.Add(time.Second)
		}
		return !a.draining.pending()
	}
	require.False(t, drains())
	require.EqualValues(t, 5, y.Get("crashed"), "replication needs no offer")
	offersAreLost = false
	require.True(t, drains())
}

func TestAMessageWithoutAViewIsRejectedAsTooOld(t *testing.T) {
	a, _ := newTestCore(t, 1, "a", "b")
	b, _ := newTestCore(t, 2, "b", "a")
	err := a.Step(time.Unix(1, 0), "b", report{}.append(b.begin(formatLong, kindWant)))
	require.ErrorContains(t, err, "b runs release 1")
	require.ErrorContains(t, err, "upgrade all nodes to release 7 first")
	require.Empty(t, a.Ready().Send)
}
