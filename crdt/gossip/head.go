package gossip

import (
	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/wire"
)

// Each message begins with its format, its kind and the sender's incarnation. The format decides the rest of the head:
//
//	formatLong:  the report, whose version also holds the sender's view
//	formatShort: the receiver's incarnation, the sender's view, the number of the receiver's changes at the sender,
//	             flags, and the parts that the flags announce
//
// An incarnation gets formatShort after it has offered or sent that format. An offer has formatLong, and so have the messages of a
// fixed node before its first contact with a peer. Readers ignore the flags that they do not know.
const (
	formatLong  = 1
	formatShort = 2
)

// Flags of formatShort.
const (
	flagDraining   = 1 << iota // see Node.Drain
	flagCatchingUp             // see Node.CatchUp
	flagSum                    // the hash of the sender's report follows
	flagReport                 // the report follows
	flagSketches               // the sender reads summarySketch
)

// report has the parts of a head that grow with the past members.
type report struct {
	version, frontier clock.Vector
	evicted           []coterie.NodeID
}

func (r report) append(b []byte) []byte {
	for _, v := range []clock.Vector{r.version, r.frontier} {
		encoded, _ := v.MarshalBinary() // never fails
		b = wire.AppendBytes(b, encoded)
	}
	b = wire.AppendUvarint(b, uint64(len(r.evicted)))
	for _, id := range r.evicted {
		b = wire.AppendString(b, id)
	}
	return b
}

func readReport(r *wire.Reader) (read report, err error) {
	for _, v := range []*clock.Vector{&read.version, &read.frontier} {
		if encoded := r.Bytes(); r.Err() == nil {
			if err := v.UnmarshalBinary(encoded); err != nil {
				return read, err
			}
		}
	}
	for range r.Count(1) {
		read.evicted = append(read.evicted, coterie.NodeID(r.String()))
	}
	return read, r.Err()
}

type head struct {
	report
	kind       byte
	short      bool   // the message has formatShort
	offer      bool   // see sendOffer
	draining   bool   // see Node.Drain
	catchingUp bool   // see Core.behind
	sketches   bool   // see flagSketches
	reported   bool   // the report has the sender's version and frontier
	epoch      uint64 // the sender's incarnation
	receiver   uint64 // the incarnation that the message is for; only in formatShort
	view       uint64 // see viewOf
	known      uint64 // the number of the receiver's changes that the sender has
	sum        uint64 // the hash of the sender's report, or 0
}

// link holds the facts about a node's incarnation that decide how messages to it are encoded.
type link struct {
	id      coterie.NodeID
	epoch   uint64       // the incarnation; 0 before its first message
	short   bool         // it reads formatShort
	view    uint64       // see viewOf; 0 if it has not told
	version clock.Vector // its latest reported version
	sum     uint64       // the hash of its latest report

	sketches   bool // its latest message had flagSketches
	catchingUp bool // its latest message of formatShort had flagCatchingUp
}

// head encodes the head of a message.
func (c *Core) head(to link, kind byte) []byte {
	if !to.short {
		version := c.cfg.State.Version().Clone()
		version.Set(viewEntry, c.view)
		return report{version, c.frontier, c.stability.Evictions()}.append(c.begin(formatLong, kind))
	}
	var known uint64
	if to.view != dynamicView {
		known = changesOf(c.cfg.State, to.id)
	}
	b := wire.AppendUint64(c.begin(formatShort, kind), to.epoch)
	b = wire.AppendUvarint(wire.AppendUvarint(b, c.view), known)
	var flags byte
	if c.draining != nil {
		flags = flagDraining
	}
	if c.behind() {
		flags |= flagCatchingUp
	}
	if c.sketches() {
		flags |= flagSketches
	}
	if !c.needsReport(to, kind) {
		return append(b, flags)
	}
	encoded := c.reportFor(to).append(nil)
	sum := xxhash.Sum64(encoded)
	if sum == to.sum { // the receiver can use its own report
		return wire.AppendUint64(append(b, flags|flagSum), sum)
	}
	b = wire.AppendUint64(append(b, flags|flagSum|flagReport), sum)
	return append(b, encoded...)
}

func (c *Core) begin(format, kind byte) []byte {
	return wire.AppendUint64([]byte{format, kind}, c.cfg.Seed)
}

// needsReport reports whether a message of formatShort carries the report, or its hash.
func (c *Core) needsReport(to link, kind byte) bool {
	switch kind {
	case kindDigest, kindResponse, kindDiff, kindState, kindReport:
		return true
	case kindDeltas: // a receiver that may lack collected events must see the frontier; see takeDeltas
		return c.exchangesVersions(to) && !to.version.Covers(c.frontier)
	}
	return false
}

// exchangesVersions reports whether reports of formatShort have a version and a frontier. They serve garbage collection.
func (c *Core) exchangesVersions(with link) bool {
	bothDynamic := c.cfg.Dynamic && with.view == dynamicView
	return collects(c.cfg.State) && !bothDynamic
}

func (c *Core) reportFor(to link) report {
	if !c.exchangesVersions(to) {
		return report{evicted: c.stability.Evictions()}
	}
	return report{c.cfg.State.Version().Clone(), c.frontier, c.stability.Evictions()}
}

// announceReport sends a changed report to all peers, if they can apply it without a comparison. Garbage collection
// would otherwise wait until each pair of nodes has met at random. In formatLong the deltas carry the report.
func (c *Core) announceReport() {
	if _, compared := c.cfg.State.(comparer); compared {
		return
	}
	sum := xxhash.Sum64(c.reportFor(link{}).append(nil))
	if sum == c.announced {
		return
	}
	c.announced = sum
	for i := range c.peers {
		if p := &c.peers[i]; p.short && p.view == c.view {
			c.dispatch(p.link, c.head(p.link, kindReport))
		}
	}
}

// completeReport fills in a report that the sender has left out because it equals the local one.
func (c *Core) completeReport(from link, h *head) {
	if !h.short || h.sum == 0 {
		return
	}
	if !h.reported {
		if own := c.reportFor(from); xxhash.Sum64(own.append(nil)) == h.sum {
			h.report = own
			h.reported = true
		}
	}
	h.reported = h.reported && c.exchangesVersions(from)
}

// open returns the head of a message without the group's name, and a reader for the rest.
func (c *Core) open(message []byte) (h head, r wire.Reader, err error) {
	r = wire.NewReader(message)
	format, err := r.Format(formatShort, "gossip message")
	if err != nil {
		return h, r, err
	}
	h.kind, h.epoch = r.Byte(), r.Uint64()
	if format == formatShort {
		err = h.readShort(&r)
	} else {
		err = h.readLong(&r, c.cfg.ID)
	}
	return h, r, err
}

func (h *head) readShort(r *wire.Reader) (err error) {
	h.short = true
	h.receiver, h.view, h.known = r.Uint64(), r.Uvarint(), r.Uvarint()
	flags := r.Byte()
	h.draining = flags&flagDraining != 0
	h.catchingUp = flags&flagCatchingUp != 0
	h.sketches = flags&flagSketches != 0
	h.reported = flags&flagReport != 0
	if flags&flagSum != 0 {
		h.sum = r.Uint64()
	}
	if !h.reported {
		return r.Err()
	}
	h.report, err = readReport(r)
	return err
}

func (h *head) readLong(r *wire.Reader, self coterie.NodeID) (err error) {
	if h.report, err = readReport(r); err != nil {
		return err
	}
	h.view = h.version.Get(viewEntry)
	h.version.Set(viewEntry, 0)
	h.known = h.version.Get(self)
	h.offer = h.view == offerView
	h.reported = !h.offer
	if h.offer {
		h.view = h.version.Get(offerEntry)
	}
	return nil
}

// offerEntry is the entry with the sender's true view in the version of an offer.
const offerEntry = "\x00offer"

// sendOffer tells a node that this one reads formatShort. An offer has no report, so that it fits each transport.
//
// It has the form of an acknowledgement to no incarnation, and offerView marks it.
func (c *Core) sendOffer(to coterie.NodeID) {
	var version clock.Vector
	version.Set(viewEntry, offerView)
	version.Set(offerEntry, c.view)
	b := report{version: version}.append(c.begin(formatLong, kindAck))
	c.Send(to, wire.AppendUvarint(wire.AppendUint64(b, 0), 0))
}
