package explore_test

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie/transport/sim/explore"
)

// The naive search is the slow, obvious definition of the runs of a toy model. It copies whole states, merges only those
// that are the same in every bit, and leaves out no step. It shares no code with package explore.

var newYear = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// work is one effect of a Ready that a host has still to perform: its kind, and up to three numbers.
type work [4]byte

func (w work) String() string { return string(w[:]) }

// The kinds of work.
const (
	doSave  = 's' // a record
	doSync  = 'y'
	doKeep  = 'k' // how many records
	doSend  = 'm' // the receiver and the payload
	doEvent = 'e'
	doEnd   = '.' // of a Ready
)

// host is one node of the naive search.
type host struct {
	value, calls int
	now, due     time.Time
	view         sight
	disk         string
	released     int
	waiting      string // the work that waits for a slow disk; each save begins with a '|'
}

// world is one state of the naive search.
type world struct {
	hosts                            [3]host
	flight                           string // four bytes for each message: sender, receiver, payload
	crashes, repeats, timers, losses int
	turn                             int
}

type sights = [3]sight

func (w world) sights() sights { return sights{w.hosts[0].view, w.hosts[1].view, w.hosts[2].view} }

func chunks(s string) (all []string) {
	for ; s != ""; s = s[4:] {
		all = append(all, s[:4])
	}
	return all
}

// without returns the world that lacks one copy of a message.
func (w world) without(message string) world {
	all := chunks(w.flight)
	i := slices.Index(all, message)
	w.flight = strings.Join(slices.Delete(all, i, i+1), "")
	return w
}

type naive struct {
	*protocol
	model explore.Model[sight]
	calls [3]int
}

// execution is one input of one node, performed effect by effect.
type execution struct {
	*naive
	world
	node    int
	core    *toy
	self    []string
	written string  // records that are written, but not synced
	stops   []world // after each effect, with the disks that a crash can leave there
}

func (e *execution) host() *host { return &e.hosts[e.node] }

// stop notes the worlds that a crash can leave now.
func (e *execution) stop() {
	if e.crashes >= e.model.Crashes {
		return
	}
	unsynced := e.written
	for _, w := range chunks(e.host().waiting) {
		if w[0] == doSave {
			unsynced += w[1:2]
		}
	}
	for kept := range len(unsynced) + 1 {
		for first := range e.host().released + 1 {
			w := e.world
			h := &w.hosts[e.node]
			h.disk, h.released = h.disk[first:]+unsynced[:kept], h.released-first
			w.crashes++
			e.stops = append(e.stops, w)
		}
	}
}

func (e *execution) perform(todo string) {
	h := e.host()
	before, events := h.view, []any{}
	for _, w := range chunks(todo) {
		switch w[0] {
		case doSave:
			e.written += w[1:2]
		case doSync:
			h.disk, e.written = h.disk+e.written, ""
		case doKeep:
			h.released = max(h.released, len(h.disk)-int(w[1]))
		case doSend:
			e.send(w)
			h.view = look(e.core, before, events)
		case doEvent:
			events = append(events, true)
			h.view = look(e.core, before, events)
		case doEnd:
			h.view = look(e.core, before, events)
		}
		if e.written == "" || !e.model.SlowDisk { // a slow disk has had its crashes while the records waited
			e.stop()
		}
	}
}

func (e *execution) send(w string) {
	if int(w[1]) == e.node {
		e.self = append(e.self, w[2:])
	} else {
		e.flight += string(rune(e.node)) + w[1:]
	}
}

// ready takes one Ready, and performs it or lets it wait for the disk.
func (e *execution) ready() {
	h, r := e.host(), e.core.Ready()
	var saves, keep, sends, events string
	for _, m := range r.Send {
		if w := (work{doSend, byte(slices.Index(toyIDs, m.To)), m.Payload[0], m.Payload[1]}).String(); m.Early {
			e.send(w)
			e.stop()
		} else {
			sends += w
		}
	}
	for _, record := range r.Save {
		saves += work{doSave, record[0]}.String()
	}
	if r.Keep > 0 {
		keep = work{doKeep, byte(r.Keep)}.String()
	}
	events = strings.Repeat(work{doEvent}.String(), len(r.Events))
	if !e.model.SlowDisk || h.waiting == "" && saves == "" {
		e.perform(saves + work{doSync}.String() + keep + sends + events + work{doEnd}.String())
		return
	}
	if saves != "" {
		h.waiting += work{'|'}.String() + saves + work{doSync}.String()
	}
	h.waiting += keep + sends + events
	h.view = look(e.core, h.view, nil)
	e.stop()
}

// synced performs the work of the oldest save that waits, with the work of the Readys that have joined it.
func (e *execution) synced() {
	h := e.host()
	first, rest, more := strings.Cut(h.waiting[4:], work{'|'}.String())
	if h.waiting = ""; more {
		h.waiting = work{'|'}.String() + rest
	}
	todo, order := chunks(first), string([]byte{doSave, doSync, doKeep, doSend, doEvent})
	slices.SortStableFunc(todo, func(a, b string) int { return strings.IndexByte(order, a[0]) - strings.IndexByte(order, b[0]) })
	e.perform(strings.Join(todo, "") + work{doEnd}.String())
}

// run gives a node an input. It returns the world after the input, and then the worlds after each crash on the way.
func (n *naive) run(w world, node int, input func(e *execution) bool) []world {
	e := &execution{naive: n, world: w, node: node, core: newToy(n.protocol, node, len(n.model.Nodes), 0)}
	h := e.host()
	e.core.register.set(h.value)
	e.core.started, e.core.due = true, h.due
	if !input(e) {
		return nil
	}
	e.stop()
	for e.ready(); len(e.self) > 0; e.ready() {
		mail := e.self
		e.self = nil
		for _, payload := range mail {
			e.core.Step(h.now, toyIDs[node], []byte(payload))
		}
	}
	h.value, h.due = e.core.register.get(), e.core.due
	return append([]world{e.world}, n.restarts(e.stops, node)...)
}

func (n *naive) restarts(stops []world, node int) (all []world) {
	for _, w := range slices.Compact(stops) {
		all = append(all, n.start(w, node)...)
	}
	return all
}

func (n *naive) start(w world, node int) []world {
	h := &w.hosts[node]
	h.value, h.due, h.waiting = 0, time.Time{}, ""
	return n.run(w, node, func(e *execution) bool {
		for _, record := range []byte(h.disk) {
			e.core.Replay([]byte{record})
		}
		e.core.started = false
		e.core.Tick(h.now)
		return true
	})
}

func (n *naive) call(w world, node int) []world {
	return n.run(w, node, func(e *execution) bool {
		e.host().calls++
		return e.host().calls <= n.calls[node] && e.core.call(e.host().now)
	})
}

func (n *naive) timer(w world, node int) []world {
	if w.hosts[node].due.IsZero() {
		return nil
	}
	w.hosts[node].now = w.hosts[node].due
	return n.run(w, node, func(e *execution) bool { e.core.Tick(e.host().now); return true })
}

func (n *naive) sync(w world, node int) []world {
	if w.hosts[node].waiting == "" {
		return nil
	}
	return n.run(w, node, func(e *execution) bool { e.synced(); return true })
}

func (n *naive) receive(w world, messages ...string) []world {
	return n.run(w, int(messages[0][1]), func(e *execution) bool {
		for _, m := range messages {
			e.core.Step(e.host().now, toyIDs[m[0]], []byte(m[2:]))
		}
		return true
	})
}

// deliveries returns the worlds after a batch that begins with the given messages and has at least one more.
func (n *naive) deliveries(w world, batch ...string) (all []world) {
	for _, m := range chunks(w.flight) {
		if len(batch) > 0 && batch[0][1] != m[1] {
			continue
		}
		longer, repeated := append(slices.Clone(batch), m), w
		repeated.repeats++
		for _, next := range []world{w.without(m), repeated} {
			if next.repeats > n.model.Repeats {
				continue
			}
			all = append(all, n.receive(next, longer...)...)
			if len(longer) < n.model.Batch {
				all = append(all, n.deliveries(next, longer...)...)
			}
			if h := &next.hosts[m[1]]; n.model.Timers > 0 && !h.due.IsZero() {
				h.now = h.due.Add(-1)
				all = append(all, n.receive(next, longer...)...)
			}
		}
	}
	return all
}

// steps returns the worlds after each step, and whether only faults are possible.
func (n *naive) steps(w world) (all []world, quiet bool) {
	all = n.deliveries(w)
	for node := range n.model.Nodes {
		all = slices.Concat(all, n.call(w, node), n.sync(w, node))
		if fired := w; w.timers < n.model.Timers {
			fired.timers++
			all = append(all, n.timer(fired, node)...)
		}
	}
	quiet = len(all) == 0
	for node := range n.model.Nodes {
		e := &execution{naive: n, world: w, node: node}
		e.stop()
		all = append(all, n.restarts(e.stops, node)...)
	}
	for _, m := range chunks(w.flight) {
		if lost := w.without(m); w.losses < n.model.Losses {
			lost.losses++
			all = append(all, lost)
		}
	}
	return all, quiet
}

// retry fires the next timer in turn, as Model.Retries describes it.
func (n *naive) retry(w world) []world {
	if n.model.Losses == 0 && (w.crashes == 0 || n.model.Timers == 0) {
		return nil
	}
	for nodes := len(n.model.Nodes); w.turn < nodes*cmp.Or(n.model.Retries, 10); {
		w.turn++
		if all := n.timer(w, (w.turn-1)%nodes); all != nil {
			return all
		}
	}
	return nil
}

// findings are the results of a naive search.
type findings struct {
	depth map[sights]int  // the steps to each combination of views
	ends  map[sights]bool // the combinations where no message, call or timer is left
	stuck bool            // a run ends in the unwanted views, and no retry is left
}

// search visits all worlds. It reports false if there are more than limit.
func (n *naive) search(first []world, unwanted func(sights) bool, limit int) (f findings, ok bool) {
	f = findings{depth: map[sights]int{}, ends: map[sights]bool{}}
	var queue []world
	depths := map[world]int{}
	add := func(worlds []world, depth int) {
		for _, w := range worlds {
			flight := chunks(w.flight)
			slices.Sort(flight)
			w.flight = strings.Join(flight, "")
			if _, seen := depths[w]; !seen {
				queue, depths[w] = append(queue, w), depth
			}
		}
	}
	for add(first, 0); len(queue) > 0 && len(depths) <= limit; queue = queue[1:] {
		w := queue[0]
		if _, ok := f.depth[w.sights()]; !ok {
			f.depth[w.sights()] = depths[w]
		}
		steps, quiet := n.steps(w)
		if add(steps, depths[w]+1); quiet {
			f.ends[w.sights()] = true
		}
		if quiet && unwanted(w.sights()) {
			retry := n.retry(w)
			add(retry, depths[w]+1)
			f.stuck = f.stuck || retry == nil
		}
	}
	return f, len(queue) == 0
}

// firstWorlds starts all nodes. The first world has had no crash.
func (n *naive) firstWorlds() []world {
	worlds := []world{{hosts: [3]host{{now: newYear}, {now: newYear}, {now: newYear}}}}
	for node := range n.model.Nodes {
		worlds = n.restarts(worlds, node)
	}
	return worlds
}
