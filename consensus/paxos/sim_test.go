package paxos

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/swarmtest"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/transport/sim"
)

// simOptions are one run's.
type simOptions struct {
	swarmtest.Options
	config  func(*Config)
	changes bool // members change
	each    func(coterie.NodeID, *Config)
	script  func(*simCluster) // more that goes wrong
	wrap    func(*Core) swarmtest.Fitter
}

// simCluster is a world of Multi-Paxos nodes with clients, and what must hold of consensus at every event: agreement,
// validity and integrity.
type simCluster struct {
	*swarmtest.Cluster
	o     simOptions
	nodes map[coterie.NodeID]*simNode
	cfg   Config

	decided []decision // by slot, 0 for the beginning
	applied map[string]uint64
	issued  map[string]bool
	nextOp  int
	counter swarmtest.CounterLog
	counted int // operations on it

	recovered bool // UnsafeRecover gives the cluster a second identity
}

// maxCounted is how many operations the counter gets: to find an order of those whose outcome nobody knows takes long.
const maxCounted = 60

// decision is what is known of a slot.
type decision struct {
	origin  Ballot
	content uint64
}

// simNode is one node in its current incarnation.
type simNode struct {
	*consensus.Inline
	s       *simCluster
	id      coterie.NodeID
	core    *Core
	machine *tables
	emitted uint64
	seen    uint64 // of core.chosen, by the invariant
}

// tables is the state machine: registers and a counter.
type tables struct {
	s     *simCluster
	Index uint64
	Regs  map[string]string
	Sum   int64
}

func (m *tables) Apply(e coterie.Entry) []byte {
	command := string(e.Command)
	switch at, known := m.s.applied[command]; {
	case e.Index <= m.Index:
		m.s.Broken("integrity: %d is applied after %d", e.Index, m.Index)
	case !m.s.issued[command]:
		m.s.Broken("validity: nobody proposed %q", command)
	case known && at != e.Index:
		m.s.Broken("integrity: %q is applied at %d and at %d", command, at, e.Index)
	}
	m.s.applied[command] = e.Index
	m.Index = e.Index
	words := strings.Fields(command)
	if words[0] == "add" {
		m.Sum++
		return fmt.Append(nil, m.Sum)
	}
	m.Regs[words[1]] = words[2]
	return nil
}

func (m *tables) Query(query []byte) ([]byte, error) {
	if string(query) == "sum" {
		return fmt.Append(nil, m.Sum), nil
	}
	return []byte(m.Regs[string(query)]), nil
}

func (m *tables) Snapshot() (func(io.Writer) error, error) {
	frozen, err := json.Marshal(m)
	return func(w io.Writer) error {
		_, err := w.Write(frozen)
		return err
	}, err
}

func (m *tables) Restore(r io.Reader) error {
	m.Regs = nil
	return json.NewDecoder(r).Decode(m)
}

func newSimCluster(o simOptions) *simCluster {
	s := &simCluster{
		Cluster: swarmtest.New(o.Options), o: o, nodes: map[coterie.NodeID]*simNode{}, decided: make([]decision, 1),
		applied: map[string]uint64{}, issued: map[string]bool{},
	}
	s.counter.Now = s.Now
	s.cfg = Config{
		Voters: map[coterie.NodeID]string{}, ElectionTimeout: 150 * time.Millisecond, HeartbeatInterval: 30 * time.Millisecond,
		TrailingEntries: 8, SnapshotChunkBytes: 100, MaxMessageBytes: 256, Alpha: 32,
	}
	for _, id := range s.IDs {
		s.cfg.Voters[id] = ""
	}
	if o.MaxPayload > 0 {
		s.cfg.MaxMessageBytes, s.cfg.SnapshotChunkBytes = 0, 0
	}
	if o.config != nil {
		o.config(&s.cfg)
	}
	for _, id := range s.IDs {
		s.add(id)
	}
	s.Invariant("agreement", func(*sim.World) error { return s.check() })
	return s
}

func (s *simCluster) add(id coterie.NodeID) {
	s.AddNode(id, func(seed uint64) (swarmtest.Fitter, sim.App) {
		core, app := s.start(id, seed)
		if s.o.wrap != nil {
			return s.o.wrap(core), app
		}
		return core, app
	})
}

func (s *simCluster) start(id coterie.NodeID, seed uint64) (*Core, sim.App) {
	cfg := s.cfg
	cfg.ID = id
	cfg.Seed = seed
	if s.o.each != nil {
		s.o.each(id, &cfg)
	}
	core, err := NewCore(cfg)
	if err != nil {
		panic(err)
	}
	core.state.alone = false // a single node may grow, as after a restart with Join
	n := &simNode{s: s, id: id, core: core, machine: &tables{s: s, Regs: map[string]string{}}}
	n.Inline = consensus.NewInline(consensus.InlineConfig{
		ID: id, World: s.World, WriteTime: 2 * time.Millisecond,
		Config: consensus.Config{StateMachine: n.machine, SnapshotEntries: 20 + s.Rand.IntN(60), Clock: s.Clock(id).Now},
	})
	s.nodes[id] = n
	return core, n
}

// Event checks what a node says is decided, then lets its application have it.
func (n *simNode) Event(now time.Time, event any) {
	switch e := event.(type) {
	case consensus.Committed:
		if e.Index != n.emitted+1 {
			n.s.Broken("integrity: %s emits %d after %d", n.id, e.Index, n.emitted)
			return
		}
		for _, entry := range e.Entries {
			n.emitted++
			n.s.decide(n, n.emitted, decision{content: contentOf(&entry)})
		}
	case consensus.Installed:
		if e.Index < n.emitted {
			n.s.Broken("%s is thrown back from %d to %d", n.id, n.emitted, e.Index)
		}
		n.emitted = e.Index
	}
	if n.s.Failed() == nil {
		n.Inline.Event(now, event)
	}
}

func contentOf(e *consensus.Entry) uint64 {
	return xxhash.Sum64String(fmt.Sprint(e.Term, e.Internal, string(e.Command)))
}

// decide compares what a node takes for decided in a slot with what others did.
func (s *simCluster) decide(n *simNode, slot uint64, d decision) {
	for uint64(len(s.decided)) <= slot {
		s.decided = append(s.decided, decision{})
	}
	old := &s.decided[slot]
	if d.origin != (Ballot{}) && old.origin != (Ballot{}) && d.origin != old.origin || old.content != 0 && d.content != old.content {
		s.Broken("agreement: slot %d is %v for %s, and was %v", slot, d, n.id, *old)
		return
	}
	old.content = d.content
	if d.origin != (Ballot{}) {
		old.origin = d.origin
	}
}

// check looks at every node that has come to know more.
func (s *simCluster) check() error {
	var group greeting.ID
	for _, id := range s.IDs {
		n := s.nodes[id]
		if g := n.core.admission.directory.Group; g != 0 && group != 0 && g != group && !s.recovered {
			s.Broken("%s is of cluster %v, another node of %v", id, g, group)
		} else if g != 0 {
			group = g
		}
		if c := n.core; c.state.chosen > n.seen && s.Up(id) {
			for i := max(n.seen, c.state.log.start) + 1; i <= c.state.chosen; i++ {
				slot, e := c.state.log.at(i)
				s.decide(n, i, decision{c.state.log.ballot(slot.origin), contentOf(e)})
			}
			n.seen = c.state.chosen
		}
	}
	return s.Failed()
}

// target is the node that a client turns to: mostly one that believes to lead.
func (s *simCluster) target() *simNode { return s.nodes[s.Target(s.leads)] }

func (s *simCluster) leads(id coterie.NodeID) bool { return s.nodes[id].core.state.lead != nil }

// write proposes a new value of a register, or adds one to the counter.
func (s *simCluster) write() {
	n := s.target()
	if !s.Up(n.id) {
		return
	}
	s.nextOp++
	value := s.o.Pad(fmt.Sprint(s.nextOp))
	if s.Rand.IntN(4) == 0 && s.counted < maxCounted {
		s.counted++
		op := s.counter.Invoke(s.nextOp, consistency.CounterIn{Kind: consistency.CounterAddGet, Delta: 1})
		s.issue(n, "add "+value, func(o consensus.Outcome) {
			var sum int64
			_, _ = fmt.Sscan(string(o.Result), &sum)
			s.counter.Return(op, sum)
		}, func() { s.counter.Fail(op) }, func() { s.counter.Unknown(op) })
		return
	}
	key, log := s.Registers.Any(s.Rand)
	op := log.Invoke(s.nextOp, consistency.Access[string]{Kind: consistency.Write, Value: value})
	s.issue(n, "set "+key+" "+value, func(consensus.Outcome) { log.Return(op, consistency.Answer[string]{}) },
		func() { log.Fail(op) }, func() { log.Unknown(op) })
}

func (s *simCluster) issue(n *simNode, command string, done func(consensus.Outcome), failed, unknown func()) {
	s.issued[command] = true
	answered := false
	n.Propose(consensus.Tag{}, []byte(command), func(o consensus.Outcome) {
		if answered {
			s.Broken("%q was answered twice", command)
		}
		answered = true
		switch {
		case o.Err == nil:
			s.Acked++
			done(o)
		case errors.Is(o.Err, coterie.ErrUnknownOutcome):
			unknown()
		default:
			failed()
		}
	})
}

func (s *simCluster) read() {
	n := s.nodes[s.ReadTarget(s.leads)]
	if !s.Up(n.id) {
		return
	}
	s.nextOp++
	if s.Rand.IntN(4) == 0 && s.counted < maxCounted {
		s.counted++
		op := s.counter.Invoke(s.nextOp, consistency.CounterIn{Kind: consistency.CounterRead})
		n.Read([]byte("sum"), func(o consensus.Outcome) {
			var sum int64
			if _, err := fmt.Sscan(string(o.Result), &sum); o.Err != nil || err != nil {
				s.counter.Fail(op)
				return
			}
			s.counter.Return(op, sum)
		})
		return
	}
	key, log := s.Registers.Any(s.Rand)
	op := log.Invoke(s.nextOp, consistency.Access[string]{Kind: consistency.Read})
	n.Read([]byte(key), func(o consensus.Outcome) {
		if o.Err != nil {
			log.Fail(op)
			return
		}
		log.Return(op, consistency.Answer[string]{Value: string(o.Result)})
	})
}

// change asks a leader for other members.
func (s *simCluster) change() {
	n := s.target()
	var members []Member
	for _, i := range s.Rand.Perm(len(s.IDs))[:1+s.Rand.IntN(len(s.IDs))] {
		members = append(members, Member{ID: s.IDs[i]})
	}
	_ = s.Do(n.id, func(now time.Time, _ coterie.Core) { n.core.Reconfigure(now, 1, members) })
}

// run is one simulation.
func (s *simCluster) run() error {
	err := s.Run(swarmtest.Protocol{
		Write: s.write, Read: s.read, Disturb: s.disturb, Timeout: s.cfg.ElectionTimeout, CaughtUp: s.caughtUp, Describe: s.describe,
	})
	if err != nil {
		return err
	}
	return swarmtest.LinearizableCounter(&s.counter, 2*time.Second)
}

func (s *simCluster) disturb() {
	if s.o.changes {
		s.Every(500*time.Millisecond, s.change)
	}
	if s.o.script != nil {
		s.o.script(s)
	}
}

// caughtUp reports whether every member has all that is decided.
func (s *simCluster) caughtUp() bool {
	last := uint64(len(s.decided) - 1)
	for _, id := range s.furthest().state.memberIDs() {
		if s.nodes[id].emitted < last {
			return false
		}
	}
	return true
}

// furthest returns the Core that knows the most chosen slots.
func (s *simCluster) furthest() *Core {
	best := s.nodes[s.IDs[0]].core
	for _, id := range s.IDs {
		if c := s.nodes[id].core; c.state.chosen > best.state.chosen {
			best = c
		}
	}
	return best
}

func (s *simCluster) describe() string {
	text := fmt.Sprint("decided ", len(s.decided)-1)
	for _, id := range s.IDs {
		c := s.nodes[id].core
		text += fmt.Sprintf("\n%s: promised %v leader %q log %d..%d base %d chosen %d emitted %d wants %d", id, c.state.promised, c.state.leader,
			c.state.log.start, c.state.log.last(), c.state.base.slot, c.state.chosen, c.state.delivery.emitted, c.server.fetcher.through)
		text += fmt.Sprintf("\n   cluster %v unsure %t verdicts %v", c.admission.group(), c.admission.abstains(), c.admission.disk.met)
		if c.state.candidacy != nil {
			text += fmt.Sprintf("\n   bid %v poll %t last %d promises %v",
				c.state.candidacy.ballot, c.state.candidacy.poll, c.state.candidacy.last, c.state.candidacy.promises)
		}
		if c.state.lead != nil {
			text += fmt.Sprintf("\n   next %d inherited %d queue %d", c.state.lead.next, c.state.lead.inherited, len(c.state.lead.queue))
		}
		for _, conf := range c.state.confs {
			text += fmt.Sprintf("\n   from %d %v", conf.from, conf.members)
		}
	}
	return text
}
