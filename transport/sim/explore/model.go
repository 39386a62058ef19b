package explore

import (
	"cmp"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// Limits of a Model.
const (
	maxNodes  = 8
	maxCalls  = 32
	maxBudget = 255

	defaultRetries = 10
	defaultStates  = 20_000_000
	defaultBytes   = 1 << 30
)

// Model is a small run to explore. V is the view of one node that an invariant needs.
type Model[V comparable] struct {
	Nodes []coterie.NodeID // 1 to 8
	// New makes the Core of a node. incarnation counts the starts of that node, from 1.
	New   func(id coterie.NodeID, incarnation uint64) coterie.Core
	Calls []Call // 1 to 32; the calls of one node happen in this order, each at any moment

	Crashes  int  // crashes of all nodes together; at most 255, like the other budgets
	Repeats  int  // messages that arrive once more
	Timers   int  // timers that fire; without a bound most protocols never end
	Batch    int  // 2 also gives a node two messages before one Ready
	SlowDisk bool // nodes take inputs while their saves are in progress

	// Losses is the number of messages that may be lost, so that Finally finds a missing retry. Always needs no losses,
	// because a message may stay in flight during the whole run.
	Losses int
	// Retries is how often the timer of each node may fire beyond Timers, where Finally would fail; default 10.
	// It applies to a model with Losses, and after a crash to a model with Timers.
	Retries int

	// Symmetric states that the ids of nodes decide nothing, and that all nodes have the same seed and calls. Nodes that
	// have done nothing yet then act in the order of Nodes. It is true of Raft, and false where ids break ties.
	// The search checks the statement. If it is false, the search visits all orders.
	Symmetric bool
	// Lose, if set, names messages that never arrive: those that the model leaves out.
	Lose func(from, to coterie.NodeID, payload []byte) bool
	// Late, if set, names the messages that may also arrive just before their receiver's timer is due. By default all
	// messages may. Each late message multiplies the states, so name only messages whose response depends on the time.
	Late func(from, to coterie.NodeID, payload []byte) bool
	// Ignore names fields that decide nothing, such as counters and buffers, as "Type.field".
	Ignore []string

	// Times names fields of type time.Duration that hold a time since the first Tick of the node's incarnation, as
	// "Type.field". They count by their distance from the current time, as a time.Time does, so that later states can be equal to
	// earlier ones. An origin of such times belongs into Ignore. A model with Times states that its Cores decide by distances
	// in time only. Without Times, states at different times are different.
	Times []string

	// View reduces a node to the facts that the invariants need. It is called after each Ready, with the events of this Ready.
	// before is the node's last value. It is zero at first, and survives a crash. If a crash falls between the messages and
	// events of a Ready, View gets the events that have left. View must have no side effects.
	View      func(core coterie.Core, before V, events []any) V
	Always    func(views []V) error // holds in every state; views are in the order of Nodes
	Finally   func(views []V) error // holds where no message, call or timer within the budgets is left; finds deadlocks
	Sometimes func(views []V) bool  // must hold in some state, or else the model does too little

	// Begin runs before the exploration. Its timers and crashes do not count.
	Begin func(*Script)

	// A limit ends the search as incomplete. Run fails the test if that limit is a default.
	MaxDepth  int   // steps of a run; default no limit
	MaxStates int   // default 20 million
	MaxBytes  int64 // memory, as estimated; default 1 GiB
}

// Call is something that a user does at a node.
type Call struct {
	Node coterie.NodeID
	Name string // for the printed run
	// Do makes the call. It returns false for "not yet", and has changed nothing then.
	Do func(now time.Time, core coterie.Core) bool
}

func (m *Model[V]) validate() error {
	v := valid.New("explore: Model.")
	v.Refuse(len(m.Nodes) == 0, "Nodes is empty")
	v.Refuse(len(m.Nodes) > maxNodes, "Nodes has %d nodes, over %d", len(m.Nodes), maxNodes)
	for i, id := range m.Nodes {
		v.Refuse(slices.Contains(m.Nodes[:i], id), "Nodes has %q twice", id)
	}
	v.Refuse(m.New == nil, "New is required")
	v.Refuse(len(m.Calls) == 0, "Calls is empty")
	v.Refuse(len(m.Calls) > maxCalls, "Calls has %d calls, over %d", len(m.Calls), maxCalls)
	for i, c := range m.Calls {
		v.Require(slices.Contains(m.Nodes, c.Node), "Calls[%d].Node %q is not in Nodes", i, c.Node)
		v.Refuse(c.Do == nil, "Calls[%d].Do is required", i)
	}
	v.Refuse(m.View == nil, "View is required")
	v.Refuse(m.Always == nil && m.Finally == nil, "Always and Finally are nil: one of them is required")
	for _, b := range []struct {
		name string
		n    int
	}{{"Crashes", m.Crashes}, {"Repeats", m.Repeats}, {"Timers", m.Timers}, {"Losses", m.Losses}, {"Retries", m.Retries}} {
		v.Refuse(b.n < 0 || b.n > maxBudget, "%s %d is not within 0 and %d", b.name, b.n, maxBudget)
	}
	v.Refuse(m.Batch < 0 || m.Batch > 2, "Batch %d is not within 0 and 2", m.Batch)
	v.Refuse(m.MaxDepth < 0, "MaxDepth %d is negative", m.MaxDepth)
	v.Refuse(m.MaxStates < 0 || int64(m.MaxStates) >= int64(none), "MaxStates %d is not within 0 and %d", m.MaxStates, int64(none-1))
	v.Refuse(m.MaxBytes < 0, "MaxBytes %d is negative", m.MaxBytes)
	return v.Err()
}

// spec is a Model without its type parameter: views are numbers.
type spec struct {
	nodes                    []coterie.NodeID
	make                     func(id coterie.NodeID, incarnation uint64) coterie.Core
	calls                    [][]Call // by node
	crashes, repeats, timers uint32
	pairs, slow, symmetric   bool
	losses                   uint32
	retries                  uint32 // 0 if no timer fires beyond the budget
	safetyOnly               bool   // the model has no Finally, so a message in flight is as good as a lost one
	shifts                   bool   // states at different times may be equal
	lose, late               func(from, to coterie.NodeID, payload []byte) bool
	ignore, times            []string
	begin                    func(*Script)
	maxDepth, maxStates      int
	maxBytes                 int64

	view      func(core coterie.Core, before uint32, events []any) uint32
	always    func(views []uint32) error
	finally   func(views []uint32) error
	sometimes func(views []uint32) bool // nil if the Model has none
}

func (m *Model[V]) spec() spec {
	s := spec{
		nodes: slices.Clone(m.Nodes), make: m.New, calls: make([][]Call, len(m.Nodes)),
		crashes: uint32(m.Crashes), repeats: uint32(m.Repeats), timers: uint32(m.Timers),
		pairs: m.Batch == 2, slow: m.SlowDisk, symmetric: m.Symmetric,
		losses: uint32(m.Losses), shifts: len(m.Times) > 0,
		safetyOnly: m.Finally == nil, lose: m.Lose, late: m.Late, ignore: m.Ignore, times: m.Times, begin: m.Begin,
		maxDepth: m.MaxDepth, maxStates: cmp.Or(m.MaxStates, defaultStates), maxBytes: cmp.Or(m.MaxBytes, defaultBytes),
	}
	if m.Finally != nil && (m.Losses > 0 || m.Crashes > 0 && m.Timers > 0) {
		s.retries = uint32(cmp.Or(m.Retries, defaultRetries))
	}
	for _, c := range m.Calls {
		i := slices.Index(m.Nodes, c.Node)
		s.calls[i] = append(s.calls[i], c)
	}
	m.number(&s)
	return s
}

// number gives each view that is met a number, and the invariants their views back. 0 is the zero value.
func (m *Model[V]) number(s *spec) {
	var zero V
	values, numbers := []V{zero}, map[V]uint32{zero: 0}
	s.view = func(core coterie.Core, before uint32, events []any) uint32 {
		v := m.View(core, values[before], events)
		n, ok := numbers[v]
		if !ok {
			n = uint32(len(values))
			values, numbers[v] = append(values, v), n
		}
		return n
	}
	list := make([]V, len(m.Nodes))
	views := func(ids []uint32) []V {
		for i, id := range ids {
			list[i] = values[id]
		}
		return list
	}
	nothing := func([]uint32) error { return nil }
	s.always, s.finally = nothing, nothing
	if m.Always != nil {
		s.always = func(ids []uint32) error { return m.Always(views(ids)) }
	}
	if m.Finally != nil {
		s.finally = func(ids []uint32) error { return m.Finally(views(ids)) }
	}
	if m.Sometimes != nil {
		s.sometimes = func(ids []uint32) bool { return m.Sometimes(views(ids)) }
	}
}
