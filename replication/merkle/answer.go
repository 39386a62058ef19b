package merkle

import (
	"github.com/coterie-go/coterie/internal/wire"
)

// Answer returns the reply to a request from a peer's Exchange. It only reads the tree and keeps no state, so a request
// may arrive twice, late, or after a restart. A reply is at most 64 KiB, unless a single key is longer, or very many
// keys were crafted to collide in [Tree.Place]. It returns an error for a malformed request, and a *coterie.FormatError
// for a newer format.
func Answer(t *Tree, payload []byte) (reply []byte, err error) {
	q, err := decodeRequest(payload)
	if err != nil {
		return nil, err
	}
	h := q.header
	h.kind |= replyBit
	b := h.append(make([]byte, 0, 256))
	switch q.kind {
	case kindProbe:
		b = t.answerProbe(b, q)
	case kindSketch:
		for i := q.from; i < q.to; i++ {
			b = appendCell(b, t.sketch()[i])
		}
	case kindSplit:
		b = t.answerSplit(b, q)
	case kindNames:
		b = t.answerNames(b, q.places)
	case kindList:
		b = t.answerList(b, q.spans)
	}
	return b, nil
}

// answerProbe sends only the root if that is enough: if all is equal, or one key differs.
func (t *Tree) answerProbe(b []byte, q *request) []byte {
	root := t.Root()
	b = appendFingerprint(wire.AppendUint32(b, t.hasher.id()), root)
	if root == q.root || q.hasher != t.hasher.id() || t.single(root.minus(q.root)) {
		return wire.AppendBool(b, false)
	}
	b = wire.AppendBool(b, true)
	for i := range firstCells {
		b = appendCell(b, t.sketch()[i])
	}
	for _, depth := range sampleDepths(root.Count) {
		b = appendFingerprint(b, t.fingerprint(prefix(0, depth)))
	}
	return b
}

// single reports whether a difference to a peer is surely a single key, as far as this side's keys can tell.
func (t *Tree) single(d Fingerprint) bool {
	place, ok := d.place()
	if !ok {
		return false
	}
	own := t.at(place)
	switch d.Count {
	case 1:
		return len(own) == 1 && one(place, own[0].digest) == d
	case 0:
		return len(own) == 1
	}
	return false // the peer can tell
}

func (t *Tree) answerSplit(b []byte, q *request) []byte {
	for _, p := range q.prefixes {
		for i := range uint64(1)<<q.width - 1 {
			b = appendFingerprint(b, t.fingerprint(prefix(p<<q.width|i, q.depth+q.width)))
		}
	}
	return b
}

// answerNames lists the keys of places, as many places as a message has room for, one at least.
func (t *Tree) answerNames(b []byte, places []uint64) []byte {
	var names []byte
	done := 0
	for _, place := range places {
		before := len(names)
		items := t.at(place)
		names = wire.AppendUvarint(names, uint64(len(items)))
		for i := range items {
			names = wire.AppendString(names, items[i].key)
		}
		if len(names) > room && done > 0 {
			names = names[:before]
			break
		}
		done++
	}
	return append(wire.AppendUvarint(b, uint64(done)), names...)
}

// answerList lists keys with their digests, as many as fit into a message. It does not split the keys of one place.
func (t *Tree) answerList(b []byte, spans []span) []byte {
	var list []byte
	count, next := 0, uint64(0)
	var place uint64 // the place whose keys are being listed; before and counted describe the list before that place
	var before, counted int
	for _, s := range spans {
		t.walk(s, func(it *item) bool {
			if it.place != place {
				place, before, counted = it.place, len(list), count
			}
			list = wire.AppendString(list, it.key)
			list = wire.AppendUint64(list, uint64(it.digest))
			count++
			if len(list) > room && counted > 0 {
				list, count, next = list[:before], counted, place
			}
			return next == 0
		})
		if next > 0 {
			break
		}
	}
	b = wire.AppendUvarint(b, next)
	return append(wire.AppendUvarint(b, uint64(count)), list...)
}
