package explore_test

import (
	"slices"
	"sync/atomic"
	"time"

	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
)

// The triggers of a toy's rules. A message causes only messages of the next kind, so that each run ends.
const (
	onStart = iota
	onTimer
	onCall
	onAsk
	onResponse
	triggers
)

// The receivers of a toy's message.
const (
	toNobody = iota
	toPeers
	toSender
	toNext // breaks the symmetry
	toSelf
)

// rule is the reaction of a toy to one trigger in one state.
type rule struct {
	Next    int // the new value of the register
	Save    []byte
	Keep    int
	To      int
	Early   bool
	Events  int
	Arm     bool // sets the timer
	Refuses bool // a call is not possible yet
}

// protocol is a random protocol. Its nodes have one register with the values 0, 1 and 2.
type protocol struct {
	Rules   [triggers][3]rule
	Clocked bool // the absolute time chooses among the rules
	Store   int  // which kind of register the nodes have
	Coarse  bool // the view does not tell the values 0 and 1 apart
}

func drawProtocol(t *rapid.T) *protocol {
	p := &protocol{Clocked: chance(t, 3), Store: pick(t, 0, 1, 2, 3, 4), Coarse: chance(t, 2)}
	for trigger := range p.Rules {
		for value := range p.Rules[trigger] {
			r := rule{
				Next: pick(t, value, 0, 1, 2), Save: []byte(pick(t, "", "", "", "\x01", "\x02", "\x01\x02")), Keep: pick(t, 0, 0, 1),
				To: pick(t, toNobody, toPeers, toPeers, toSender, toSender, toNext, toSelf), Early: chance(t, 4),
				Events: pick(t, 0, 0, 0, 1, 2), Arm: chance(t, 3), Refuses: value > 0 && chance(t, 4),
			}
			if trigger == onStart && !chance(t, 3) || trigger >= onAsk && chance(t, 4) {
				r = rule{Next: value, Arm: trigger == onStart && r.Arm}
			}
			p.Rules[trigger][value] = r
		}
	}
	return p
}

// pick draws each choice equally often. The generators of rapid prefer small values, which make dull protocols.
func pick[T any](t *rapid.T, choices ...T) T {
	n := 0
	for range 5 {
		n *= 2
		if rapid.Bool().Draw(t, "bit") {
			n++
		}
	}
	return choices[n%len(choices)]
}

// chance is true once in n draws.
func chance(t *rapid.T, n int) bool { return pick(t, append(make([]bool, n-1), true)...) }

// register holds the state of a toy. All kinds but the first hide it from a careless comparison.
type register interface {
	get() int
	set(value int)
}

type plainRegister struct{ value int }

func (r *plainRegister) get() int      { return r.value }
func (r *plainRegister) set(value int) { r.value = value }

type atomicRegister struct{ value atomic.Pointer[int] }

func (r *atomicRegister) get() int      { return *r.value.Load() }
func (r *atomicRegister) set(value int) { r.value.Store(&value) }

// keyRegister has a map from equal pointers to their values, and the current pointer.
type keyRegister struct {
	values  map[*bool]int
	present *bool
}

func (r *keyRegister) get() int { return r.values[r.present] }
func (r *keyRegister) set(value int) {
	keys := []*bool{new(bool), new(bool), new(bool)}
	r.values, r.present = map[*bool]int{keys[0]: 0, keys[1]: 1, keys[2]: 2}, keys[value]
}

// slotRegister points to one of three equal slots.
type slotRegister struct {
	slots   []bool
	present *bool
}

func (r *slotRegister) get() int {
	return slices.Index([]*bool{&r.slots[0], &r.slots[1], &r.slots[2]}, r.present)
}

func (r *slotRegister) set(value int) {
	r.slots = make([]bool, 3)
	r.present = &r.slots[value]
}

// outboxRegister counts the events in an Outbox that no host takes.
type outboxRegister struct{ out coterie.Outbox }

func (r *outboxRegister) get() int {
	value := len(r.out.Take().Events)
	r.set(value)
	return value
}

func (r *outboxRegister) set(value int) {
	r.out = coterie.Outbox{}
	for range value {
		r.out.Emit(true)
	}
}

var toyIDs = []coterie.NodeID{"a", "b", "c"}

// toy is a Core that follows a protocol.
type toy struct {
	coterie.Outbox
	protocol    *protocol
	self, nodes int
	register    register
	started     bool
	due         time.Time
}

func newToy(p *protocol, self, nodes, store int) *toy {
	r := []register{new(plainRegister), new(atomicRegister), new(keyRegister), new(slotRegister), new(outboxRegister)}[store]
	r.set(0)
	return &toy{protocol: p, self: self, nodes: nodes, register: r}
}

func (c *toy) Replay(record []byte) error {
	c.register.set((2*c.register.get() + int(record[0])) % 3)
	return nil
}

func (c *toy) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	c.react(now, int(payload[0]), slices.Index(toyIDs, from), int(payload[1]))
	return nil
}

func (c *toy) Tick(now time.Time) {
	trigger := onStart
	if c.started {
		trigger, c.due = onTimer, time.Time{}
	}
	c.started = true
	c.react(now, trigger, -1, 0)
}

func (c *toy) Ready() coterie.Ready {
	c.Wake(c.due)
	return c.Take()
}

func (c *toy) call(now time.Time) bool {
	if c.protocol.Rules[onCall][c.register.get()].Refuses {
		return false
	}
	c.react(now, onCall, -1, 0)
	return true
}

func (c *toy) react(now time.Time, trigger, from, value int) {
	if c.protocol.Clocked {
		value += now.Second() + now.Nanosecond()%2
	}
	r := c.protocol.Rules[trigger][(c.register.get()+value)%3]
	c.register.set(r.Next)
	for _, record := range r.Save {
		c.Save([]byte{record})
	}
	if r.Keep > 0 {
		c.Keep(r.Keep)
	}
	for node := range c.nodes {
		peer := node != c.self
		goes := [...]bool{
			toPeers: peer, toSender: node == from || from < 0 && peer, toNext: node == (c.self+1)%c.nodes, toSelf: !peer,
		}[r.To]
		if payload := []byte{byte(max(trigger+1, onAsk)), byte(r.Next % 2)}; goes && trigger != onResponse && r.Early {
			c.SendEarly(toyIDs[node], payload)
		} else if goes && trigger != onResponse {
			c.Send(toyIDs[node], payload)
		}
	}
	for range r.Events {
		c.Emit(true)
	}
	if r.Arm {
		c.due = now.Add(time.Second)
	}
}

// sight is the view of a toy.
type sight struct{ value, events int }

func look(core coterie.Core, before sight, events []any) sight {
	c := core.(*toy)
	s := sight{c.register.get(), (before.events + len(events)) % 3}
	if c.protocol.Coarse {
		s.value /= 2
	}
	return s
}
