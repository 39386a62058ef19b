package gated_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/gated"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

var trio = []coterie.NodeID{"a", "b", "c"}

// numberer gives out rising numbers, and tells each to all nodes. After the loss of its disk it would give a number twice.
type numberer struct {
	id      coterie.NodeID
	stamp   uint64                    // differs in each incarnation
	highest map[coterie.NodeID]uint64 // of each node; saved
	next    time.Time
	out     coterie.Outbox
}

// taken is the event of a numberer that has saved a number of a peer.
type taken struct {
	from          coterie.NodeID
	number, stamp uint64
}

func (c *numberer) Replay(record []byte) error {
	r := wire.NewReader(record)
	if _, err := r.Format(1, "record"); err != nil {
		return err
	}
	for _, id := range trio {
		c.highest[id] = r.Uvarint()
	}
	return r.Done()
}

func (c *numberer) save() {
	record := []byte{1}
	for _, id := range trio {
		record = wire.AppendUvarint(record, c.highest[id])
	}
	c.out.Save(record)
	c.out.Keep(1)
}

func (c *numberer) Tick(now time.Time) {
	if now.Before(c.next) {
		panic("an early Tick")
	}
	c.next = now.Add(200 * time.Millisecond)
	c.highest[c.id]++
	c.save()
	for _, id := range trio {
		if id != c.id {
			c.out.Send(id, wire.AppendUvarint(wire.AppendUvarint([]byte{1}, c.highest[c.id]), c.stamp))
		}
	}
}

func (c *numberer) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	if payload[0] != 1 {
		return nil // a handshake, to a numberer without a gate
	}
	r := wire.NewReader(payload[1:])
	e := taken{from, r.Uvarint(), r.Uvarint()}
	c.highest[from] = max(c.highest[from], e.number)
	c.save()
	c.out.Emit(e)
	return r.Done()
}

func (c *numberer) Ready() coterie.Ready {
	c.out.Wake(c.next)
	return c.out.Take()
}

func (c *numberer) Mark(id coterie.NodeID) uint64 { return c.highest[id] }

func (c *numberer) Recover(_ time.Time, _ uint64, marks map[coterie.NodeID]uint64) bool {
	if len(marks) < len(trio)-1 {
		return false
	}
	for _, mark := range marks {
		c.highest[c.id] = max(c.highest[c.id], mark)
	}
	c.save()
	return true
}

// numbering is groups of numberers. A node's id in the world is its group's prefix and its name.
type numbering struct {
	*sim.World
	t         *testing.T
	ungated   map[coterie.NodeID]bool // these nodes start without a gate
	tune      func(*gated.Config)     // at each start; may be nil
	starts    uint64
	groups    map[uint64]string                   // by stamp
	stamps    map[string]uint64                   // by receiver, sender and number
	took      map[[2]coterie.NodeID]time.Duration // by receiver and sender: the latest time
	events    map[coterie.NodeID][]any            // of the gates
	rejection map[coterie.NodeID]error
	wrong     error
}

func newNumbering(t *testing.T, seed uint64) *numbering {
	world, err := sim.New(sim.Config{Seed: seed})
	require.NoError(t, err)
	n := &numbering{
		World: world, t: t, ungated: map[coterie.NodeID]bool{}, groups: map[uint64]string{}, stamps: map[string]uint64{},
		took: map[[2]coterie.NodeID]time.Duration{}, events: map[coterie.NodeID][]any{}, rejection: map[coterie.NodeID]error{},
	}
	world.Invariant("no number twice, and none of another group", func(*sim.World) error { return n.wrong })
	return n
}

func (n *numbering) add(group string) {
	for _, name := range trio {
		id := coterie.NodeID(group) + name
		require.NoError(n.t, n.Add(id, sim.Node{Name: name, New: func(uint64) (coterie.Core, sim.App) {
			n.starts++
			n.groups[n.starts] = group
			c := &numberer{id: name, stamp: n.starts, highest: map[coterie.NodeID]uint64{}}
			app := sim.EventFunc(func(_ time.Time, event any) { n.event(group, id, event) })
			if n.ungated[id] {
				return c, app
			}
			cfg := gated.Config{ID: name, Members: gated.Fixed(trio), Source: rand.NewPCG(n.Seed(), n.starts), Recoverer: c}
			if n.tune != nil {
				n.tune(&cfg)
			}
			return gated.NewCore(c, cfg), app
		}}))
	}
}

func (n *numbering) event(group string, at coterie.NodeID, event any) {
	switch e := event.(type) {
	case taken:
		key := fmt.Sprint(at, " from ", e.from, ": ", e.number)
		if stamp, ok := n.stamps[key]; ok && stamp != e.stamp || n.groups[e.stamp] != group {
			n.wrong = errors.New(key)
		}
		n.stamps[key], n.took[[2]coterie.NodeID{at, e.from}] = e.stamp, n.Elapsed()
	case gated.Status:
		n.rejection[at] = e.Refusal
	default:
		n.events[at] = append(n.events[at], event)
	}
}

func (n *numbering) run(d time.Duration) {
	n.t.Helper()
	require.NoError(n.t, n.Run(d), "seed %d", n.Seed())
}

// works demands that each node of a group takes numbers of both peers.
func (n *numbering) works(group string) {
	n.t.Helper()
	n.run(10 * time.Second)
	for _, at := range trio {
		for _, from := range trio {
			last := n.took[[2]coterie.NodeID{coterie.NodeID(group) + at, from}]
			require.True(n.t, at == from || n.Elapsed()-last < time.Second, "seed %d: %s%s takes nothing from %s", n.Seed(), group, at, from)
		}
	}
}

func (n *numbering) restart(id coterie.NodeID) {
	n.Crash(id)
	n.Restart(id)
}

func TestGateLetsNoLostDiskCount(t *testing.T) {
	for seed := range testsize.Seeds(t, 25, 5000) {
		n := newNumbering(t, seed+1)
		n.add("")
		n.works("")
		random := n.Rand()
		require.NoError(t, n.SetLinks(sim.Link{Latency: sim.Uniform(time.Millisecond, 80*time.Millisecond), Loss: .2, Duplicate: .1, Reorder: .2}))
		var copies []sim.DiskCopy
		for range 25 {
			id := trio[random.IntN(len(trio))]
			switch fault := random.IntN(6); fault {
			case 0:
				n.Cut(id, trio[random.IntN(len(trio))])
			case 1:
				n.HealAll()
			case 2:
				n.restart(id)
			default: // only a loses disks, so that b and c remember what they have taken
				n.Crash("a")
				copies = append(copies, n.CopyDisk("a"))
				if fault == 3 {
					n.Wipe("a")
				} else {
					n.RestoreDisk("a", copies[random.IntN(len(copies))])
				}
				n.Restart("a")
			}
			n.run(time.Duration(random.Int64N(int64(1500 * time.Millisecond))))
		}
		n.HealAll()
		require.NoError(t, n.SetLinks(sim.Link{}))
		n.works("")
	}
}

func noWayBack(cfg *gated.Config) { cfg.Recoverer = nil }

func TestGateWithoutAWayBackWaitsForTheKnownDirectory(t *testing.T) {
	n := newNumbering(t, 1)
	n.tune = noWayBack
	n.add("")
	n.works("")
	n.Crash("a")
	own := n.CopyDisk("a")
	n.Wipe("a")
	n.Restart("a")
	n.run(5 * time.Second)
	require.ErrorIs(t, n.events["a"][len(n.events["a"])-1].(greeting.Stop).Err, coterie.ErrLostDisk)

	n.Crash("a")
	n.RestoreDisk("a", own)
	n.Restart("a")
	n.works("")
}

func TestGatesOfTwoGroupsLeaveNoTrace(t *testing.T) {
	for _, tune := range []func(*gated.Config){nil, noWayBack} {
		n := newNumbering(t, 1)
		n.tune = tune
		n.add("x/")
		n.add("y/")
		n.works("x/")
		route := func(from, to coterie.NodeID) {
			for _, name := range trio[1:] {
				n.Route(from+name, "a", to+"a")
				n.Route(to+"a", name, from+name)
			}
		}
		n.Crash("x/a")
		route("x/", "y/")
		n.restart("y/a")
		n.run(time.Minute)
		require.ErrorContains(t, n.rejection["y/a"], "belongs to another group")
		require.NoError(t, n.rejection["x/b"])
		require.Contains(t, n.events["x/b"], greeting.StrangerError{Peer: "a"})

		route("x/", "x/")
		route("y/", "y/")
		n.Restart("x/a")
		n.works("x/")
		n.works("y/")
		require.NoError(t, n.rejection["y/a"])
	}
}

func TestProtocolGetsItsGateNodeByNode(t *testing.T) {
	n := newNumbering(t, 1)
	n.ungated = map[coterie.NodeID]bool{"a": true, "b": true, "c": true}
	n.add("")
	for _, id := range trio {
		n.ungated[id] = false
		n.restart(id)
		n.works("")
		require.True(t, slices.ContainsFunc(n.Records(id), greeting.IsRecord))
	}
}

func TestLostDiskIsNoticedWhileAMemberHasNeverStarted(t *testing.T) {
	n := newNumbering(t, 1)
	n.tune = func(cfg *gated.Config) {
		cfg.Members = gated.Fixed(append(trio[:3:3], "spare"))
		noWayBack(cfg)
	}
	n.add("")
	n.works("")
	n.Crash("a")
	n.Wipe("a")
	n.restart("b") // b and c must have saved the directory of a
	n.restart("c")
	n.Restart("a")
	n.run(5 * time.Second)
	require.ErrorIs(t, n.events["a"][len(n.events["a"])-1].(greeting.Stop).Err, coterie.ErrLostDisk)
}

func TestDirectoryGetsItsIdentityWithItsFirstMember(t *testing.T) {
	n := newNumbering(t, 1)
	var members []coterie.NodeID
	n.tune = func(cfg *gated.Config) {
		cfg.Members = func(ids []coterie.NodeID) []coterie.NodeID { return append(ids, members...) }
	}
	n.add("")
	n.works("")
	require.False(t, slices.ContainsFunc(n.Records("a"), greeting.IsRecord), "the journal may pass to a node with another name")
	members = trio
	n.works("")
	require.True(t, slices.ContainsFunc(n.Records("a"), greeting.IsRecord))
}

// The address of y/a leads to the other group at its first start.
func TestNewNodeSavesNothingOfTheGroupThatStopsIt(t *testing.T) {
	n := newNumbering(t, 1)
	n.tune = noWayBack
	n.add("x/")
	n.works("x/")
	n.Crash("x/a")
	n.add("y/")
	n.Crash("y/b")
	n.Crash("y/c")
	for _, name := range trio[1:] {
		n.Route("y/a", name, "x/"+name)
		n.Route("x/"+name, "a", "y/a")
	}
	n.Crash("y/a")
	n.Wipe("y/a")
	n.Restart("y/a")
	n.run(5 * time.Second)
	require.IsType(t, greeting.Stop{}, n.events["y/a"][len(n.events["y/a"])-1])

	n.Crash("y/a")
	for _, name := range trio[1:] {
		n.Route("y/a", name, "y/"+name)
		n.Route("x/"+name, "a", "x/a")
		n.Restart("y/" + name)
	}
	n.Restart("y/a")
	n.works("y/")
}

func TestFirstMessageOfANewNodeIsNotLost(t *testing.T) {
	n := newNumbering(t, 1)
	n.add("")
	n.works("")
	for _, at := range trio[1:] {
		require.Contains(t, n.stamps, fmt.Sprint(at, " from ", trio[0], ": ", 1))
	}
}

// Each backup knows a start of the nodes whose backups are earlier.
func TestOperatorMayRestoreBackupsThatWereTakenOneByOne(t *testing.T) {
	n := newNumbering(t, 1)
	n.tune = noWayBack
	n.add("")
	backups := map[coterie.NodeID]sim.DiskCopy{}
	for _, id := range trio {
		n.works("")
		n.Crash(id)
		backups[id] = n.CopyDisk(id)
		n.Restart(id)
	}
	n.tune = func(cfg *gated.Config) { cfg.Recoverer, cfg.Accept = nil, true }
	for _, id := range trio {
		n.Crash(id)
		n.RestoreDisk(id, backups[id])
	}
	clear(n.stamps) // the numbers since the backups are given up
	for range 2 {
		for _, id := range trio {
			n.restart(id)
		}
		n.works("")
		n.tune = noWayBack
	}
}

func TestOnlyTheNodeWithChangedSettingsIsRejected(t *testing.T) {
	n := newNumbering(t, 1)
	size := func(size int) {
		n.tune = func(cfg *gated.Config) { cfg.Settings = []greeting.Setting{greeting.Equal("Size", size)} }
	}
	size(1)
	n.add("")
	n.works("")
	n.Crash("c")
	n.restart("a")
	size(2)
	n.restart("b")
	n.run(2 * time.Second)
	require.NoError(t, n.rejection["a"])
	n.Crash("a")
	n.run(time.Minute)
	require.ErrorContains(t, n.rejection["b"], "Size is 2 on b")
}

func TestMessageThatOvertakesTheHandshakeIsNotLost(t *testing.T) {
	n := newNumbering(t, 1)
	n.add("")
	n.works("")
	n.Cut("a", "b") // b does not learn of the restart, so it sends numbers and no handshake
	n.restart("a")
	n.run(time.Second)
	require.Greater(t, n.Elapsed()-n.took[[2]coterie.NodeID{"a", "b"}], 900*time.Millisecond)
	n.Heal()
	n.works("")
	for number := 1; number < 100; number++ {
		require.Contains(t, n.stamps, fmt.Sprint(coterie.NodeID("a"), " from ", coterie.NodeID("b"), ": ", number))
	}
}
