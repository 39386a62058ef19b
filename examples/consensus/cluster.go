package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim"
)

// network describes a simulated network.
type network struct {
	name    string
	latency string // the latency of link, in words
	link    sim.Link
	timeout time.Duration // the time after which a leader is suspected
}

var networks = []network{
	{"LAN", "0.2 to 0.4 ms", sim.Link{Latency: sim.Uniform(200*time.Microsecond, 400*time.Microsecond)}, 100 * time.Millisecond},
	{"WAN", "30 to 50 ms", sim.Link{Latency: sim.Uniform(30*time.Millisecond, 50*time.Millisecond)}, time.Second},
}

// cluster is a simulated cluster with its clients.
type cluster struct {
	*sim.World
	net network
	ids []coterie.NodeID
	far bool // the clients run beside a follower, and not on the leader's node
}

func newCluster(p protocol, net network, nodes int, cfg sim.Config) (*cluster, error) {
	cfg.Link = net.link
	w, err := sim.New(cfg)
	if err != nil {
		return nil, err
	}
	c := &cluster{World: w, net: net}
	for i := range nodes {
		c.ids = append(c.ids, coterie.NodeID(rune('a'+i)))
	}
	for _, id := range c.ids {
		s := setup{id: id, ids: c.ids, timeout: net.timeout}
		if _, err := p.core(withSeed(s, cfg.Seed, 1)); err != nil {
			return nil, err
		}
		if err := w.Add(id, sim.Node{New: func(incarnation uint64) (coterie.Core, sim.App) {
			core, err := p.core(withSeed(s, cfg.Seed, incarnation))
			if err != nil {
				panic(err) // it was made like this before
			}
			return core, newReplica(w, id, core)
		}}); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func withSeed(s setup, seed, incarnation uint64) setup {
	s.seed = seed*1_000_003 + incarnation*1009 + uint64(s.id[0])
	return s
}

// leader returns the replica that leads, or nil if none does.
func (c *cluster) leader() replica {
	var best replica
	for _, id := range c.ids {
		app, _ := c.App(id).(replica)
		if app == nil {
			continue
		}
		if s := app.Status(); s.Leader == id && (best == nil || s.Term > best.Status().Term) {
			best = app
		}
	}
	return best
}

// anyone returns the leader, or any running replica if there is no leader: some protocols can propose without a
// leader.
func (c *cluster) anyone() replica {
	if app := c.leader(); app != nil {
		return app
	}
	for _, id := range c.ids {
		if app, _ := c.App(id).(replica); app != nil {
			return app
		}
	}
	return nil
}

var command = []byte("sixteen bytes ok")

// commit proposes until a proposal is answered. Then it calls done with the latency of that proposal.
func (c *cluster) commit(done func(took time.Duration)) {
	begin := c.Elapsed()
	answered := false
	again := func() {
		if !answered {
			answered = true
			c.commit(done)
		}
	}
	c.After(2*c.net.timeout, again) // a lost response
	app := c.anyone()
	if app == nil {
		return
	}
	c.submit(app, func(err error) {
		switch {
		case answered:
		case err != nil:
			c.After(c.net.timeout/10, again)
		default:
			answered = true
			done(c.Elapsed() - begin)
		}
	})
}

// follower returns a replica that does not lead: the one before the leader.
func (c *cluster) follower(leader replica) coterie.NodeID {
	return c.ids[(slices.Index(c.ids, leader.Status().ID)+len(c.ids)-1)%len(c.ids)]
}

// submit proposes once. A far client asks its own replica first. If that replica takes no proposals, the request and the
// response each cross one link.
func (c *cluster) submit(leader replica, done func(error)) {
	if !c.far {
		leader.propose(done)
		return
	}
	c.App(c.follower(leader)).(replica).propose(func(err error) {
		if !errors.Is(err, coterie.ErrNotLeader) {
			done(err)
			return
		}
		c.cross(func() {
			leader.propose(func(err error) { c.cross(func() { done(err) }) })
		})
	})
}

// cross calls f after the latency of one link, which is uniform in all networks here.
func (c *cluster) cross(f func()) {
	latency := c.net.link.Latency
	c.After(latency.Min+time.Duration(c.Rand().Float64()*float64(latency.Spread)), f)
}

// ready waits until the cluster commits commands.
func (c *cluster) ready() error {
	committed := 0
	c.commit(func(time.Duration) { committed++ })
	if err := c.RunUntil(func() bool { return committed > 0 }, 100*c.net.timeout); err != nil {
		return fmt.Errorf("no first commit: %w", err)
	}
	return c.Run(2 * c.net.timeout)
}

// load lets each client commit commands one after the other, and returns the latency of each.
func (c *cluster) load(clients, commands int) ([]time.Duration, error) {
	var took []time.Duration
	begun := 0
	var next func()
	next = func() {
		if begun == commands {
			return
		}
		begun++
		c.commit(func(d time.Duration) {
			took = append(took, d)
			next()
		})
	}
	for range clients {
		c.After(0, next)
	}
	err := c.RunUntil(func() bool { return len(took) == commands }, time.Hour)
	return took, err
}

// crash stops the leader and returns the time until the next commit.
func (c *cluster) crash() (time.Duration, error) {
	victim := c.leader()
	if victim == nil {
		return 0, errors.New("there is no leader to crash")
	}
	begin := c.Elapsed()
	c.Crash(victim.Status().ID)
	recovered := time.Duration(0)
	var try func()
	try = func() {
		if app := c.anyone(); app != nil && recovered == 0 {
			app.propose(func(err error) {
				if err == nil && recovered == 0 {
					recovered = c.Elapsed() - begin
				}
			})
		}
		if recovered == 0 {
			c.After(c.net.timeout/20, try)
		}
	}
	c.After(0, try)
	if err := c.RunUntil(func() bool { return recovered > 0 }, 100*c.net.timeout); err != nil {
		return 0, fmt.Errorf("no commit after a crash: %w", err)
	}
	return recovered, nil
}

// diagram writes a space-time diagram: one commit, a crash of the leader, and a commit of its successor.
func diagram(out io.Writer, p protocol, seed uint64, file string) error {
	trace := new(sim.Trace)
	net := networks[0]
	c, err := newCluster(p, net, p.least, sim.Config{Seed: seed, Trace: trace})
	if err != nil {
		return err
	}
	if err := c.ready(); err != nil {
		return err
	}
	took, err := c.load(1, 1)
	if err != nil {
		return err
	}
	_ = c.Run(net.timeout / 2)
	at := c.Elapsed()
	recovery, err := c.crash()
	if err != nil {
		return err
	}
	_ = c.Run(net.timeout / 2)
	if err := toFile(file, trace.WriteHTML); err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "%s, %d replicas: a commit in %s ms; the leader crashes at %s ms, the next commit is %s ms later: see %s\n",
		p.name, p.least, milliseconds(took[0]), milliseconds(at), milliseconds(recovery), file)
	return err
}

// nothing is a state machine without state.
type nothing struct{}

func (nothing) Apply(coterie.Entry) []byte   { return nil }
func (nothing) Query([]byte) ([]byte, error) { return nil, nil }
func (nothing) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error {
		_, err := w.Write([]byte("nothing"))
		return err
	}, nil
}

func (nothing) Restore(r io.Reader) error {
	_, err := io.Copy(io.Discard, r)
	return err
}
