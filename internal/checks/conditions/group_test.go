package conditions

import (
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/broadcast/gossip"
	"github.com/coterie-go/coterie/transport"
)

// options are the choices of a scenario that an adapter turns into a Config.
type options struct {
	tuning       tuning
	otherMachine bool        // run another kind of state machine
	changing     bool        // the members of the group will change
	joining      bool        // the node is not an initial member
	setting      string      // one of adapter.settings, which gets its unusual value
	rumourMode   gossip.Mode // only for broadcast-gossip
	echo         bool        // only for rpc: the response to a write repeats the value
	wrapped      bool        // each seam has a wrapper for metrics
	opaque       bool        // the wrapper of the state machine lacks Unwrap

	// Only Raft and Paxos take these options.
	electionTimeout time.Duration
	leaseReads      bool
}

// alone is a setting that needs no code in an adapter: the node lists only itself as a member.
const alone = "Peers"

// process is one start of a node. It holds all that an adapter needs.
type process struct {
	options
	group  *group
	id     id
	peers  []id // all members, this one among them
	disk   *disk
	log    *slog.Logger
	seed   uint64
	socket *socket
	mux    *transport.Mux // nil unless the scenario shares one transport
	node   *node
	lifter *lifter // nil unless the test sets a field to its maximum

	wrappedCalls atomic.Int64 // the calls that the wrappers have counted
	tunedFields  []string
	events       []error // group.mu guards it
}

// link returns the transport of the protocol (0), or a second one between the same nodes (1).
func (p *process) link(number int) coterie.Transport {
	if p.mux != nil {
		return p.wrapTransport(p.mux.Channel(uint64(number) + 1))
	}
	return p.wrapTransport(p.wire(number))
}

// wire returns a transport with the abilities that the scenario gives it.
func (p *process) wire(number int) coterie.Transport {
	l := &p.socket.lanes[number]
	switch {
	case p.group.plain:
		return struct{ coterie.Transport }{l}
	case p.group.site != "":
		return locatingLane{l}
	}
	return l
}

// clock is the wall clock of the process.
func (p *process) clock() time.Time {
	if ahead := p.group.ahead.Load(); ahead != nil && *ahead == p.id {
		return time.Now().Add(30 * 24 * time.Hour)
	}
	return time.Now()
}

// addresses returns the members. Their addresses are empty unless the network has a site.
func (p *process) addresses() map[id]string {
	all := map[id]string{}
	for _, peer := range p.peers {
		all[peer] = pick(p.group.site != "", string(peer)+"."+p.group.site+":7000")
	}
	return all
}

// group is the nodes of one package in one scenario. Its fields above mu belong to the goroutine of the scenario.
type group struct {
	*adapter
	*network
	options       // of the next starts
	trial         *trial
	name          string
	ids           []id
	sync          time.Duration    // of the disks of the next starts
	stalls        bool             // some syncs of those disks are slow
	noRedirects   bool             // a client stays at its node, also if the error names the leader
	shared        bool             // the next starts use a channel of a transport.Mux
	directories   map[id]directory // of the stopped nodes
	rejected      map[id]error     // nodes whose last start failed
	starts        int
	operatorPause time.Duration // between two nodes, in a step that an operator takes at each node
	bulky         bool          // the values do not fit one response
	history       *history
	begun         atomic.Bool // the fault-free start of the scenario is over
	outside       any         // services beside the nodes, such as a master; see beside
	ahead         atomic.Pointer[id]

	mu      sync.Mutex
	running map[id]*process
	away    map[id]bool // nodes that hear nobody
	excused map[id]bool // nodes at fault that reject
	lines   []string    // of the log, from level Warn
}

// beside returns the service that all nodes of the group share. It outlives their crashes and their disks.
func beside[T any](p *process, create func() T) T {
	if p.group.outside == nil {
		p.group.outside = create()
	}
	return p.group.outside.(T)
}

func (g *group) locked(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
}

// Write takes one line of the log.
func (g *group) Write(line []byte) (int, error) {
	g.trial.print(string(line))
	if !strings.Contains(string(line), "level=INFO") {
		g.locked(func() { g.lines = append(g.lines, string(line)) })
	}
	return len(line), nil
}

// warnings counts the lines of the log that match.
func (g *group) warnings(pattern *regexp.Regexp) (n int) {
	g.locked(func() {
		for _, line := range g.lines {
			if pattern.MatchString(line) {
				n++
			}
		}
	})
	return n
}

func (g *group) clearLog() { g.locked(func() { g.lines = nil }) }

func (g *group) process(n id) (p *process) {
	g.locked(func() { p = g.running[n] })
	return p
}

// up lists the running nodes.
func (g *group) up() (ids []id) {
	g.locked(func() { ids = slices.Sorted(maps.Keys(g.running)) })
	return ids
}

// reachable lists the running nodes that are neither cut off nor excused.
func (g *group) reachable() []id {
	ids := g.up()
	g.locked(func() { ids = slices.DeleteFunc(ids, func(n id) bool { return g.away[n] || g.excused[n] }) })
	return ids
}

// connected lists the reachable nodes that have healthy links with all other reachable nodes.
func (g *group) connected() (ids []id) {
	all := g.reachable()
	g.change(func() {
		ids = slices.DeleteFunc(slices.Clone(all), func(n id) bool {
			return slices.ContainsFunc(all, func(o id) bool { return g.cut[link{n, o}] || g.cut[link{o, n}] })
		})
	})
	return ids
}

// try starts a node on its directory. The node may reject.
func (g *group) try(n id) error {
	f, ok := g.directories[n]
	if !ok {
		f = emptyDirectory()
	}
	delete(g.directories, n)
	g.starts++
	seed := fnv.New64a()
	fmt.Fprint(seed, g.name, n, g.starts)
	p := &process{
		options: g.options, group: g, id: n, peers: slices.Clone(g.ids), disk: &disk{directory: f.clone(), sync: g.sync, stalls: g.stalls},
		seed: seed.Sum64() | 1, socket: g.plug(n),
	}
	p.log = slog.New(slog.NewTextHandler(g, &slog.HandlerOptions{ReplaceAttr: p.noteError})).With("at", g.name+"/"+string(n))
	g.trial.tunings |= g.tuning
	g.locked(func() { delete(g.excused, n) })
	if g.setting == alone {
		p.peers = []id{n}
	}
	if g.shared {
		p.mux = transport.NewMux(p.wrapTransport(p.wire(0)))
	}
	var err error
	p.node, err = g.adapter.start(p)
	g.trial.print(fmt.Sprintf("start of %s/%s: %v", g.name, n, err))
	if g.rejected[n] = err; err != nil {
		g.end(p)
		return err
	}
	g.change(func() { p.socket.disk = p.disk })
	g.locked(func() { g.running[n] = p })
	return nil
}

// start starts nodes that have no reason to reject.
func (g *group) start(ids ...id) {
	for _, n := range ids {
		if err := g.try(n); err != nil {
			fail("%s does not start: %v", n, err)
		}
	}
}

// end takes the network and the disk from a process, so that its Close has no effect on them.
func (g *group) end(p *process) {
	p.socket.unplug()
	p.disk.change(func() { p.disk.fault = errKilled })
	g.directories[p.id] = p.disk.copy()
	if p.mux != nil {
		p.mux.Close()
	}
}

// kill ends processes at one moment and without a farewell. Their connections close.
func (g *group) kill(ids ...id) {
	killed := map[id]*process{}
	for _, n := range ids {
		if p := g.process(n); p != nil {
			g.trial.print(fmt.Sprintf("kill of %s/%s", g.name, n))
			g.locked(func() { delete(g.running, n) })
			g.end(p)
			killed[n] = p
		}
	}
	each(slices.Collect(maps.Keys(killed)), func(n id) error {
		return g.call(time.Minute, func(context.Context) error { return killed[n].node.close() })
	})
}

// stop closes a node while it still has its network and its disk.
func (g *group) stop(n id) {
	if p := g.process(n); p != nil {
		g.call(maxWait, func(context.Context) error { return p.node.close() })
		g.kill(n)
	}
}

func (g *group) restart(ids ...id) {
	g.kill(ids...)
	g.start(ids...)
}

// deafen loses all messages to a node.
func (g *group) deafen(n id) {
	g.locked(func() { g.away[n] = true })
	for _, peer := range without(g.ids, n) {
		g.drop(peer, n)
	}
}

// isolate loses all messages to and from a node.
func (g *group) isolate(n id) {
	g.deafen(n)
	for _, peer := range without(g.ids, n) {
		g.drop(n, peer)
	}
}

func (g *group) heal() {
	g.locked(func() { clear(g.away) })
	g.change(func() { clear(g.cut); clear(g.detours) })
}

// roles lists the reachable nodes. The leader is first, if there is one.
func (g *group) roles() []id {
	ids := g.reachable()
	for _, n := range ids {
		if leader := g.process(n).node.leader; leader != nil {
			if l := leader(); slices.Contains(ids, l) {
				return append([]id{l}, without(ids, l)...)
			}
		}
	}
	return ids
}

func without[T comparable](all []T, some ...T) []T {
	return slices.DeleteFunc(slices.Clone(all), func(x T) bool { return slices.Contains(some, x) })
}
