package consensus

import (
	"cmp"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/transport"
)

// addressBook gives a transport two addresses of each member: the newest one in the log, and the configured one.
type addressBook struct {
	self       coterie.NodeID
	locator    transport.PeerLocator
	configured map[coterie.NodeID]string
	log        *slog.Logger

	mu           sync.Mutex // guards the fields below
	displacement displacement
	file         markFile
	running      bool                      // the driver has started, and is not closed
	responded    bool                      // a peer has heard this node
	first        map[coterie.NodeID]string // the first address that the transport has of each member; may be empty
	started      bool                      // the first members have been learned
	strangers    strangers                 // never holds a node that is in first
}

func newAddressBook(self coterie.NodeID, locator transport.PeerLocator, configured map[coterie.NodeID]string, log *slog.Logger) *addressBook {
	b := &addressBook{self: self, locator: locator, configured: configured, log: log, first: map[coterie.NodeID]string{}}
	b.strangers.locator = locator
	for id, address := range configured {
		b.locate(id, address, false)
	}
	return b
}

// learn takes the members that an event names. A member without an address keeps its address. If it was forgotten, it
// gets the configured address again.
func (b *addressBook) learn(now time.Time, members iter.Seq2[coterie.NodeID, string]) {
	all := maps.Collect(members)
	b.compare(now, all)
	b.mu.Lock()
	defer b.mu.Unlock()
	reached := b.displacement.learn(now, all)
	// If the timer began before a leader has reached it, a lone copy would dial the originals; see displacement.mayBeCopy.
	if reached {
		b.displacement.probe(b.endDisplacement)
	}
	for id, logged := range members {
		logged = b.displacement.filter(id, logged)
		// The first node may have run on port 0. A transport that holds one address would lose the configured one, which works.
		if anyPort(logged) && b.configured[id] != "" {
			logged = ""
		}
		address := cmp.Or(logged, b.first[id], b.configured[id])
		first, known := b.first[id]
		unchanged := known && address == first
		if id == b.self || unchanged {
			continue
		}
		// At the start either the config file or the log may be the older one, so the transport tries both.
		previous := cmp.Or(b.first[id], b.configured[id])
		logIsNewer := b.started || previous == ""
		b.locate(id, address, logIsNewer && address != previous)
	}
	b.started = true
	b.mark()
}

func (b *addressBook) locate(id coterie.NodeID, address string, moved bool) {
	b.strangers.forget(id)
	b.first[id] = address
	if err := b.locator.LocatePeer(id, b.candidates(id), moved); err != nil {
		b.log.Warn("the transport rejected a member's address", "node", b.self, "peer", id, "err", err)
	}
}

// forget withdraws the addresses of a removed node.
func (b *addressBook) forget(id coterie.NodeID) {
	if id == "" {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, known := b.first[id]; known {
		delete(b.first, id)
		_ = b.locator.LocatePeer(id, nil, false) // the transport is closed, or has reported the error before
	}
}

// compare takes the newest addresses of the replayed log. Later calls do nothing.
func (b *addressBook) compare(now time.Time, logged map[coterie.NodeID]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	displaced := b.displacement.begin(now, logged)
	if !displaced {
		return
	}
	b.log.Warn("the addresses in the log and the Config differ; this node may be a copy, so it dials only the members in its Config; "+
		"if it is the original, set Join and list the other members with their logged addresses",
		"node", b.self, "logged", logged)
	if b.responded { // a node with an empty log meets its peers first
		b.displacement.confirm()
	} else if b.displacement.mayHaveOldConfig() {
		b.displacement.probe(b.endDisplacement)
	}
}

// mark saves the mark. The caller holds b.mu.
func (b *addressBook) mark() {
	m := b.displacement.mark()
	// Before the start has succeeded, the directory may belong to another node. This mark would overwrite the mark of that node.
	if !b.running || !m.exists() || !b.displacement.needsMark(&b.file) {
		return
	}
	if err := b.file.save(m); err != nil {
		b.log.Warn("cannot save the Config's addresses in the data directory; keep these addresses up to date", "node", b.self, "err", err)
	}
}

// markStart follows the start of the driver, because a rejected directory must stay unchanged.
func (b *addressBook) markStart() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.running = true
	b.mark()
}

func (b *addressBook) endDisplacement() {
	b.mu.Lock()
	defer b.mu.Unlock()
	freed, ended := b.displacement.expire()
	if !ended {
		return
	}
	for id, logged := range freed {
		if id != b.self {
			b.log.Info("no peer responds at its configured address, so this node dials the address in its log too", "node", b.self, "peer", id)
			b.locate(id, logged, true)
		}
	}
	b.mark()
}

// answered notes that a peer has heard this node.
func (b *addressBook) answered() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.responded {
		return
	}
	b.responded = true
	b.displacement.confirm()
	// If the mark lacked this response, a restarted copy could dial an original; see displacement.wasDisplaced.
	b.mark()
}

// Close keeps the address book from changing the transport later.
func (b *addressBook) Close() error {
	b.mu.Lock()
	b.running = false
	b.strangers.close()
	b.mu.Unlock()
	b.answered()
	return nil
}

// addressedTransport gives a transport the address of a member or stranger that the transport does not know. With only a method SetPeer,
// nothing else shows whether the owner has set an address.
type addressedTransport struct {
	coterie.Transport
	members *addressBook
}

func (t addressedTransport) Send(to coterie.NodeID, payload []byte) error {
	err := t.Transport.Send(to, payload)
	if err != nil && errors.Is(err, transport.ErrUnknownPeer) && t.members.insist(to) {
		return t.Transport.Send(to, payload)
	}
	return err
}

// Receive notes a return address before the core responds to its handshake.
func (t addressedTransport) Receive(handle func(coterie.NodeID, []byte)) {
	if handle == nil {
		t.Transport.Receive(nil)
		return
	}
	t.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if address := greeting.ReturnAddressIn(from, payload); address != "" {
			t.members.noteReturnAddress(from, address)
		}
		handle(from, payload)
	})
}

func (b *addressBook) noteReturnAddress(id coterie.NodeID, address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	// Suppose that a wrong address leads the new b of another cluster here. Its address would cut off the true b.
	if _, member := b.first[id]; member {
		return
	}
	b.strangers.note(id, address, func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.strangers.forget(id)
	})
}

// insist reports whether the transport has taken the address of a member or a stranger.
func (b *addressBook) insist(id coterie.NodeID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.first[id] == "" {
		return b.strangers.locate(id)
	}
	return b.locator.LocatePeer(id, b.candidates(id), true) == nil
}

func (b *addressBook) candidates(id coterie.NodeID) []string {
	return slices.Compact([]string{b.first[id], cmp.Or(b.configured[id], b.first[id])})
}
