package registry

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/cleanup"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/membership"
)

// Config configures a [Gossip].
type Config struct {
	// Group is required, usually a swim.Node. The registry takes over this member's metadata, so a member has one registry.
	Group membership.Group
	Options
}

// Gossip is a [Registry] without a server. Each member publishes its instances, at most 1 MiB, as its metadata. Each member
// knows all instances and answers from memory. An instance is listed while its member is alive or suspect. In a partition
// each side lists the instances on its side.
//
// A registration removes the registrations of the same id that its member has heard of. Among the remaining ones, an alive
// member goes before a suspect, and then the later registration by the members' clocks counts.
type Gossip struct {
	group     membership.Group
	registrar *Registrar
	empty     *Table
	wake      chan struct{}  // has capacity 1; signals that a removal may have to be published again
	done      chan struct{}  // closed together with the registry
	wg        sync.WaitGroup // counts the goroutine of repeatRemovals

	writing   chan struct{} // full while the metadata changes; guards published
	published metadata

	mu         sync.Mutex // guards the fields below
	members    map[coterie.NodeID]*member
	services   map[string]*service
	claims     map[uint64]*claim       // by token
	tombstones map[uint64]int          // by token: how many members publish it
	own        map[uint64]*gossipEntry // by token
	removals   removals
	withdrawn  removals // the registrations that their owners have ended; a late tombstone for them needs no memory
	closed     bool
}

// New returns a registry over a group. Close it before the group.
func New(cfg Config) (*Gossip, error) {
	registrar, err := NewRegistrar(cfg.Options)
	v := valid.New("registry: Config.", err)
	v.Require(cfg.Group != nil, "Group is required")
	if err := v.Err(); err != nil {
		return nil, err
	}
	g := newGossip(cfg.Group, registrar)
	for _, m := range g.group.Members() {
		g.observe(membership.Event[[]byte]{Member: m})
	}
	g.wg.Go(g.repeatRemovals)
	go func() {
		defer g.shut()
		for event := range g.group.Events() {
			if !g.observe(event) {
				return
			}
		}
	}()
	return g, nil
}

func newGossip(group membership.Group, registrar *Registrar) *Gossip {
	return &Gossip{
		group: group, registrar: registrar, empty: tableOf(), writing: make(chan struct{}, 1),
		members: map[coterie.NodeID]*member{}, services: map[string]*service{}, claims: map[uint64]*claim{},
		tombstones: map[uint64]int{}, own: map[uint64]*gossipEntry{}, wake: make(chan struct{}, 1), done: make(chan struct{}),
	}
}

// Register implements [Registry]. When it returns, this member lists the instance. The other members follow by gossip.
func (g *Gossip) Register(ctx context.Context, in Instance) (*Registration, error) {
	e := &gossipEntry{gossip: g, token: rand.Uint64()}
	e.ctx, e.end = context.WithCancelCause(context.Background())
	return g.registrar.Register(ctx, in, e)
}

// Find implements [Registry].
func (g *Gossip) Find(ctx context.Context, q Query) ([]Instance, error) {
	table := g.empty
	g.mu.Lock()
	if s := g.services[q.Service]; s != nil {
		table = s.table
	}
	g.mu.Unlock()
	return table.Find(ctx, q)
}

// Watch implements [Registry].
func (g *Gossip) Watch(ctx context.Context, q Query) iter.Seq2[List, error] {
	return func(yield func(List, error) bool) {
		table := g.countWatch(q.Service, 1)
		defer g.countWatch(q.Service, -1)
		table.Watch(ctx, q)(yield)
	}
}

func (g *Gossip) countWatch(name string, change int) *Table {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return g.empty
	}
	s := g.service(name)
	s.watches += change
	g.dropIfUnused(name)
	return s.table
}

// Remove removes an instance of any member, also of an unreachable member. The instance stays removed until its process
// calls Register again. The error is ErrNotFound if this member does not know the instance.
//
// The removal spreads by gossip, so keep this member running for some seconds. Each member that has heard of the removal
// keeps the instance hidden, and tells the instance's member when that member returns. The Registration then ends with
// ErrRemoved. Until then a live member keeps the removal in its metadata, where members that start learn it. So the
// removal survives rolling restarts that leave gossip some seconds between two members.
//
// A removal can be lost before the instance's member returns in these cases:
//   - All members that have heard of it stop.
//   - More than 8,192 removals wait for absent members. Each member passes on the 8,192 that it has heard of last.
//   - No member has room. A removal takes 8 bytes of a member's 1 MiB of metadata, and instances go first.
func Remove(ctx context.Context, g *Gossip, service, id string) error {
	return g.publish(ctx, func(m *metadata) error {
		if !m.remove(g.claimsOf(service, id)) {
			return fmt.Errorf("%w: %.80q of %.80q", ErrNotFound, id, service)
		}
		return nil
	})
}

// Metrics returns the counters.
func (g *Gossip) Metrics() Metrics { return g.registrar.Metrics() }

// Close says goodbye for all instances of this member, for at most 5 s, and then ends all watches. It leaves the group
// open. One goroutine remains until the group has its next event or closes. Closing twice is harmless.
//
// If ctx is done during the call, Close returns its error, and the remaining steps go on in the background. A context that
// is done before the call, as by a signal, sets no limit.
func (g *Gossip) Close(ctx context.Context) error {
	return cleanup.Await(ctx, "registry: Close", func() error {
		ctx, cancel := cleanup.Detach(ctx, writeTimeout)
		defer cancel()
		g.registrar.Close(ctx)
		g.shut()
		g.wg.Wait()
		return ctx.Err()
	})
}

// shut ends the watches and the registrations.
func (g *Gossip) shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		close(g.done)
	}
	g.closed = true
	g.empty.Close()
	for _, s := range g.services {
		s.table.Close()
	}
	for _, e := range g.own {
		e.end(errClosed)
	}
}
