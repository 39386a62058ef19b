package snapshot

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// ErrIncomplete is wrapped by [Cut.Err]. The text names the member and the reason. Take another cut.
var ErrIncomplete = errors.New("snapshot: incomplete cut")

// Cut is the event that answers [Core.Take].
type Cut struct {
	ID     uint64
	States map[coterie.NodeID][]byte // the results of Config.State
	Links  []Link                    // for each pair of members, and from each member to itself; sorted by To, then From
	Err    error                     // if it is set, States and Links are empty
}

// Link is the state of one direction between two members. Sent equals Received + len(InFlight) + Missing.
type Link struct {
	From, To coterie.NodeID
	Sent     uint64   // messages before the sender's recorded state
	Received uint64   // messages before the receiver's recorded state
	InFlight [][]byte // payloads that crossed the cut, in the order of their arrival
	Missing  uint64   // messages lost so far; the receiver drops them if they still arrive
	// Restarted reports that the sender or the receiver has restarted. The counts then begin at the sender's last start. Missing
	// includes the messages that the receiver took before its own last start.
	Restarted bool
}

const (
	chunkBytes = 32 << 10
	window     = 16 // chunks in flight from each member
)

// collection gathers the parts of a cut at the node that called Take.
type collection struct {
	id              uint64
	resend, expires time.Time
	parts           []download // the part of each member
}

type download struct {
	chunks         [][]byte // has one element until the first chunk tells their number
	asked, arrived int
}

func (d download) incomplete() bool { return d.arrived < len(d.chunks) }

// Take records this node's state and starts a cut. A [Cut] event with the returned id follows. If another node has
// started a cut that is still unknown here, both get that cut. The error is [coterie.ErrOverloaded].
func (c *Core) Take(now time.Time) (id uint64, err error) {
	if len(c.collections) >= c.cfg.MaxCuts {
		return 0, fmt.Errorf("snapshot: %w: Config.MaxCuts, %d, are in progress", coterie.ErrOverloaded, c.cfg.MaxCuts)
	}
	c.record(now, c.colour+1)
	col := &collection{id: c.colour, expires: now.Add(c.cfg.Timeout)}
	for range c.peers {
		col.parts = append(col.parts, download{chunks: make([][]byte, 1), asked: 1})
	}
	c.collections = append(c.collections, col)
	c.pursue(now, col)
	return col.id, nil
}

// pursue repeats the open requests of a collection, or gives it up.
func (c *Core) pursue(now time.Time, col *collection) {
	if !now.Before(col.expires) {
		c.fail(col, c.slowest(col), fmt.Sprintf("no answer within Config.Timeout, %v", c.cfg.Timeout))
		return
	}
	if now.Before(col.resend) {
		return
	}
	col.resend = now.Add(c.cfg.Resend)
	for place, d := range col.parts {
		for chunk := range d.asked {
			if d.chunks[chunk] == nil {
				c.ask(col, place, chunk)
			}
		}
	}
}

// slowest returns the member to blame for a timeout. A member that sends no marker keeps all parts incomplete.
func (c *Core) slowest(col *collection) int {
	if r := c.recording(col.id); r != nil && r.channels != nil {
		return slices.IndexFunc(r.channels, func(ch channel) bool { return !ch.closed })
	}
	return slices.IndexFunc(col.parts, download.incomplete)
}

func (c *Core) ask(col *collection, place, chunk int) {
	c.send(place, message{kind: kindAsk, cut: col.id, chunk: uint64(chunk), body: wire.AppendUint64(nil, c.settings)})
}

func (c *Core) onResponse(place int, m *message) {
	i := slices.IndexFunc(c.collections, func(col *collection) bool { return col.id == m.cut })
	if i < 0 {
		return
	}
	switch col, d := c.collections[i], &c.collections[i].parts[place]; {
	case !d.incomplete():
	case m.kind == kindRejection:
		c.fail(col, place, string(m.body))
	case m.chunks > uint64(c.cfg.MaxBytes/chunkBytes+2):
		c.fail(col, place, fmt.Sprintf("its part is over Config.MaxBytes of %q, %d", c.cfg.ID, c.cfg.MaxBytes))
	case m.chunk < uint64(d.asked) && d.chunks[m.chunk] == nil:
		if d.arrived == 0 {
			d.chunks = make([][]byte, m.chunks)
		}
		d.chunks[m.chunk] = m.body
		for d.arrived++; d.asked < min(len(d.chunks), d.arrived+window); d.asked++ {
			c.ask(col, place, d.asked)
		}
		if !slices.ContainsFunc(col.parts, download.incomplete) {
			c.assemble(col)
		}
	}
}

func (c *Core) assemble(col *collection) {
	cut := Cut{ID: col.id, States: map[coterie.NodeID][]byte{}}
	for place, to := range c.cfg.Members {
		r := wire.NewReader(slices.Concat(col.parts[place].chunks...))
		cut.States[to] = r.Bytes()
		for _, from := range c.cfg.Members {
			cut.Links = append(cut.Links, readLink(&r, from, to))
		}
		if err := r.Done(); err != nil {
			c.fail(col, place, err.Error())
			return
		}
	}
	c.end(cut)
}

func readLink(r *wire.Reader, from, to coterie.NodeID) Link {
	l := Link{From: from, To: to}
	for range r.Count(1) {
		l.InFlight = append(l.InFlight, r.Bytes())
	}
	l.Sent, l.Received, l.Restarted = readNumber(r), readNumber(r), r.Bool()
	arrived := l.Received + uint64(len(l.InFlight))
	if arrived > l.Sent {
		r.Fail("%d of %d messages have arrived", arrived, l.Sent)
	}
	l.Missing = l.Sent - arrived
	return l
}

func (c *Core) fail(col *collection, place int, reason string) {
	c.end(Cut{ID: col.id, Err: fmt.Errorf("%w: node %q: %s", ErrIncomplete, c.cfg.Members[place], reason)})
}

func (c *Core) end(cut Cut) {
	c.collections = slices.DeleteFunc(c.collections, func(col *collection) bool { return col.id == cut.ID })
	c.out.Emit(cut)
}
