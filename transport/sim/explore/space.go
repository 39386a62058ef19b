package explore

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"
)

// none means no message, no local state, no effect.
const none = math.MaxUint32

// A message is a number: its payload, its sender and its receiver.
func message(from, to int, payload uint32) uint32 { return payload<<6 | uint32(from)<<3 | uint32(to) }

func sender(message uint32) int     { return int(message >> 3 & 7) }
func receiver(message uint32) int   { return int(message & 7) }
func content(message uint32) uint32 { return message >> 6 }

// maxBlobs is how many different payloads and records a message's number has room for.
const maxBlobs = 1 << 26

// digest stands for a local state: two that differ have the same one with a probability that can be neglected.
type digest [16]byte

// local is a past state of one node: its last input, and the state before it. These suffice to rebuild the Core.
type local struct {
	before uint32 // the local state that took the input; none for a start
	in     input
	origin *lasting // the durable state from which a start begins
	node   uint8
	view   uint32
	fresh  bool // the node has done nothing yet
	exact  bool // the state belongs to a Script, so its digest has all that the model's budgets would leave out
	sum    digest
	sent   digest // the digest of the sent messages
	rest
}

// rest decides which inputs are possible in a local state.
type rest struct {
	calls   bool // a call is left
	syncing bool // a save is in progress
	timer   bool // a timer is set
	late    bool // the timer is due later than now
}

// effect is the result of one input at one node.
type effect struct {
	before, after uint32 // local states; before is none for a start, after is none for a call that is not possible yet
	in            input
	node          uint8
	merged        bool     // another input had led to the state after it
	crashes       []crash  // the crashes that interrupt the input, and the starts after it
	sent          []uint32 // messages, in the order in which they left
	parcels       []parcel // the same messages, by receiver
	interrupted   []uint32 // the effects of the same input with crashes
	err           error
}

// parcel holds the messages that one effect sends to one node.
type parcel struct {
	to    uint32
	inbox uint32
}

// cause is a local state and an input.
type cause struct {
	before uint32
	in     input
}

// space holds all that was ever computed about single nodes.
type space struct {
	spec
	print    *fingerprint
	blobs    [][]byte
	blobOf   map[string]uint32
	locals   []local
	localOf  map[digest]uint32
	effects  []effect
	effectOf map[cause]uint32
	boots    map[string]uint32 // the effects of starts, by the encoded lasting part
	inboxes  [][]uint32        // sorted lists of messages
	inboxOf  map[string]uint32
	cells    []cell
	cellOf   map[uint64]uint32
	arrivals map[uint64]uint32        // the cell after an inbox was added to a cell
	recent   [1 << recentBits]arrival // a cache of arrivals that fits into the processor's cache

	scripting    bool             // Model.Begin is running
	incarnations [maxNodes]uint32 // when the exploration began

	merges []uint32 // a sample of effects that led to a known local state
	merged int      // how many did
	steps  int      // inputs that Cores have got, replays not counted
	remade int
	bytes  int64 // estimated
}

func newSpace(s spec) *space {
	sp := &space{
		spec: s, print: newFingerprint(s.ignore, s.times), blobOf: map[string]uint32{}, localOf: map[digest]uint32{},
		effectOf: map[cause]uint32{}, inboxOf: map[string]uint32{}, cellOf: map[uint64]uint32{}, arrivals: map[uint64]uint32{},
		boots: map[string]uint32{}, scripting: s.begin != nil,
	}
	for node := range s.nodes {
		sp.incarnations[node] = 1
	}
	sp.inbox(nil) // number 0
	return sp
}

// blob numbers a payload or a record.
func (s *space) blob(b []byte) uint32 {
	n, ok := s.blobOf[string(b)]
	if !ok {
		n = uint32(len(s.blobs))
		if n == maxBlobs {
			panic("explore: more than 2^26 different payloads")
		}
		kept := string(b)
		s.blobs, s.blobOf[kept] = append(s.blobs, []byte(kept)), n
		s.bytes += int64(2*len(b)) + 80
	}
	return n
}

// inbox numbers a sorted list of messages.
func (s *space) inbox(messages []uint32) uint32 {
	key := make([]byte, 0, 64)
	for _, m := range messages {
		key = binary.LittleEndian.AppendUint32(key, m)
	}
	n, ok := s.inboxOf[string(key)]
	if !ok {
		n = uint32(len(s.inboxes))
		s.inboxes, s.inboxOf[string(key)] = append(s.inboxes, slices.Clone(messages)), n
		s.bytes += int64(8*len(messages)) + 80
	}
	return n
}

// settle numbers the state that a machine has come to. from says how.
func (s *space) settle(m *machine, from local) (at uint32, known bool) {
	node := m.lasting.node
	from.node, from.view, from.exact = uint8(node), m.lasting.view, s.scripting
	from.sum, from.sent = s.digest(m, &from), s.sent(m)
	at, known = s.localOf[from.sum]
	if known {
		return at, true
	}
	from.rest = rest{
		calls: m.lasting.calls < len(s.calls[node]), syncing: len(m.pending) > 0, timer: m.wake >= 0, late: m.wake > m.lasting.now+1,
	}
	at = uint32(len(s.locals))
	s.locals, s.localOf[from.sum] = append(s.locals, from), at
	s.bytes += 320
	return at, false
}

// digest is equal for local states that have the same future. It reads the flags of as.
func (s *space) digest(m *machine, as *local) digest {
	f, l := s.print, &m.lasting
	f.begin(l.now, l.now-m.origin.now)
	f.number(uint64(l.node))
	f.number(uint64(l.calls))
	f.number(uint64(l.view))
	f.number(uint64(b2i(as.exact)<<1 | b2i(as.fresh && s.symmetric)))
	f.number(uint64(l.incarnation))
	if as.exact || !s.shifts || s.timers == 0 && s.retries == 0 {
		f.number(uint64(l.now))
	}
	if as.exact || s.timers > 0 || s.retries > 0 {
		f.number(uint64(max(m.wake-l.now, 0)))
	}
	if as.exact || s.mayCrash(l) {
		f.numbers(l.records)
		f.number(uint64(l.released))
	}
	f.number(uint64(len(m.pending)))
	for _, b := range m.pending {
		f.numbers(b.save)
		f.number(uint64(b.keep))
		f.add(reflect.ValueOf(b.send))
		f.add(reflect.ValueOf(b.events))
	}
	f.add(reflect.ValueOf(&m.core).Elem())
	sum := sha256.Sum256(f.end())
	return digest(sum[:16])
}

func (f *fingerprint) numbers(list []uint32) {
	f.number(uint64(len(list)))
	for _, n := range list {
		f.number(uint64(n))
	}
}

// sent is equal for machines that have sent the same messages after their last input, in any order.
func (s *space) sent(m *machine) digest {
	s.print.begin(0, 0)
	s.print.numbers(slices.Sorted(slices.Values(m.sent)))
	sum := sha256.Sum256(s.print.buf)
	return digest(sum[:16])
}

// remake makes the machine of a local state again.
func (s *space) remake(at uint32) (*machine, error) {
	var path []uint32
	for l := at; l != none; l = s.locals[l].before {
		path = append(path, l)
	}
	s.remade++
	m, err := s.follow(path, false)
	if err == nil && (s.remade < 1000 || s.remade%16 == 0) && !s.same(m, at) {
		_, err = s.follow(path, true)
		if err == nil {
			err = fmt.Errorf("the core of %s is not deterministic: its replays differ from time to time", s.nodes[m.lasting.node])
		}
	}
	return m, err
}

// machineBefore makes the machine that took the input of an effect. Before a start, that is a node with an empty disk.
func (s *space) machineBefore(e *effect) (*machine, error) {
	if e.before == none {
		return &machine{space: s, lasting: lasting{node: int(e.node), incarnation: 1}}, nil
	}
	return s.remake(e.before)
}

func (s *space) same(m *machine, at uint32) bool {
	return s.sent(m) == s.locals[at].sent && s.is(m, at)
}

// is reports whether a machine is in a local state. A state with several encodings is compared by its view only.
func (s *space) is(m *machine, at uint32) bool {
	l := &s.locals[at]
	return s.digest(m, l) == l.sum || s.print.ambiguous && m.lasting.view == l.view
}

// follow replays a path of local states, the last one first. If check is set, it compares after each input.
func (s *space) follow(path []uint32, check bool) (*machine, error) {
	m := &machine{space: s, lasting: *s.locals[path[len(path)-1]].origin}
	for _, at := range slices.Backward(path) {
		in := s.locals[at].in
		if _, err := m.play(in, nil); err != nil {
			return nil, err
		}
		if check && !s.same(m, at) {
			return nil, m.notDeterministic(in)
		}
	}
	return m, nil
}

func (m *machine) notDeterministic(in input) error {
	return fmt.Errorf("the core of %s is not deterministic: two replays differ after this input: %s", m.nodes[m.lasting.node], m.name(in))
}

// name says in words which input the machine has just taken.
func (m *machine) name(in input) string {
	switch in.kind {
	case inMessage:
		return fmt.Sprintf("message from %s, %q", m.nodes[sender(in.first)], m.blobs[content(in.first)])
	case inCall:
		return "call " + m.calls[m.lasting.node][m.called].Name
	case inTimer:
		return "timer"
	case inSynced:
		return "a save is durable"
	case inStart:
		return "start"
	case inPause:
		return "crash"
	default:
		return "time passes"
	}
}

// effect returns what an input does in a local state.
func (s *space) effect(before uint32, in input) uint32 {
	key := cause{before, in}
	n, ok := s.effectOf[key]
	if !ok {
		n = s.keep(s.compute(before, in))
		s.effectOf[key] = n
	}
	return n
}

// keep numbers an effect.
func (s *space) keep(e effect) uint32 {
	n := uint32(len(s.effects))
	e.parcels = s.parcels(e.sent)
	s.effects = append(s.effects, e)
	s.bytes += 240 + int64(8*len(e.sent))
	if e.merged && e.before != none {
		s.sample(n)
	}
	return n
}

func (s *space) compute(before uint32, in input) effect {
	e := effect{before: before, in: in, node: s.locals[before].node, after: none}
	if in.kind == inLoss {
		e.after = before
		return e
	}
	if in.kind == inCall && !s.locals[before].calls {
		return e
	}
	var m *machine
	if m, e.err = s.remake(before); e.err != nil {
		return e
	}
	return s.outcome(m, before, in)
}

// outcome gives a machine an input, and returns the effect.
func (s *space) outcome(m *machine, before uint32, in input) effect {
	e := effect{before: before, in: in, node: uint8(m.lasting.node), after: none}
	s.steps++
	m.marking = s.mayCrash(&m.lasting)
	var possible bool
	if possible, e.err = m.play(in, nil); e.err != nil || !possible {
		return e
	}
	e.sent, e.after = m.sent, before
	if in.kind != inPause {
		from := local{before: before, in: in}
		if before == none {
			from.origin, from.fresh = new(m.origin), m.lasting.incarnation == 1
		}
		e.after, e.merged = s.settle(m, from)
	}
	if m.marking {
		e.interrupted = s.interrupted(&e, m.moments)
	}
	return e
}

// parcels sorts messages by their receivers.
func (s *space) parcels(sent []uint32) (all []parcel) {
	for to := range s.nodes {
		var mine []uint32
		for _, m := range sent {
			if receiver(m) == to {
				mine = append(mine, m)
			}
		}
		if len(mine) > 0 {
			slices.Sort(mine)
			all = append(all, parcel{uint32(to), s.inbox(mine)})
		}
	}
	return all
}
