package dht

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/explore"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// ring holds the successors of each live member.
type ring map[contact][]contact

func (w *network) ring() ring {
	r := ring{}
	for _, id := range w.ids {
		if c, ok := w.Core(id).(*Chord); ok && c.joined {
			r[c.self] = c.successors
		}
	}
	return r
}

var errCut = errors.New("no live successor")

// zave is the invariant of the paper: OneLiveSuccessor and SufficientPrincipals.
func (r ring) zave(size int) error {
	principals := 0
	for member, list := range r {
		if !slices.ContainsFunc(list, func(c contact) bool { return r[c] != nil }) {
			return fmt.Errorf("%s has %w", member.id, errCut)
		}
		skipped := false
		for last, list := range r {
			for _, next := range list {
				skipped, last = skipped || between(last.place, member.place, next.place), next
			}
		}
		if !skipped {
			principals++
		}
	}
	if principals <= size {
		return fmt.Errorf("%d principals", principals)
	}
	return nil
}

func byPlace(a, b coterie.NodeID) int { return cmp.Compare(Hash(a), Hash(b)) }

func TestChordKeepsZavesInvariant(t *testing.T) {
	simtest.Seeds(t, testsize.N(3, 200), func(t *testing.T, seed uint64) {
		w := newNetwork(t, chord, sim.Config{Seed: seed, Link: sim.Link{Latency: sim.Uniform(0, 300*time.Millisecond), Duplicate: 0.1}}, 14, 4)
		w.cfg.Size = 3
		for _, id := range w.ids[:4] {
			w.start(id)
		}
		w.Invariant("Zave", func(*sim.World) error { return w.ring().zave(3) })
		for _, id := range w.ids[4:] {
			w.After(time.Duration(w.Rand().IntN(60))*time.Second, func() { w.start(id) })
		}
		for range 4 { // Two crashes leave one of three successors.
			for range 2 {
				w.run(time.Second)
				if id := w.ids[4+w.Rand().IntN(10)]; w.Up(id) {
					w.Crash(id)
					w.After(time.Duration(w.Rand().IntN(30))*time.Second, func() { w.Restart(id) })
				}
			}
			w.run(15 * time.Second)
		}
		w.run(40 * time.Second)
		w.requireRight()
	})
}

// In the original paper a new node learns one successor, and stabilize copies no list. The test cuts the responses to that.
// The predecessor takes the new node into the ring, and then the successor crashes.
func TestOriginalJoinBreaksTheRing(t *testing.T) {
	for original, want := range map[bool]error{true: errCut, false: nil} {
		w := newNetwork(t, chord, sim.Config{Seed: 1}, 6, 1)
		slices.SortFunc(w.ids, byPlace)
		before, joiner, after := w.ids[4], w.ids[5], w.ids[0]
		for _, id := range w.ids {
			c := must(NewChord(Config{ID: id, Bootstrap: w.ids[:5], Size: 2}))
			core := sim.Tamper(c, id, func(e coterie.Envelope) []coterie.Envelope {
				if m := must(c.decode(e.Payload)); original && e.To == joiner && m.kind == response {
					m.contacts = m.contacts[:1]
					e.Payload = m.encode(c.terms)
				}
				return []coterie.Envelope{e}
			})
			require.NoError(t, w.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) { return core, nil }}))
		}
		require.NoError(t, w.RunUntil(func() bool { return w.ring()[contactOf(before)][0].id == joiner }, time.Minute))
		w.Crash(after)
		require.ErrorIs(t, w.ring().zave(2), want)
	}
}

func TestChordSurvivesTheCrashOfTheSuccessorDuringAJoin(t *testing.T) {
	w := newNetwork(t, chord, sim.Config{Seed: 1}, 5, 4)
	w.cfg.Size = 2
	for _, id := range w.ids {
		w.start(id)
	}
	joiner := w.Core(w.ids[4]).(*Chord)
	require.NoError(t, w.RunUntil(func() bool { return joiner.joined }, time.Minute))
	w.Crash(joiner.successors[0].id)
	w.Invariant("Zave", func(*sim.World) error { return w.ring().zave(2) })
	w.run(20 * time.Second)
	w.requireRight()
}

func TestExploreAJoin(t *testing.T) {
	ids := []coterie.NodeID{"a", "b", "c"}
	slices.SortFunc(ids, byPlace)
	testkit.PinExploration(t, explore.Run(t, explore.Model[contact]{
		Nodes: ids, MaxStates: testkit.MaxStates(),
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			return must(NewChord(Config{ID: id, Bootstrap: ids[:2], Size: 1}))
		},
		Begin: func(s *explore.Script) { s.Deliver(ids[:2]...) },
		Calls: []explore.Call{{Node: ids[0], Name: "leader", Do: func(now time.Time, c coterie.Core) bool { return must(c.(*Chord).Leader(now)) > 0 }}},
		View:  func(c coterie.Core, _ contact, _ []any) contact { return cmp.Or(c.(*Chord).successors...) },
		Always: func(successors []contact) error {
			r := ring{}
			for i, next := range successors {
				if next.id != "" {
					r[contactOf(ids[i])] = []contact{next}
				}
			}
			return r.zave(1)
		},
		Finally: func(successors []contact) error {
			if got := names(successors); !slices.Equal(got, []coterie.NodeID{ids[1], ids[2], ids[0]}) {
				return fmt.Errorf("the successors are %v", got)
			}
			return nil
		},
	}))
}

func TestEachSideOfAPartitionHasItsOwnLeader(t *testing.T) {
	simtest.Seeds(t, testsize.N(3, 100), func(t *testing.T, seed uint64) {
		w := newNetwork(t, chord, sim.Config{Seed: seed}, 14, 1).grow()
		requireLeader := func(side []coterie.NodeID) {
			for _, id := range side {
				w.found = nil
				require.NoError(t, w.Do(id, func(now time.Time, c coterie.Core) { must(c.(*Chord).Leader(now)) }))
				require.NoError(t, w.RunUntil(func() bool { return w.found != nil }, time.Minute))
				require.Equal(t, []coterie.NodeID{slices.MaxFunc(side, byPlace)}, w.found[0].Nodes)
			}
		}
		w.Partition(w.ids[:7])
		w.run(time.Minute)
		requireLeader(w.ids[:7])
		requireLeader(w.ids[7:])
		w.Heal()
		w.run(time.Minute)
		requireLeader(w.ids)
	})
}

// Most nodes lose all their successors, and no bootstrap node is left.
func TestSmallRestOfARingFormsOneRing(t *testing.T) {
	simtest.Seeds(t, testsize.N(3, 30), func(t *testing.T, seed uint64) {
		w := newNetwork(t, chord, sim.Config{Seed: seed}, 60, 1)
		w.cfg.Size = 2
		for _, id := range w.grow().ids[:40] {
			w.Crash(id)
		}
		w.run(4 * time.Minute)
		w.requireRight()
	})
}
