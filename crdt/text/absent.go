package text

import (
	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
)

// A replica that was absent during a collection lacks deletions and restorations that no other replica remembers. It
// infers them from the characters that are visible in another replica's text.

// behind reports whether a replica with this version was absent during a collection. Such a replica has some events of
// the frontier, and lacks others. A replica without any of these events is new, and has no collected characters.
func behind(version, frontier clock.Vector) bool {
	if version.Covers(frontier) {
		return false
	}
	for id := range version.All() {
		if frontier.Get(id) > 0 {
			return true
		}
	}
	return false
}

// catchUp makes the characters that both sides knew visible or deleted, as they are in the state d. The operations of
// d must be applied already. The argument version is the local version before that.
func (t *Text) catchUp(d *Delta, version clock.Vector) {
	visible := make(map[coterie.NodeID][]span)
	for o := range d.ops {
		known := uint32(version.Get(o.id))
		if o.n == 0 || o.dead || o.seq > known {
			continue
		}
		visible[o.id] = append(visible[o.id], o.upTo(known))
		if o.gen > 0 {
			t.reviveSpan(o.upTo(known), o.text, o, true)
		}
	}
	restored := t.restoredAfter(d.upto)
	for id, known := range version.All() {
		h, from, to := t.known(id), uint32(d.base.Get(id))+1, uint32(min(known, d.upto.Get(id)))
		deleted := t.visibleSpans(h, func(seq uint32) bool {
			return from <= seq && seq <= to && !holds(visible[id], seq) && !restored[charID{h, seq}]
		})
		for _, s := range deleted {
			t.drop(s, d.gone)
		}
	}
}

// restoredAfter returns the characters that are visible because of restorations that a version lacks.
func (t *Text) restoredAfter(version clock.Vector) map[charID]bool {
	chars := make(map[charID]bool)
	for _, r := range t.restored {
		if r.by.gen == 0 || uint64(r.by.seq) <= version.Get(t.replicas[r.by.replica].id) {
			continue
		}
		for k := range r.n {
			c := charID{r.chars.replica, r.chars.seq + k}
			if at, _ := t.lookup(c); at != 0 && t.blocks[at].gen == r.by.gen {
				chars[c] = true
			}
		}
	}
	return chars
}

// visibleSpans returns the visible characters of replica h whose numbers match.
func (t *Text) visibleSpans(h uint32, match func(seq uint32) bool) (spans []span) {
	for at := t.replicas[h].oldest; at != 0; at = t.blocks[at].later {
		b := &t.blocks[at]
		for seq := b.seq; !b.dead && seq <= b.last().seq; seq++ {
			switch n := len(spans); {
			case !match(seq):
			case n > 0 && spans[n-1].seq+spans[n-1].n == seq:
				spans[n-1].n++
			default:
				spans = append(spans, span{t.replicas[h].id, seq, 1})
			}
		}
	}
	return spans
}

// drop deletes visible characters that all other replicas have deleted, by events that the frontier covers.
func (t *Text) drop(s span, frontier clock.Vector) {
	by := standIn(frontier)
	h := t.handle(by.Node)
	t.hint.block = 0
	t.each(s, func(at, k, m uint32) {
		t.killRemote(at, k, m, death{h, uint32(by.Seq), t.blocks[at].gen + 1})
	})
}

// standIn returns an event of a frontier, which stands in for a collected deletion. Any event will do, because Since
// serves only replicas with all events of the frontier, and these replicas know the true deletion.
func standIn(frontier clock.Vector) clock.Dot {
	for id, seq := range frontier.All() {
		return clock.Dot{Node: id, Seq: seq}
	}
	return clock.Dot{}
}
