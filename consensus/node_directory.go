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
	"github.com/coterie-go/coterie/transport"
)

// directory gives a transport two addresses of each member: the newest one in the log, and the configured one.
type directory struct {
	self       coterie.NodeID
	book       transport.PeerLocator
	configured map[coterie.NodeID]string
	log        *slog.Logger

	mu           sync.Mutex // guards the fields below
	displacement displacement
	first        map[coterie.NodeID]string // the first address that the transport has of each member; may be empty
	started      bool                      // the first members have been learned
}

func newDirectory(self coterie.NodeID, book transport.PeerLocator, configured map[coterie.NodeID]string, log *slog.Logger) *directory {
	d := &directory{self: self, book: book, configured: configured, log: log, first: map[coterie.NodeID]string{}}
	for id, address := range configured {
		d.locate(id, address, false)
	}
	return d
}

// learn takes the members that an event names. A member without an address keeps its address. If it was forgotten, it
// gets the configured address again.
func (d *directory) learn(now time.Time, members iter.Seq2[coterie.NodeID, string]) {
	all := maps.Collect(members)
	d.compare(now, all)
	d.mu.Lock()
	defer d.mu.Unlock()
	reached := d.displacement.learn(now, d.self, all)
	// If the timer began before a leader has reached it, a lone copy would dial the originals; see displacement.mayBeCopy.
	if reached && d.displacement.mayAwaitAnswer() {
		d.displacement.awaitAnswer(d.endDisplacement)
	}
	for id, logged := range members {
		logged = d.displacement.filter(id, logged)
		address := cmp.Or(logged, d.first[id], d.configured[id])
		first, known := d.first[id]
		unchanged := known && address == first
		if id == d.self || unchanged {
			continue
		}
		// At the start either the config file or the log may be the older one, so the transport tries both.
		former := cmp.Or(d.first[id], d.configured[id])
		logIsNewer := d.started || former == ""
		d.locate(id, address, logIsNewer && address != former)
	}
	d.started = true
	d.mark()
}

func (d *directory) locate(id coterie.NodeID, address string, moved bool) {
	d.first[id] = address
	if err := d.book.LocatePeer(id, d.candidates(id), moved); err != nil {
		d.log.Warn("the transport rejected a member's address", "node", d.self, "peer", id, "err", err)
	}
}

// forget withdraws the addresses of a removed node.
func (d *directory) forget(id coterie.NodeID) {
	if id == "" {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.first[id]; known {
		delete(d.first, id)
		_ = d.book.LocatePeer(id, nil, false) // the transport is closed, or has reported the error before
	}
}

// compare takes the newest addresses of the replayed log. Later calls do nothing.
func (d *directory) compare(now time.Time, logged map[coterie.NodeID]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	displaced := d.displacement.begin(now, d.self, d.configured, logged)
	if !displaced {
		return
	}
	d.log.Warn("the addresses in the log and the Config differ; this node may be a copy, so it dials only the members in its Config",
		"node", d.self, "logged", logged)
	if d.displacement.mayHaveOldConfig() {
		d.displacement.awaitAnswer(d.endDisplacement)
	}
}

// mark saves the mark. The caller holds d.mu.
func (d *directory) mark() {
	if err := d.displacement.saveMark(d.self, d.configured); err != nil {
		d.log.Warn("cannot save the Config's addresses in the data directory; keep these addresses up to date", "node", d.self, "err", err)
	}
}

// markStart follows the start of the driver, because a refused folder must stay unchanged.
func (d *directory) markStart() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.displacement.setRunning(true)
	d.mark()
}

func (d *directory) endDisplacement() {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &d.displacement
	// A peer has answered at its configured address, so this node may be a copy among copies; see displacement.mayBeCopy.
	if p.lasts {
		return
	}
	for id, logged := range p.withheld {
		if id != d.self {
			d.log.Info("no peer responds at its configured address, so this node dials the address in its log too", "node", d.self, "peer", id)
			d.locate(id, logged, true)
		}
	}
	p.end()
	d.mark()
}

// answered notes that a peer has heard this node.
func (d *directory) answered() {
	d.mu.Lock()
	defer d.mu.Unlock()
	changed := d.displacement.keep()
	// If the mark lacked this answer, a restarted copy could dial an original; see displacement.wasDisplaced.
	if changed {
		d.mark()
	}
}

// Close keeps the directory from changing the transport later.
func (d *directory) Close() error {
	d.mu.Lock()
	d.displacement.setRunning(false)
	d.mu.Unlock()
	d.answered()
	return nil
}

// directed gives a transport the address of a member that the transport does not know. With only a method SetPeer, nothing else
// shows whether the owner has set an address.
type directed struct {
	coterie.Transport
	members *directory
}

func (t directed) Send(to coterie.NodeID, payload []byte) error {
	err := t.Transport.Send(to, payload)
	if err != nil && errors.Is(err, transport.ErrUnknownPeer) && t.members.insist(to) {
		return t.Transport.Send(to, payload)
	}
	return err
}

// insist reports whether the transport has taken the address of a member.
func (d *directory) insist(id coterie.NodeID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.first[id] != "" && d.book.LocatePeer(id, d.candidates(id), true) == nil
}

func (d *directory) candidates(id coterie.NodeID) []string {
	return slices.Compact([]string{d.first[id], cmp.Or(d.configured[id], d.first[id])})
}
