package gossip_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
)

// pair has the nodes a and b on a perfect link. A node acts only when the test says so.
type pair struct {
	t        *testing.T
	now      time.Time
	states   map[id]*inner
	cores    map[id]*gossip.Core
	journals map[id][][]byte
}

func newPair(t *testing.T) *pair {
	a, b := new(inner), new(inner)
	return &pair{
		t: t, now: time.Unix(0, 0), states: map[id]*inner{"a": a, "b": b}, journals: map[id][][]byte{},
		cores: map[id]*gossip.Core{"a": newCore(t, "a", "b", gossip.State(a)), "b": newCore(t, "b", "a", gossip.State(b))},
	}
}

// deliver ends the batch of a node, and delivers its messages and all responses.
func (p *pair) deliver(from id) {
	ready := p.cores[from].Ready()
	p.journals[from] = append(p.journals[from], ready.Save...)
	for _, e := range slices.Clone(ready.Send) {
		require.NoError(p.t, p.cores[e.To].Step(p.now, from, e.Payload))
		p.deliver(e.To)
	}
}

// collect lets a node collect garbage. The comparison that it begins is lost.
func (p *pair) collect(n id) {
	p.now = p.now.Add(time.Minute)
	p.cores[n].Tick(p.now)
	p.journals[n] = append(p.journals[n], p.cores[n].Ready().Save...)
}

// compare lets a node collect garbage, and then compare its state with the other's.
func (p *pair) compare(n id) {
	p.now = p.now.Add(time.Minute)
	p.cores[n].Tick(p.now)
	p.deliver(n)
}

// change adds or removes an element at a.
func (p *pair) change(op func(*crdt.RWSet[string], id, string) crdt.RWSet[string]) {
	delta := p.states["a"].Update("key", func(s *crdt.RWSet[string]) crdt.RWSet[string] { return op(s, "a", "x") })
	require.NoError(p.t, p.cores["a"].Update(p.now, encode(p.t, delta)))
	p.deliver("a")
}

// Suppose that the replay kept a tombstone that the node had collected. Then a later add would lose to it.
func TestReplayRepeatsACollectionAtAnUnchangedFrontier(t *testing.T) {
	add, remove := (*crdt.RWSet[string]).Add, (*crdt.RWSet[string]).Remove
	p := newPair(t)
	p.compare("a")
	p.compare("b")
	p.change(remove)
	p.compare("a")
	p.collect("a")
	require.EqualValues(t, 1, p.cores["a"].Metrics().Collected)

	p.change(add)
	p.collect("b")
	require.Zero(t, p.cores["b"].Metrics().Collected, "the tombstone is stable, and waits for the add")
	p.change(remove)
	p.collect("b")
	require.EqualValues(t, 1, p.cores["b"].Metrics().Collected)

	p.change(add)
	p.compare("b")
	p.collect("b")
	var replayed inner
	core := newCore(t, "b", "a", gossip.State(&replayed))
	for _, record := range p.journals["b"] {
		require.NoError(t, core.Replay(record))
	}
	set, _ := replayed.Get("key")
	require.True(t, set.Contains("x"))
	require.Equal(t, encode(t, p.states["b"]), encode(t, replayed))
}
