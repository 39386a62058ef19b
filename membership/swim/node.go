package swim

import (
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/cleanup"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/membership"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// Node is a running [Core]. It owns one goroutine, and one for each DNS lookup in progress. All have exited when Close
// returns. It implements [coterie.Detector] and [membership.Group]. Its methods are safe for concurrent use.
type Node struct {
	core      *guarded
	host      *host.Host[*guarded]
	transport coterie.Transport
	addresses addressing
	resolver  *resolver
	feed      membership.Feed[[]byte]
	log       *slog.Logger
	alone     notice.Outages // the rounds of a join without a response

	receive atomic.Pointer[func(Message)]

	mu      sync.Mutex // guards the fields below
	joins   []*join
	homes   map[coterie.NodeID]string // addresses of seeds as the transport knew them first
	goodbye chan struct{}
}

var (
	_ coterie.Detector = (*Node)(nil)
	_ membership.Group = (*Node)(nil)
)

// guarded is a Core that may also be read outside the goroutine of its host.
type guarded struct {
	mu   sync.Mutex // guards core
	core *Core
}

func (g *guarded) Replay(record []byte) error { return g.core.Replay(record) }

func (g *guarded) Step(now time.Time, from coterie.NodeID, payload []byte) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.core.Step(now, from, payload)
}

func (g *guarded) Tick(now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.core.Tick(now)
}

func (g *guarded) Ready() coterie.Ready {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.core.Ready()
}

func (g *guarded) do(f func(*Core)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f(g.core)
}

// router gives the transport the addresses that members report about themselves.
type router struct {
	coterie.Transport
	addresses     addressing
	core          *guarded
	warnOfWrapper func() // logs addresses.hidden, at most once
}

// Send asks the core for the address of a member that the transport does not know. It is called by the host, between
// steps.
func (r router) Send(to coterie.NodeID, payload []byte) error {
	err := r.Transport.Send(to, payload)
	if !errors.Is(err, transport.ErrUnknownPeer) {
		return err
	}
	if r.addresses.setter == nil {
		r.warnOfWrapper()
		return err
	}
	var m membership.Member[[]byte]
	r.core.do(func(c *Core) { m, _ = c.Member(to) })
	if m.Address == "" || r.addresses.setter.SetPeer(to, m.Address) != nil {
		return err
	}
	r.addresses.setDeparted(m)
	return r.Transport.Send(to, payload)
}

// Start starts a member. The member contacts Config.Seeds in the background until one responds. Without seeds it waits
// for others to join it. The error names each invalid Config field.
func Start(cfg Config) (*Node, error) {
	v := valid.New("swim: Config.")
	if v.Require(cfg.Transport != nil, "Transport is required") {
		id := cfg.Transport.LocalID()
		v.Require(id == cfg.ID, "ID is %q, but Config.Transport belongs to %q", cfg.ID, id)
	}
	if cfg.Seed == 0 {
		cfg.Seed = randomSeed()
	}
	if at, ok := coterie.As[transport.Listener](cfg.Transport); ok && cfg.Address == "" {
		host, _, err := net.SplitHostPort(at.Addr().String())
		ip := net.ParseIP(host)
		v.Refuse(err != nil || ip == nil || ip.IsUnspecified(),
			"Address is required: Config.Transport listens at %v, which cannot be advertised to peers", at.Addr())
		cfg.Address = at.Addr().String()
	}
	addresses, err := addressingOf(cfg.Transport)
	v.Require(err == nil, "Transport: %w", err)
	cfg.resolves = addresses.book != nil // the addresses of other transports need not be IP addresses
	core, err := NewCore(cfg)
	v.Add(err)
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Log = notice.Log(cfg.Log)
	n := &Node{
		core: &guarded{core: core}, transport: cfg.Transport, addresses: addresses, log: cfg.Log,
		homes: map[coterie.NodeID]string{}, goodbye: make(chan struct{}),
	}
	if cfg.Address == "" && slices.ContainsFunc(cfg.Seeds, func(seed coterie.NodeID) bool { return boundTo(seed) == "" }) {
		cfg.Log.Warn("swim: "+noAddress, "node", cfg.ID)
	}
	n.resolver = newResolver(cfg)
	n.settle(cfg.Seeds)
	n.host, err = host.Start(n.core, host.Config{
		Transport: router{cfg.Transport, addresses, n.core, sync.OnceFunc(n.warnOfWrapper)},
		Handle:    func(_ time.Time, event any) { n.handle(event) },
		Log:       cfg.Log,
		TooLarge: func(_ time.Time, _ coterie.NodeID, bytes int) bool {
			n.core.do(func(c *Core) { c.rejected(bytes) })
			return bytes > leastPacket
		},
	})
	if err != nil {
		return nil, err
	}
	close(n.resolver.started)
	return n, nil
}

// randomSeed returns a seed from crypto/rand, because nonces depend on it.
func randomSeed() uint64 {
	var b [8]byte
	_, _ = crand.Read(b[:]) // never fails
	return max(binary.BigEndian.Uint64(b[:]), 1)
}

// handle takes the core's events, on the host's goroutine.
func (n *Node) handle(event any) {
	book := n.addresses.setter
	switch e := event.(type) {
	case membership.Event[[]byte]:
		if book != nil && e.Member.ID != n.transport.LocalID() {
			switch {
			case e.Member.State > membership.Suspect && n.detour(e.Member.ID, e.Member.Address):
			case e.Kind == membership.EventForget:
				n.core.do(func(c *Core) {
					if !slices.Contains(c.cfg.Seeds, e.Member.ID) { // a seed is tried again, and only the transport knows where
						_ = book.SetPeer(e.Member.ID, "")
					}
				})
			case e.Member.Address != "":
				_ = book.SetPeer(e.Member.ID, e.Member.Address) // an invalid address stays unused
			}
			n.addresses.setDeparted(e.Member)
		}
		n.feed.Publish(e)
	case Message:
		if f := n.receive.Load(); f != nil {
			(*f)(e)
		}
	case unanswered:
		n.logAlone(e)
	case admitted:
		n.eachJoin(func(j *join) {
			if e.inc >= j.inc && (e.forSeeds || len(j.seeds) > 0) && !slices.Contains(j.heard, e.by) {
				j.heard = append(j.heard, e.by)
			}
		})
	case identified:
		n.eachJoin(func(j *join) {
			if i := slices.Index(j.seeds, e.seed); i >= 0 {
				j.seeds[i] = e.id
			}
		})
	case lookupDue:
		n.resolve(e.seed)
	case moved:
		if book != nil {
			_ = book.SetPeer(e.id, e.address)
		}
	case tried:
		if m, ok := n.Member(e.id); ok {
			n.detour(e.id, m.Address)
			n.addresses.setDeparted(m) // a member that was never up here has had no event
		}
	case Goodbye:
		n.mu.Lock()
		close(n.goodbye)
		n.goodbye = make(chan struct{})
		n.mu.Unlock()
	}
}

// warnOfWrapper explains an unknown peer. A seed that cannot learn an address cannot respond to a join, and no call fails there.
func (n *Node) warnOfWrapper() {
	if hidden := n.addresses.hidden; hidden != nil {
		n.log.Warn("swim: cannot give the transport a member's address", "node", n.transport.LocalID(), "err", hidden)
	}
}

// logAlone warns of a member that stays outside its group. Package udp cannot notice a wrong seed.
func (n *Node) logAlone(e unanswered) {
	if e.rounds <= 1 {
		n.alone.End("") // another join has begun
	}
	n.alone.Log(n.log, "", "swim: no seed has admitted this member; check the seeds, and their Group and Keys", "node", n.transport.LocalID())
}

// settle remembers the addresses at which the transport reaches the seeds. Such an address may be a host name, which
// leads to the seed's next address.
func (n *Node) settle(seeds []coterie.NodeID) {
	book := n.addresses.book
	if book == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range seeds {
		if _, at := transport.AddressOf(id); !at && n.homes[id] == "" {
			n.homes[id] = book.Peer(id)
		}
	}
}

// detour makes the transport try the other address of a seed that does not answer. It alternates between the seed's
// first address and the address that the seed itself has reported. It returns false if there is only one.
func (n *Node) detour(id coterie.NodeID, said string) bool {
	n.mu.Lock()
	home := n.homes[id]
	n.mu.Unlock()
	book := n.addresses.book
	if book == nil || home == "" || home == said {
		return false
	}
	if book.Peer(id) == home && said != "" {
		home = said
	}
	return book.SetPeer(id, home) == nil
}

// Members returns all known members, sorted by ID. It includes this member, and members that are unreachable, dead or
// left.
func (n *Node) Members() (members []membership.Member[[]byte]) {
	n.core.do(func(c *Core) { members = c.Members() })
	return members
}

// Member returns the known state of one member, false if it is unknown.
func (n *Node) Member(id coterie.NodeID) (m membership.Member[[]byte], ok bool) {
	n.core.do(func(c *Core) { m, ok = c.Member(id) })
	return m, ok
}

// Events returns an iterator that yields the state of each known member, as a join if it is alive or suspect, and then all changes.
// The iterator blocks for the next event until the Node is closed; break ends it. A slow reader may miss intermediate
// changes of a member, but never the last one.
func (n *Node) Events() iter.Seq[membership.Event[[]byte]] { return n.feed.Events(n.Members) }

// Watch implements [coterie.Detector]. It calls f on the node's goroutine, where a panic stops the node: see [Node.Err].
// The function f must not call Watch or iterate over Events, because both wait for f.
func (n *Node) Watch(f func(coterie.NodeID, coterie.Liveness)) (cancel func()) {
	return n.feed.Watch(n.Members, f)
}

// Receive sets the handler for broadcasts, or removes it if handle is nil. The handler must not block.
// Its panic stops the node: see [Node.Err].
func (n *Node) Receive(handle func(Message)) {
	if handle == nil {
		n.receive.Store(nil)
		return
	}
	n.receive.Store(&handle)
}

// Leave announces that this member is leaving, so that the others do not report it as failed. It waits for the
// announcement to spread, about a second. Call Close afterwards. Errors: the context's error, and [coterie.ErrClosed].
//
// If ctx is done before or during the call, the announcement spreads in the background until Close.
func (n *Node) Leave(ctx context.Context) error { return cleanup.Retry(ctx, n.leave) }

func (n *Node) leave(ctx context.Context) error {
	n.mu.Lock()
	goodbye := n.goodbye
	n.mu.Unlock()
	left := false
	err := n.do(ctx, "leave", func(now time.Time, c *Core) error {
		left = c.self.state == membership.Left && c.leaveAt == never
		c.Leave(now)
		return nil
	})
	if err != nil || left {
		return err
	}
	return n.await(ctx, "leave", goodbye)
}

func (n *Node) await(ctx context.Context, what string, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("swim: %s: %w", what, ctx.Err())
	case <-n.host.Done():
		return fmt.Errorf("swim: %s: %w", what, coterie.ErrClosed)
	}
}

// do makes a typed call.
func (n *Node) do(ctx context.Context, what string, f func(now time.Time, c *Core) error) error {
	var result error
	err := n.host.Do(ctx, func(now time.Time, g *guarded) {
		g.do(func(c *Core) { result = f(now, c) })
	})
	if err != nil {
		return fmt.Errorf("swim: %s: %w", what, err)
	}
	return result
}

// Update replaces this member's metadata, which may have at most [MaxMeta] bytes. It returns when the update is queued
// for gossip.
func (n *Node) Update(ctx context.Context, meta []byte) error {
	return n.do(ctx, "update", func(now time.Time, c *Core) error { return c.Update(now, meta) })
}

// Broadcast spreads a payload to all members, best effort; see [Core.Broadcast].
func (n *Node) Broadcast(ctx context.Context, payload []byte) error {
	return n.do(ctx, "broadcast", func(now time.Time, c *Core) error { return c.Broadcast(now, payload) })
}

// Remove declares an unreachable member dead; see [Core.Remove].
func (n *Node) Remove(ctx context.Context, id coterie.NodeID) error {
	return n.do(ctx, "remove", func(now time.Time, c *Core) error { return c.Remove(now, id) })
}

// SetKeys replaces the encryption keys; see [Core.SetKeys].
func (n *Node) SetKeys(ctx context.Context, keys ...[]byte) error {
	return n.do(ctx, "set keys", func(_ time.Time, c *Core) error { return c.SetKeys(keys...) })
}

// Metrics returns the counters.
func (n *Node) Metrics() (m Metrics) {
	n.core.do(func(c *Core) { m = c.Metrics() })
	return m
}

// Done returns a channel that is closed when the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.host.Done() }

// Err returns why the node stopped by itself, nil if it did not.
func (n *Node) Err() error { return n.host.Err() }

// Close stops the node and ends every iteration of Events. It does not notify the other members: call [Node.Leave] first.
// It leaves the transport open. Closing twice is harmless.
func (n *Node) Close() error {
	err := n.host.Close()
	n.resolver.close()
	n.feed.Close()
	return err
}
