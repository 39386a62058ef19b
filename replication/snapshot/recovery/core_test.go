package recovery

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/sim"
)

var (
	members  = []coterie.NodeID{"a", "b", "c", "d"}
	badLinks = sim.Link{Loss: 0.05, Duplicate: 0.05, Reorder: 0.2}
)

// causes holds, for each state that ever existed, the previous state of its node and the state that sent its message.
type causes map[uint64]struct{ previous, sender uint64 }

// relay is a Core whose state is a hash of its history. A payload is the sender's state and the rest of a route.
type relay struct {
	coterie.Outbox
	state  uint64
	causes causes
}

func (r *relay) Replay([]byte) error  { return nil }
func (r *relay) Tick(time.Time)       {}
func (r *relay) Ready() coterie.Ready { return r.Take() }

func (r *relay) Step(now time.Time, _ coterie.NodeID, payload []byte) error {
	if len(payload) < 8 {
		return wire.ErrMalformed
	}
	next := xxhash.Sum64(append(wire.AppendVarint(wire.AppendUint64(nil, r.state), now.UnixNano()), payload...))
	r.causes[next] = struct{ previous, sender uint64 }{r.state, binary.BigEndian.Uint64(payload)}
	r.state = next
	r.Emit(next)
	if route := payload[8:]; len(route) > 0 {
		r.Send(coterie.NodeID(route[:1]), append(wire.AppendUint64(nil, next), route[1:]...))
	}
	return nil
}

func (all causes) wrap(id coterie.NodeID, cfg Config) *Core {
	cfg.ID, cfg.Members = id, members
	cfg.State = func(c coterie.Core) ([]byte, error) { return wire.AppendUint64(nil, c.(*relay).state), nil }
	cfg.Restore = func(state []byte) (coterie.Core, error) {
		r := wire.NewReader(state)
		return &relay{state: r.Uint64(), causes: all}, r.Done()
	}
	core, _ := Wrap(&relay{causes: all}, cfg)
	return core
}

type cluster struct {
	*sim.World
	t          *testing.T
	causes     causes
	cores      map[coterie.NodeID]*Core
	output     map[uint64]bool
	rolledBack map[coterie.NodeID]bool
}

func newCluster(t *testing.T, seed uint64, links sim.Link, cfg Config) *cluster {
	world, err := sim.New(sim.Config{Seed: seed + 1, Link: links})
	require.NoError(t, err)
	c := &cluster{world, t, causes{}, map[coterie.NodeID]*Core{}, map[uint64]bool{}, map[coterie.NodeID]bool{}}
	for _, id := range members {
		world.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			c.cores[id] = c.causes.wrap(id, cfg)
			return c.cores[id], sim.EventFunc(func(_ time.Time, event any) {
				if _, ok := event.(RolledBack); ok {
					c.rolledBack[id] = true
				} else if state, ok := event.(uint64); ok && !c.output[state] {
					c.output[state] = true
				} else {
					t.Fatalf("unexpected or repeated event %v", event)
				}
			})
		}})
	}
	return c
}

func (c *cluster) input(route string, thenRun time.Duration) (err error) {
	id := coterie.NodeID(route[:1])
	c.Do(id, func(now time.Time, _ coterie.Core) {
		err = c.cores[id].Input(now, append(make([]byte, 8), route[1:]...))
	})
	require.NoError(c.t, c.Run(thenRun))
	return err
}

func (c *cluster) traffic(inputs int) {
	for range inputs {
		route := make([]byte, 5)
		for i := range route {
			route[i] = 'a' + byte(c.Rand().IntN(len(members)))
		}
		c.input(string(route), 2*time.Millisecond)
	}
}

func (c *cluster) crash(ids ...coterie.NodeID) {
	for _, id := range ids {
		c.Crash(id)
		c.Restart(id)
	}
}

func (c *cluster) state(id coterie.NodeID) uint64 { return c.cores[id].Unwrap().(*relay).state }

// settle lets the recovery end, and checks that no orphan is left and no output was undone.
func (c *cluster) settle() {
	require.NoError(c.t, c.Run(500*time.Millisecond))
	alive := map[uint64]bool{0: true}
	for _, id := range members {
		for state := c.state(id); state != 0; state = c.causes[state].previous {
			alive[state] = true
		}
	}
	for state := range alive {
		if !alive[c.causes[state].sender] {
			c.t.Fatalf("seed %d: an orphan is left", c.Seed())
		}
	}
	for state := range c.output {
		if !alive[state] {
			c.t.Fatalf("seed %d: a rollback has reached output", c.Seed())
		}
	}
}

func TestEveryOrphanRollsBackAndNoOutputIsUndone(t *testing.T) {
	for method, name := range []string{"pessimistic", "sender", "causal", "optimistic", "coordinated", "induced", "independent"} {
		t.Run(name, func(t *testing.T) {
			for seed := range testsize.Seeds(t, 5, 500) {
				c := newCluster(t, seed, badLinks, Config{Method: Method(method), Interval: 25 * time.Millisecond, CheckpointEvery: 60 * time.Millisecond})
				for range 10 {
					c.traffic(c.Rand().IntN(30))
					c.crash(members[c.Rand().IntN(4)], members[c.Rand().IntN(4)])
				}
				c.settle()
				require.NoError(t, c.input("abcd", 0))
				c.settle()
				require.True(t, c.output[c.state("a")], "output comes in the end")
				require.Len(t, c.cores["a"].checkpoints, 1)
				require.Empty(t, c.cores["a"].log)
			}
		})
	}
}

func TestLoggingLeavesNoOrphanWithinItsFaults(t *testing.T) {
	for _, tc := range []struct {
		method          Method
		faults, crashes int
		orphans         bool
	}{
		{Pessimistic, 0, 3, false}, {Optimistic, 0, 1, true}, {SenderBased, 0, 1, false}, {SenderBased, 0, 2, true},
		{Causal, 1, 1, false}, {Causal, 2, 2, false}, {Causal, 3, 3, false}, {Causal, 1, 2, true},
	} {
		orphans := false
		for seed := range uint64(max(10, testsize.N(10, 500))) {
			c := newCluster(t, seed, badLinks, Config{Method: tc.method, Faults: tc.faults})
			c.traffic(20 + int(seed%30))
			c.crash(members[:tc.crashes]...)
			c.traffic(5)
			c.settle()
			orphans = orphans || slices.ContainsFunc(members[tc.crashes:], func(id coterie.NodeID) bool { return c.rolledBack[id] })
		}
		require.Equal(t, tc.orphans, orphans, "%+v", tc)
	}
}

// script runs members with the method Causal. They act only when the test says so.
type script struct {
	t      *testing.T
	now    time.Time
	causes causes
	cores  map[coterie.NodeID]*Core
	disks  map[coterie.NodeID][][]byte
	events []any
}

func newScript(t *testing.T) *script {
	s := &script{t: t, now: time.Unix(1, 0), causes: causes{}, cores: map[coterie.NodeID]*Core{}, disks: map[coterie.NodeID][][]byte{}}
	for _, id := range members {
		s.start(id)
	}
	s.exchange(0)
	return s
}

func (s *script) start(id coterie.NodeID) {
	s.cores[id] = s.causes.wrap(id, Config{Method: Causal})
	for _, record := range s.disks[id] {
		require.NoError(s.t, s.cores[id].Replay(record))
	}
	s.cores[id].Tick(s.now)
}

// exchange delivers three rounds of messages, except those of one kind.
func (s *script) exchange(lostKind byte) {
	for _, id := range slices.Repeat(members, 3) {
		ready := s.cores[id].Ready()
		s.disks[id] = append(s.disks[id], ready.Save...)
		s.events = append(s.events, ready.Events...)
		for _, e := range ready.Send {
			if e.Payload[1] != lostKind {
				require.NoError(s.t, s.cores[e.To].Step(s.now, id, e.Payload))
			}
		}
	}
}

// announce lets a member save its log and send its status.
func (s *script) announce(id coterie.NodeID) {
	s.now = s.now.Add(time.Second)
	s.cores[id].Tick(s.now)
	s.exchange(0)
}

// Node a crashes and recovers while its message to b is in flight. Then b crashes and recovers. No status arrives until then.
func TestCrashesOneAfterAnotherLeaveNoOrphan(t *testing.T) {
	s := newScript(t)
	require.NoError(t, s.cores["a"].Input(s.now, []byte("12345678b")))
	slow := s.cores["a"].Ready().Send[0].Payload
	for _, id := range members[:2] {
		s.start(id)
		s.exchange(kindStatus)
		require.False(t, s.cores[id].recovering)
	}
	require.NoError(t, s.cores["b"].Step(s.now, "a", slow))
	s.announce("a")
	require.Empty(t, s.events)
}

func TestOldJournalOfOneMemberDoesNotStopTheOthers(t *testing.T) {
	s := newScript(t)
	backup := slices.Clone(s.disks["a"])
	s.start("a")
	s.exchange(0)
	require.NoError(t, s.cores["a"].Input(s.now, []byte("12345678b")))
	for range 3 { // b drops the checkpoints from before the input
		s.announce("a")
		s.announce("b")
	}
	s.disks["a"] = backup
	s.start("a")
	s.exchange(0)
	s.announce("a")
	require.NoError(t, s.cores["b"].err)
}

func TestDominoEffectTakesOnlyIndependentCheckpointsToTheStart(t *testing.T) {
	for _, method := range []Method{Independent, Induced, Coordinated} {
		c := newCluster(t, 0, sim.Link{}, Config{Method: method, CheckpointEvery: time.Hour})
		for _, route := range slices.Repeat([]string{"ab", "ba"}, 5) {
			c.input(route, 20*time.Millisecond)
			receiver := coterie.NodeID(route[1:])
			c.Do(receiver, func(now time.Time, _ coterie.Core) { c.cores[receiver].Checkpoint(now) })
		}
		c.crash("b")
		c.settle()
		require.Equal(t, method == Independent, c.state("a") == 0 && c.state("b") == 0, "method %d", method)
	}
}

func TestEachInducedCheckpointBelongsToARecoveryLine(t *testing.T) {
	for _, method := range []Method{Induced, Coordinated, Independent} {
		c := newCluster(t, 0, badLinks, Config{Method: method, CheckpointEvery: 100 * time.Millisecond})
		all := make([][]Vector, len(members))
		for p, id := range members {
			core, state := c.cores[id], c.cores[id].cfg.State
			core.cfg.State = func(inner coterie.Core) ([]byte, error) { all[p] = append(all[p], core.vector); return state(inner) }
		}
		for range 40 {
			c.traffic(3)
			id := members[c.Rand().IntN(4)]
			c.Do(id, func(now time.Time, _ coterie.Core) { c.cores[id].Checkpoint(now) })
		}
		c.settle()
		useless := 0
		for p := range all {
			for _, v := range all[p] {
				pinned := slices.Clone(all)
				pinned[p] = []Vector{v}
				if _, err := RecoveryLine(pinned); err != nil {
					useless++
				}
			}
		}
		require.Equal(t, method == Independent, useless > 0, "method %d", method)
	}
}

func TestFullNodePausesAndContinues(t *testing.T) {
	c := newCluster(t, 0, sim.Link{}, Config{Method: Optimistic, MaxBytes: 1000})
	require.NoError(t, c.Run(10*time.Millisecond))
	var err error
	for range 10 {
		err = c.input("a", 0)
	}
	require.ErrorIs(t, err, coterie.ErrOverloaded)
	c.settle()
	require.NoError(t, c.input("a", 0))
}

func TestFormatAndBadInput(t *testing.T) {
	_, err := Wrap(nil, Config{Method: 9})
	require.Regexp(t, "(?s)Config.ID.*Config.Method.*Config.State.*Config.Restore.*core is nil", err.Error())
	now, c := time.Unix(1, 0), causes{}.wrap("a", Config{Method: Causal})
	require.NoError(t, c.Input(now, []byte("12345678b")))
	data := c.Ready().Send[0].Payload
	c.Checkpoint(now)
	ready := c.Ready()
	testkit.EqualGolden(t, "format-1.golden", fmt.Appendf(nil, "%x\n%x\n%x\n", data, ready.Save, ready.Send[0].Payload))
	require.ErrorContains(t, causes{}.wrap("b", Config{}).Step(now, "a", data), "Config.Method")
	require.ErrorAs(t, c.Step(now, "b", []byte{2}), new(*coterie.FormatError))

	broken := errors.New("broken")
	c = causes{}.wrap("a", Config{})
	c.cfg.State = func(coterie.Core) ([]byte, error) { return nil, broken }
	require.ErrorIs(t, c.Input(now, nil), broken)
	require.ErrorIs(t, c.Ready().Events[0].(Failed).Err, broken)
}

func FuzzDecode(f *testing.F) {
	c, v := causes{}.wrap("a", Config{}), Vector{1, 2, 3, 4}
	f.Add(c.encode(message{kind: kindData, vector: v, checkpoints: []Vector{v}, lost: c.lost, steps: []*step{{vector: v}}}))
	f.Fuzz(func(t *testing.T, input []byte) {
		if m, err := c.decode(input, kindData, kindCheckpoint); err == nil {
			again, err := c.decode(c.encode(m), kindData, kindCheckpoint)
			require.NoError(t, err)
			require.Equal(t, m, again)
		}
	})
}
