package transport

import (
	"net"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/seam"
)

// PeerLocator is an optional interface of a transport. It lets a protocol add and withdraw peer addresses, on top of the
// addresses that the transport's owner has set. Package tcp implements it, and so does a Mux channel.
type PeerLocator interface {
	// LocatePeer replaces the addresses that earlier calls gave for a peer. If moved is set, the transport switches to the
	// first address at once. Otherwise it keeps its current address while that address is listed and reachable.
	//
	// A call without addresses leaves only the owner's address, or removes the peer if the owner has set none. A single empty
	// address means that the caller needs the peer, but knows no address: the peer keeps its addresses. The caller must not
	// modify addresses afterwards.
	LocatePeer(id coterie.NodeID, addresses []string, moved bool) error
}

// Locator returns the PeerLocator of a transport, or nil if the transport uses no addresses. It looks through wrappers as
// [coterie.As] does, up to the first one that has LocatePeer or SetPeer.
//
// For a transport that is only a [PeerSetter], Locator returns an adapter. The adapter cannot tell whether an address is
// reachable, so it never falls back to another address. It restores the owner's address if the transport is a [PeerBook].
// Otherwise it never removes a peer, and sets a first address only if moved is true, because the owner may have set one.
// Set moved when Send returns [ErrUnknownPeer].
func Locator(t coterie.Transport) PeerLocator {
	switch t := seam.Either[PeerLocator, PeerSetter](t).(type) {
	case PeerLocator:
		return t
	case PeerSetter:
		return &bookLocator{book: t, changes: map[coterie.NodeID]change{}}
	}
	return nil
}

// PeerSetter is an optional interface of a transport that holds one address for each peer. Packages tcp and udp implement it.
type PeerSetter interface {
	// SetPeer adds a peer, or changes its address. An empty address removes the peer. SetPeer must not block.
	SetPeer(id coterie.NodeID, address string) error
}

// PeerBook is a [PeerSetter] that also returns its addresses. It lets a protocol preserve the addresses that the owner has set.
type PeerBook interface {
	PeerSetter
	// Peer returns the address of a peer, or "".
	Peer(id coterie.NodeID) (address string)
}

// DepartureSetter is an optional interface of a transport that keeps dialling while payloads wait for a peer. A membership
// protocol tells it which peers have failed or left. Packages tcp and udp implement it, and so does a Mux channel.
type DepartureSetter interface {
	// SetDeparted marks a known peer as departed since a time. The zero time marks it as present again. The transport may dial
	// a departed peer less often, but keeps its addresses and its queued payloads. SetDeparted must not block.
	SetDeparted(id coterie.NodeID, since time.Time)
}

// Listener is an optional interface of a transport that knows its own address. Packages tcp and udp implement it.
type Listener interface {
	Addr() net.Addr
}

// bookLocator is the PeerLocator of a PeerSetter.
type bookLocator struct {
	book PeerSetter

	mu      sync.Mutex // guards changes
	changes map[coterie.NodeID]change
}

// change is an address that a bookLocator has set, and the owner's address that it replaced.
type change struct{ set, owners string }

func (b *bookLocator) LocatePeer(id coterie.NodeID, addresses []string, moved bool) error {
	if slices.Equal(addresses, []string{""}) {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.changes[id]
	reader, readable := b.book.(PeerBook)
	if readable {
		if current := reader.Peer(id); current != c.set {
			c = change{owners: current}
		}
	}
	if len(addresses) == 0 {
		if !readable {
			return nil
		}
		delete(b.changes, id)
		if c.set == "" {
			return nil
		}
		return b.book.SetPeer(id, c.owners)
	}
	unknown := readable && c == change{}
	withdrawn := c.set != "" && !slices.Contains(addresses, c.set)
	if !moved && !unknown && !withdrawn {
		return nil
	}
	if err := b.book.SetPeer(id, addresses[0]); err != nil {
		return err
	}
	b.changes[id] = change{set: addresses[0], owners: c.owners}
	return nil
}

// sharedBook gives the transport below a Mux the addresses of all channels. An address stays while any channel has it.
// The last addresses of a peer also stay while a channel needs the peer and has no address of it.
type sharedBook struct {
	below      PeerLocator     // nil if the transport uses no addresses
	reader     PeerBook        // may be nil
	departures DepartureSetter // may be nil
	hidden     error           // names the wrapper that leaves below nil, if there is one
	warning    sync.Once       // logs hidden

	mu     sync.Mutex // guards claims and channel.located; held during calls of below, to keep them in order
	claims map[coterie.NodeID][]claim
}

func newSharedBook(t coterie.Transport) *sharedBook {
	b := &sharedBook{below: Locator(t), claims: map[coterie.NodeID][]claim{}}
	b.hidden = seam.CheckVisible(t, seam.Method[PeerSetter]("SetPeer"))
	setter, _ := coterie.As[PeerSetter](t)
	b.reader, _ = setter.(PeerBook) // an inner book may hold other addresses than a wrapper's SetPeer has got
	b.departures, _ = coterie.As[DepartureSetter](t)
	return b
}

// claim is an address of a peer, and the number of channels that have it.
type claim struct {
	address  string
	channels int
}

// LocatePeer implements [PeerLocator].
func (c *channel) LocatePeer(id coterie.NodeID, addresses []string, moved bool) error {
	book := c.mux.book
	if book.below == nil {
		if moved && book.hidden != nil { // static peers work without SetPeer
			book.warning.Do(func() {
				c.mux.log.Warn("transport: Mux cannot give its transport a peer's address", "node", c.LocalID(), "peer", id, "error", book.hidden)
			})
		}
		return nil
	}
	book.mu.Lock()
	defer book.mu.Unlock()
	if c.closed.Load() {
		return c.errClosed("locate a peer")
	}
	previous := c.located[id]
	if c.located == nil {
		c.located = map[coterie.NodeID][]string{}
	}
	if c.located[id] = addresses; len(addresses) == 0 {
		delete(c.located, id)
	}
	return book.replace(id, previous, addresses, moved)
}

// SetPeer implements [PeerSetter]. It changes only this channel's address of the peer.
func (c *channel) SetPeer(id coterie.NodeID, address string) error {
	if address == "" {
		return c.LocatePeer(id, nil, false)
	}
	return c.LocatePeer(id, []string{address}, true)
}

// Peer implements [PeerBook]. It returns "" unless the transport below is a PeerBook.
func (c *channel) Peer(id coterie.NodeID) string {
	if reader := c.mux.book.reader; reader != nil {
		return reader.Peer(id)
	}
	return ""
}

// SetDeparted implements [DepartureSetter]. The mark applies to all channels.
func (c *channel) SetDeparted(id coterie.NodeID, since time.Time) {
	if below := c.mux.book.departures; below != nil && !c.closed.Load() {
		below.SetDeparted(id, since)
	}
}

// release withdraws the addresses of a closed channel.
func (b *sharedBook) release(c *channel) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for id, addresses := range c.located {
		_ = b.replace(id, addresses, nil, false) // the transport is closed, or another channel has heard the error
	}
	c.located = nil
}

// replace exchanges one channel's addresses of a peer. The caller holds b.mu.
func (b *sharedBook) replace(id coterie.NodeID, previous, addresses []string, moved bool) error {
	claims := b.claims[id]
	count := func(addresses []string, by int) {
		for _, address := range addresses {
			if i := slices.IndexFunc(claims, func(c claim) bool { return c.address == address }); i >= 0 {
				claims[i].channels += by
			} else {
				claims = append(claims, claim{address, by})
			}
		}
	}
	count(addresses, 1)
	count(previous, -1)
	claims = slices.DeleteFunc(claims, func(c claim) bool { return c.channels == 0 })
	if b.claims[id] = claims; len(claims) == 0 {
		delete(b.claims, id)
	}
	all := slices.Clone(addresses)
	for _, c := range claims {
		if !slices.Contains(all, c.address) {
			all = append(all, c.address)
		}
	}
	if len(all) > 1 {
		all = slices.DeleteFunc(all, func(address string) bool { return address == "" })
	}
	return b.below.LocatePeer(id, all, moved && len(addresses) > 0 && addresses[0] != "")
}
