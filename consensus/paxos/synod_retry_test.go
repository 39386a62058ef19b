package paxos

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// synodWorld has the acceptors a, b and c, and the further nodes p and q.
type synodWorld struct {
	*sim.World
	chosen   bool
	unchosen map[coterie.NodeID]int
}

func newSynodWorld(t *testing.T, seed uint64, latency time.Duration) *synodWorld {
	world, err := sim.New(sim.Config{Seed: seed, Link: sim.Link{Latency: sim.Uniform(latency, latency*5/4)}})
	require.NoError(t, err)
	w := &synodWorld{World: world, unchosen: map[coterie.NodeID]int{}}
	for _, id := range []coterie.NodeID{"a", "b", "c", "p", "q"} {
		require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			s, err := NewSynod(SynodConfig{ID: id, Quorums: majority(t, "a", "b", "c"), Seed: seed<<8 + uint64(id[0])})
			require.NoError(t, err)
			return s, sim.EventFunc(func(_ time.Time, event any) {
				if _, ok := event.(Chosen); ok {
					w.chosen = true
				} else {
					w.unchosen[id]++
				}
			})
		}}))
	}
	return w
}

func (w *synodWorld) poll(t *testing.T, id coterie.NodeID) {
	require.NoError(t, w.Do(id, func(now time.Time, core coterie.Core) { core.(*Synod).Read(now) }))
	w.After(100*time.Millisecond, func() { w.poll(t, id) })
}

func (w *synodWorld) propose(t *testing.T, id coterie.NodeID) {
	require.NoError(t, w.Do(id, func(now time.Time, core coterie.Core) { require.NoError(t, core.(*Synod).Propose(now, []byte(id))) }))
}

func (w *synodWorld) awaitChoice(limit time.Duration) error {
	return w.RunUntil(func() bool { return w.chosen }, limit)
}

func TestPollingReadersStarveNoProposerAndNoReader(t *testing.T) {
	for _, latency := range []time.Duration{time.Millisecond, 50 * time.Millisecond, 150 * time.Millisecond} {
		for _, readers := range [][]coterie.NodeID{{"c"}, {"q"}, {"b", "c"}, {"b", "c", "q"}} {
			t.Run(fmt.Sprint(latency, readers), func(t *testing.T) {
				for seed := range uint64(20) {
					w := newSynodWorld(t, seed+1, latency)
					for _, id := range readers {
						w.poll(t, id)
					}
					require.NoError(t, w.Run(5*time.Second+time.Duration(seed)*7*time.Millisecond))
					for _, id := range readers {
						if latency == time.Millisecond { // on the slower links, each Read interrupts the previous one
							require.Greater(t, w.unchosen[id], 1, "the results of %s with seed %d", id, seed)
						}
					}
					w.propose(t, []coterie.NodeID{"a", "p"}[seed%2])
					require.NoError(t, w.awaitChoice(10*time.Second), "seed %d", seed)
				}
			})
		}
	}
}

func TestSynodChoosesSoonAfterALongOutage(t *testing.T) {
	for seed := range uint64(10) {
		w := newSynodWorld(t, seed+1, time.Millisecond)
		w.Partition([]coterie.NodeID{"a", "p"}) // they compete for one acceptor
		w.propose(t, "a")
		w.propose(t, "p")
		require.NoError(t, w.Run(10*time.Minute))
		require.False(t, w.chosen)
		w.Heal()
		require.NoError(t, w.awaitChoice(3*time.Second), "seed %d", seed)
	}
}

func TestSynodBacksOffFurtherOnSlowLinks(t *testing.T) {
	w := newSynodWorld(t, 1, 5*time.Second)
	w.propose(t, "a")
	w.propose(t, "p")
	require.NoError(t, w.awaitChoice(10*time.Minute))
}

func TestProposeCopiesItsValue(t *testing.T) {
	classic, err := NewSynod(SynodConfig{ID: "a", Quorums: majority(t, "a"), Seed: 1})
	require.NoError(t, err)
	fast, err := NewFastSynod(FastSynodConfig{ID: "a", Acceptors: []coterie.NodeID{"a"}, Seed: 1})
	require.NoError(t, err)
	buffer := []byte("value")
	require.NoError(t, errors.Join(classic.Propose(time.Unix(1, 0), buffer), fast.Propose(time.Unix(1, 0), buffer)))
	clear(buffer)
	require.Equal(t, "value", string(classic.want))
	require.Equal(t, "value", string(fast.want))
}
