package paxos

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
)

// These tests play the counterexamples of testdata/model/paxos.pml. Each comment begins with the rule's name in the model.

// JOIN and HORIZON: c is added, chooses x with a, and is wiped. The member b has never met c, so its gate would pass the promise of c.
// While c learns the log from b, it passes the slots in which it was not a member.
func TestModelAddedMemberIsWiped(t *testing.T) {
	s := newScene(t, "a", "b")
	s.lose = betweenBAndC
	s.startEmpty("c", true)
	s.run(5, "a", "b", "c")
	a := s.nodes["a"]
	a.Reconfigure(a.clock, 1, membersOf("a", "b", "c"))
	s.run(5, "a", "b", "c")
	s.write("x", "a", "c")
	require.Equal(t, []string{"x"}, a.commands)

	s.startEmpty("c", true)
	s.requireXSurvivesWithoutA()
}

// UNANIMOUS: c accepts x and is wiped. It gets its horizon while x is open. Only a has met the previous disk, and b confirms the new one.
func TestModelQuorumConfirmsAWipedDisk(t *testing.T) {
	s := newScene(t, "a", "b", "c")
	s.run(5, "a", "b", "c")
	s.lose = betweenBAndC
	s.nodes["b"].admission.peers.Recall("c", greeting.Directory{}) // release 7 could bootstrap before b had met c
	s.wipeCWhileXIsOpen()
	s.requireXSurvivesWithoutA()
}

// RENEW: c chooses x with b, and is wiped. The deposed leader a must not restore it, or the two would choose y in the same slot.
func TestModelDeposedLeaderMeetsAWipedNode(t *testing.T) {
	s := newScene(t, "a", "b", "c")
	s.run(5, "a", "b", "c")
	s.write("first", "a", "b", "c")
	s.run(5, "c", "b")
	s.write("x", "c", "b")
	require.Equal(t, []string{"first", "x"}, s.nodes["c"].commands)

	s.startEmpty("c", true)
	require.True(t, s.nodes["a"].Metrics().Leads)
	s.write("y", "a", "c")
	s.run(5, "a", "c")
	s.requireEverywhere("first", "x")
}

// CATCH_UP: a and c choose x, and c is wiped. Then a and b choose the renewal, but neither b nor c learns x.
func TestModelRenewalBeforeCatchUp(t *testing.T) {
	s := newScene(t, "a", "b", "c")
	s.run(5, "a", "b", "c")
	s.wipeCWhileXIsOpen()
	s.lose = func(p *packet) bool { return p.kind == kindChosen }
	s.run(5, "a", "b", "c")
	require.NotZero(t, s.nodes["a"].state.confs.newest().from, "the renewal is chosen")
	s.requireXSurvivesWithoutA()
}

func betweenBAndC(p *packet) bool { return p.from != "a" && p.to != "a" }

// wipeCWhileXIsOpen lets only a and c accept x. The vote of c arrives after c has been wiped and has learned the slots before x.
func (s *scene) wipeCWhileXIsOpen() {
	s.t.Helper()
	var votes []packet
	s.lose = func(p *packet) bool {
		if p.kind == kindAccepted && p.from == "c" {
			votes = append(votes, *p)
			return true
		}
		return betweenBAndC(p) || (p.to == "b" && p.values > 0)
	}
	s.write("x", "a", "b", "c")
	s.startEmpty("c", true)
	s.beat(5, "a", "b", "c")
	require.Equal(s.t, s.nodes["a"].state.chosen, s.nodes["c"].state.chosen)
	require.Empty(s.t, s.nodes["a"].commands)

	s.lose = func(p *packet) bool { return p.from == "a" }
	s.packets = votes
	s.deliver("a", "c")
	require.Equal(s.t, []string{"x"}, s.nodes["a"].commands)
}

// requireXSurvivesWithoutA gives b and c the chance to choose another value in the slot of x. Then a returns.
func (s *scene) requireXSurvivesWithoutA() {
	s.t.Helper()
	s.lose = nil
	s.run(20, "b", "c")
	s.write("y", "b", "c")
	s.requireEverywhere("x")
}

// requireEverywhere runs all nodes. Each must then have applied exactly these commands, and vote again.
func (s *scene) requireEverywhere(commands ...string) {
	s.t.Helper()
	s.run(20, "a", "b", "c")
	for id, n := range s.nodes {
		require.Equal(s.t, commands, n.commands, "%s", id)
		require.False(s.t, n.Metrics().Unsure, "%s", id)
	}
}

// scene is a few Cores that run only when the test names them. It fails the test if a slot gets two values.
type scene struct {
	t       *testing.T
	cfg     Config
	nodes   map[coterie.NodeID]*actor
	packets []packet
	lose    func(*packet) bool // may be nil
	chosen  map[uint64]string
}

// actor is one node of a scene. Its clock stands while it does not run.
type actor struct {
	*Core
	clock    time.Time
	commands []string
}

type packet struct {
	from, to coterie.NodeID
	payload  []byte
	kind     kind // 0 for a handshake
	values   int
}

const beatsPerTimeout = 10

func newScene(t *testing.T, voters ...coterie.NodeID) *scene {
	t.Helper()
	s := &scene{t: t, nodes: map[coterie.NodeID]*actor{}, chosen: map[uint64]string{}}
	s.cfg = Config{
		Voters: map[coterie.NodeID]string{}, Alpha: 4,
		ElectionTimeout: time.Second, HeartbeatInterval: time.Second / beatsPerTimeout,
	}
	for _, id := range voters {
		s.cfg.Voters[id] = ""
	}
	for _, id := range voters {
		s.startEmpty(id, false)
	}
	return s
}

// startEmpty starts a node on an empty disk.
func (s *scene) startEmpty(id coterie.NodeID, join bool) {
	s.t.Helper()
	s.cfg.ID = id
	s.cfg.Join = join
	s.cfg.Seed++
	core, err := NewCore(s.cfg)
	require.NoError(s.t, err)
	s.nodes[id] = &actor{Core: core, clock: time.Unix(0, 0)}
}

// write proposes a command at the first node, and runs the nodes for two heartbeats.
func (s *scene) write(command string, ids ...coterie.NodeID) {
	n := s.nodes[ids[0]]
	n.Propose(n.clock, 1, []byte(command))
	s.beat(2, ids...)
}

// run runs the nodes for some election timeouts. Only the first node can win an election.
func (s *scene) run(timeouts int, ids ...coterie.NodeID) { s.beat(timeouts*beatsPerTimeout, ids...) }

func (s *scene) beat(heartbeats int, ids ...coterie.NodeID) {
	for range heartbeats {
		for _, id := range ids {
			n := s.nodes[id]
			n.clock = n.clock.Add(s.cfg.HeartbeatInterval)
			n.Tick(n.clock)
			s.flush(n)
		}
		s.deliver(ids...)
	}
}

// deliver carries the packets to the given nodes, and drops all others.
func (s *scene) deliver(ids ...coterie.NodeID) {
	for count := 0; len(s.packets) > 0; count++ {
		require.Less(s.t, count, 10_000, "the nodes exchange messages without end")
		p := s.packets[0]
		s.packets = s.packets[1:]
		rival := p.kind == kindPrepare && p.from != ids[0]
		lost := p.from != p.to && s.lose != nil && s.lose(&p)
		if rival || lost || !slices.Contains(ids, p.to) {
			continue
		}
		n := s.nodes[p.to]
		require.NoError(s.t, n.Step(n.clock, p.from, p.payload))
		s.flush(n)
	}
}

// flush performs the effects of a batch. No node restarts on its disk, so the records are not needed.
func (s *scene) flush(n *actor) {
	ready := n.Ready()
	for _, e := range ready.Send {
		var m message
		if !greeting.Is(e.Payload) {
			body, _ := greeting.Unwrap(e.Payload)
			require.NoError(s.t, m.decode(body, Ballot{}))
		}
		s.packets = append(s.packets, packet{from: n.state.cfg.ID, to: e.To, payload: e.Payload, kind: m.kind, values: m.count})
	}
	for _, committed := range emitted[consensus.Committed](ready.Events) {
		for i, e := range committed.Entries {
			slot := committed.Index + uint64(i)
			if earlier, ok := s.chosen[slot]; ok {
				require.Equal(s.t, earlier, string(e.Command), "slot %d has a second value on %s", slot, n.state.cfg.ID)
			}
			s.chosen[slot] = string(e.Command)
			if !e.Internal {
				n.commands = append(n.commands, string(e.Command))
			}
		}
		n.Applied(n.clock, committed.Index+uint64(len(committed.Entries))-1)
	}
}
