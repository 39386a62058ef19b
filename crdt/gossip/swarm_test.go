package gossip_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/gossip"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/transport/sim"
	"github.com/coterie-go/coterie/transport/sim/simtest"
)

// document is a replicated value in the hands of somebody who changes it.
type document interface {
	replicated() gossip.Replicated
	// edit makes a drawn change and returns its delta, nil for none.
	edit(t *testing.T, rng *rand.Rand, by id) []byte
	// version tells apart states that may have different values.
	version() string
	value() string
	// check returns an error if an element that was added and not removed is missing at node by. It returns
	// crdt.ErrBehind once after the document has rejected a change.
	check(by id) error
}

// swarm is a group of nodes that edit one document while everything goes wrong: a third of the messages is lost, links
// flap, nodes crash, come back from an old copy, leave, are evicted, and return under a new name.
type swarm struct {
	t        *testing.T
	world    *sim.World
	make     func() document
	members  []id // not evicted
	docs     map[id]document
	backups  map[id]*backup // that will be restored
	restored bool           // some node has returned from a backup
	old      map[id]bool    // it has returned from a backup without some of its own changes
	evicted  map[id]bool
	touched  map[id]bool
	seen     map[id][2]string // the version and value of each node
	err      error
	names    int
}

// backup is a copy of a node's disk.
type backup struct {
	disk     sim.DiskCopy
	rests    bool // the node makes no changes until the restore
	outdated bool // the node has made changes since
}

// patient is a Core that notes its events and its errors.
type patient struct {
	*gossip.Core
	s  *swarm
	id id
}

func (p *patient) Tick(now time.Time) {
	p.s.touched[p.id] = true
	p.Core.Tick(now)
}

func (p *patient) Step(now time.Time, from id, payload []byte) error {
	p.s.touched[p.id] = true
	err := p.Core.Step(now, from, payload)
	if err != nil && !strings.Contains(err.Error(), "no peer") {
		p.s.fail(fmt.Errorf("%s rejects %s: %w", p.id, p.Describe(payload), err))
	}
	return err
}

func (s *swarm) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// event hears of nodes that were stopped, for a reason or not, and brings each back under a new name.
func (s *swarm) event(n id, event any) {
	switch e := event.(type) {
	case gossip.Outdated:
		if !s.old[n] {
			s.fail(fmt.Errorf("%s is healthy, and stopped: %+v", n, e))
		}
		s.replace(n)
	case gossip.Evicted:
		if !s.evicted[n] {
			s.fail(fmt.Errorf("%s was evicted by %s without a reason", n, e.By))
		}
	}
}

// add starts a node that has all others as its peers. It knows nothing yet, and may be edited at once.
func (s *swarm) add() {
	s.names++
	n := id(fmt.Sprint("n", s.names))
	peers := slices.Clone(s.members)
	s.members = append(s.members, n)
	s.join()
	require.NoError(s.t, s.world.Add(n, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
		doc := s.make()
		s.docs[n] = doc
		delete(s.seen, n)
		core, err := gossip.NewCore(gossip.Config{
			ID: n, Peers: peers, State: doc.replicated(), Seed: s.world.Seed()<<16 + incarnation<<8 + uint64(n[1]),
			LogBytes: 2000, CompactBytes: 4000,
		})
		require.NoError(s.t, err)
		return &patient{Core: core, s: s, id: n}, sim.EventFunc(func(_ time.Time, e any) { s.event(n, e) })
	}}))
}

// join tells the nodes that are up who belongs to the group. The others hear of it when they are back.
func (s *swarm) join() {
	for _, n := range s.members {
		if _, found := s.docs[n]; found {
			_ = s.world.Do(n, func(now time.Time, core coterie.Core) {
				for _, m := range s.members {
					if err := core.(*patient).Join(now, m); err != nil {
						s.fail(err)
					}
				}
			})
		}
	}
}

// replace evicts a node, at one of the others, and starts another one for it.
func (s *swarm) replace(n id) {
	if s.evicted[n] || len(s.members) < 3 {
		return
	}
	s.evicted[n] = true
	s.members = slices.DeleteFunc(s.members, func(m id) bool { return m == n })
	s.tellEvictions()
	s.add()
}

func (s *swarm) tellEvictions() {
	for _, at := range s.members {
		if s.world.Up(at) {
			_ = s.world.Do(at, func(now time.Time, core coterie.Core) {
				for n := range s.evicted {
					core.(*patient).Evict(now, n)
				}
			})
			return
		}
	}
}

// edit makes a change at node n, if it is up.
func (s *swarm) edit(n id) {
	_ = s.world.Do(n, func(now time.Time, core coterie.Core) {
		b := s.backups[n]
		if s.old[n] || s.evicted[n] || (b != nil && b.rests) { // an old node would reuse the names of its lost changes
			return
		}
		if delta := s.docs[n].edit(s.t, s.world.Rand(), n); delta != nil {
			s.touched[n] = true
			require.NoError(s.t, core.(*patient).Update(now, delta))
			if b != nil {
				b.outdated = true
			}
		}
	})
}

// backUp copies the disk of a node, and restores the copy after a time. Then the node is edited before its first
// contact. If the copy has all changes of the node, the node counts as healthy.
func (s *swarm) backUp(n id, after time.Duration) {
	w := s.world
	if s.backups[n] != nil {
		return
	}
	w.Crash(n) // so that each change is in the copy or lost
	b := &backup{disk: w.CopyDisk(n), rests: w.Rand().IntN(4) > 0}
	s.backups[n] = b
	w.Restart(n)
	w.After(after, func() {
		delete(s.backups, n)
		w.Crash(n)
		require.True(s.t, w.RestoreDisk(n, b.disk))
		s.restored, s.old[n] = true, s.old[n] || b.outdated
		w.Restart(n)
		for range w.Rand().IntN(5) {
			s.edit(n)
		}
	})
}

// disturb draws a fault of one member. The faults end before the time left is over.
func (s *swarm) disturb(left time.Duration, restores bool) {
	w := s.world
	s.join()
	n, after := s.member(), time.Duration(w.Rand().Int64N(int64(min(left, 20*time.Second))))
	switch what := w.Rand().IntN(40); {
	case what == 0:
		s.replace(n)
	case what == 1:
		w.Crash(n)
		w.After(after, func() { w.Restart(n) })
	case what < 6 && restores:
		s.backUp(n, after)
	}
}

func (s *swarm) member() id { return s.members[s.world.Rand().IntN(len(s.members))] }

// check is the invariant after each event.
func (s *swarm) check(*sim.World) error {
	for n := range s.touched {
		if s.old[n] || s.evicted[n] || !s.world.Up(n) {
			continue
		}
		doc := s.docs[n]
		version, value := doc.version(), doc.value()
		s.seen[n] = [2]string{version, value}
		for _, m := range s.members {
			if other := s.seen[m]; other[0] == version && other[1] != value && s.world.Up(m) && !s.old[m] {
				return fmt.Errorf("at version %q, %s has %q, and %s %q", version, n, value, m, other[1])
			}
		}
		// Only an old copy can make a change that is rejected at first.
		if err := doc.check(n); err != nil && (!s.restored || !errors.Is(err, crdt.ErrBehind)) {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	clear(s.touched)
	return s.err
}

func (s *swarm) equal() bool {
	for _, n := range s.members {
		if !s.world.Up(n) || s.docs[n].version() != s.docs[s.members[0]].version() || s.docs[n].value() != s.docs[s.members[0]].value() {
			return false
		}
	}
	return true
}

// play edits a document for a time, and then waits until all members have the same.
func play(t *testing.T, seed uint64, length time.Duration, doc func() document) {
	t.Helper()
	link := sim.Link{Loss: 0.3, Duplicate: 0.1, Reorder: 0.3}
	w, err := sim.New(sim.Config{Seed: seed, Link: link, Disk: sim.Disk{Crash: 0.0005}})
	require.NoError(t, err)
	s := &swarm{
		t: t, world: w, make: doc, docs: map[id]document{}, old: map[id]bool{}, evicted: map[id]bool{}, touched: map[id]bool{},
		seen: map[id][2]string{}, backups: map[id]*backup{},
	}
	for range 3 + w.Rand().IntN(2) {
		s.add()
	}
	w.Invariant("converging", s.check)
	first := slices.Clone(s.members)
	require.NoError(t, w.Apply(sim.DrawSchedule(seed, sim.Limits{Nodes: first, Length: length, MaxFor: 3 * time.Second, MaxLoss: 0.5})))
	for at := time.Duration(0); at < length; at += time.Duration(w.Rand().Int64N(int64(time.Second))) {
		w.After(at, func() { s.edit(s.member()) })
	}
	for at := time.Second; at < length; at += time.Second {
		w.After(at, func() { s.disturb(length-at, at > length/3) })
	}
	require.NoError(t, w.Run(length))
	for _, n := range slices.Clone(s.members) {
		if s.old[n] { // perhaps it has not found out
			s.replace(n)
		}
	}
	w.HealAll()
	require.NoError(t, w.SetLinks(sim.Link{}))
	for _, n := range w.Nodes() {
		require.NoError(t, w.SetDisk(n, sim.Disk{}))
		w.Restart(n)
	}
	s.tellEvictions()
	s.join()
	if err := w.RunUntil(s.equal, 2*time.Minute); err != nil {
		for _, n := range s.members {
			t.Logf("%s: version %q, %+v", n, s.docs[n].version(), w.Core(n).(*patient).Metrics())
		}
		t.Fatal(err)
	}
}

// People write one document together. In the long form 1,000 documents are written for ten minutes each:
//
//	COTERIE_SOAK=1 go test -timeout 0 -run TestSwarm ./crdt/gossip
func TestSwarmOfTexts(t *testing.T) {
	simtest.Seeds(t, testsize.N(5, 1000), func(t *testing.T, seed uint64) {
		play(t, seed, swarmTime(), textDocuments())
	})
}

// The same with a map of each type that a map can hold, and an LWWMap.
func TestSwarmOfMaps(t *testing.T) {
	simtest.Seeds(t, testsize.N(len(mapDocuments), 1000), func(t *testing.T, seed uint64) {
		play(t, seed, swarmTime(), mapDocuments[seed%uint64(len(mapDocuments))])
	})
}

func swarmTime() time.Duration {
	if testsize.Soak() {
		return 10 * time.Minute
	}
	return 2 * time.Minute
}
