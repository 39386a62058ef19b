package kv

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/internal/dump"
)

// change is a revision in the making. It is thrown away if anything in it is refused.
type change struct {
	s        *Store
	number   uint64 // of the revision
	root     *node
	bytes    int64
	sequence uint64
	changes
	moves []move
}

func (s *Store) begin() *change {
	return &change{s: s, number: s.revision + 1, root: s.root, bytes: s.bytes, sequence: s.sequence}
}

// commit makes the change the newest revision, if it changed anything.
func (c *change) commit() {
	s := c.s
	if c.empty() {
		return
	}
	s.root, s.bytes, s.sequence, s.revision = c.root, c.bytes, c.sequence, c.number
	s.upload = dump.Upload{} // a write ends a restore
	r := revision{number: c.number, root: c.root, changes: c.changes}
	r.bytes = r.size()
	s.history = append(s.history, r)
	s.past += r.bytes
	for _, m := range c.moves {
		s.leases.move(s.priorities, m)
	}
	s.trim()
	if len(c.gone) > 0 {
		s.news.AllChanged()
		return
	}
	for i := range c.events {
		s.news.Changed(c.events[i].KV.Key)
	}
}

func (c *change) put(key string, value []byte, lease uint64) {
	k := &KV{Key: key, Value: bytes.Clone(value), Create: c.number, Mod: c.number, Version: 1, Lease: lease}
	var from uint64
	if old := c.root.get(key); old != nil {
		k.Create, k.Version = old.Create, old.Version+1
		from = old.Lease
		c.bytes -= old.size()
	}
	c.bytes += k.size()
	c.root = c.root.put(c.s.priorities, k)
	c.events = append(c.events, Event{KV: *k})
	if from != 0 || lease != 0 {
		c.moves = append(c.moves, move{key: key, from: from, item: k})
	}
}

func (c *change) delete(k *KV) {
	c.root = c.root.remove(k.Key)
	c.bytes -= k.size()
	c.events = append(c.events, Event{KV: KV{Key: k.Key, Mod: c.number}})
	c.deletes++
	if k.Lease != 0 {
		c.moves = append(c.moves, move{key: k.Key, from: k.Lease})
	}
}

// bulkKeys is from how many keys on they are deleted as one tree: the time does not grow with their number then.
const bulkKeys = 256

// deleteSpan removes the keys of a span and returns how many there were.
func (c *change) deleteSpan(s Span) int {
	n := c.root.count(s)
	if n < c.s.bulk {
		for k := range c.root.all(s, false) { // of the tree as it is now, which stays
			c.delete(k)
		}
		return n
	}
	rest, inside := c.root.cut(s)
	c.root = rest
	c.bytes -= inside.bytes
	c.gone = append(c.gone, gone{len(c.events), inside})
	if n > len(c.s.leases.byID) {
		c.moves = append(c.moves, move{gone: &s})
		return n
	}
	for k := range inside.all(Span{}, false) {
		if k.Lease != 0 {
			c.moves = append(c.moves, move{key: k.Key, from: k.Lease})
		}
	}
	return n
}

// deleteKeys removes keys that are there. Those that have no other keys between them go together.
func (c *change) deleteKeys(keys *node) {
	if keys == nil {
		return
	}
	if keys.len() >= c.s.bulk {
		if s := keys.bounds(); c.root.count(s) == keys.len() {
			c.deleteSpan(s)
			return
		}
	}
	c.deleteKeys(keys.left)
	c.delete(keys.item)
	c.deleteKeys(keys.right)
}

// transact executes a Txn.
func (s *Store) transact(t *Txn, maxResultBytes int64) ([]byte, error) {
	c := s.begin()
	res := TxnResult{Succeeded: true, Results: make([]Result, 0, 4)} // so few stay on the stack
	for i := range t.If {
		if !t.If[i].holds(s.root) {
			res.Succeeded = false
			break
		}
	}
	acts := t.Then
	if !res.Succeeded {
		acts = t.Else
	}
	budget, size := maxAnswer, int64(0)
	for _, a := range acts {
		r, err := c.act(a, &budget)
		if err != nil {
			return nil, err
		}
		res.Results, size = append(res.Results, r), size+r.size()
	}
	if size > maxResultBytes { // so far the result shares the values of the store
		return nil, fmt.Errorf("%w: it has %d bytes, and the limit is %d; read fewer keys in one transaction", errLargeResult, size, maxResultBytes)
	}
	if c.bytes > s.bounds.maxBytes && c.bytes > s.bytes {
		s.counters.Full++
		return nil, fmt.Errorf("%w: %d bytes of %d", ErrFull, c.bytes, s.bounds.maxBytes)
	}
	if s.cfg.Validate != nil && !c.empty() {
		if err := s.cfg.Validate(s.view(), View{c.number, c.root}, c.list(c.number)); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	c.commit()
	return appendTxnResult(slices.Grow(answer(s.revision), int(min(size, math.MaxInt32))), &res), nil
}

// act does one Op; budget is how many bytes of KVs the answer may still have.
func (c *change) act(o Op, budget *int) (res Result, err error) {
	switch o := o.(type) {
	case Put:
		if o.Lease != 0 && !c.s.leases.has(o.Lease) {
			return res, fmt.Errorf("%w: %d", ErrNoLease, o.Lease)
		}
		if o.Sequential {
			c.sequence++
			res.Key = sequential(o.Key, c.sequence)
		} else {
			res.Key = strings.Clone(o.Key) // it is kept, and is part of the command
		}
		c.put(res.Key, o.Value, o.Lease)
	case Delete:
		res.Count = c.deleteSpan(o.Span)
	case Get:
		v := View{c.number, c.root}
		if o.Revision != 0 {
			if v, err = c.s.at(o.Revision); err != nil {
				return res, err
			}
		}
		res = v.read(&o, budget)
	case Rollback:
		v, err := c.s.at(o.Revision)
		if err != nil {
			return res, err
		}
		res.Count = c.rollback(o.Span, v.root)
	}
	return res, nil
}

// rollback makes the keys of a span what they were.
func (c *change) rollback(s Span, was *node) (changed int) {
	if was.count(s) == 0 {
		return c.deleteSpan(s)
	}
	for k := range c.root.all(s, false) {
		if was.get(k.Key) == nil {
			c.delete(k)
			changed++
		}
	}
	for k := range was.all(s, false) {
		is := c.root.get(k.Key)
		if is != nil && bytes.Equal(is.Value, k.Value) && is.Lease == k.Lease {
			continue
		}
		switch {
		case k.Lease == 0 || c.s.leases.has(k.Lease):
			c.put(k.Key, k.Value, k.Lease)
		case is != nil: // it would be gone with its lease by now
			c.delete(is)
		default:
			continue
		}
		changed++
	}
	return changed
}

// read answers a Get from a state.
func (v View) read(g *Get, budget *int) (res Result) {
	res.Count = v.root.count(g.Span)
	if g.CountOnly {
		return res
	}
	for k := range v.root.all(g.Span, g.Descending) {
		kv := *k
		if g.KeysOnly {
			kv.Value = nil
		}
		*budget -= len(kv.Key) + len(kv.Value) + 32
		// One KV fits always, so that a reader who goes on from the last key gets on.
		if g.Limit > 0 && len(res.KVs) == g.Limit || *budget < 0 && len(res.KVs) > 0 {
			res.More = true
			break
		}
		res.KVs = append(res.KVs, kv)
	}
	return res
}

// holds reports whether the condition holds.
func (c *Compare) holds(root *node) bool {
	var k KV
	if c.Field != FieldCount {
		if found := root.get(c.Key); found != nil {
			k = *found
		}
	}
	var order int
	switch c.Field {
	case FieldValue:
		if k.Version == 0 {
			return c.Is == NotEqual // there is no value to compare
		}
		order = bytes.Compare(k.Value, c.Bytes)
	case FieldCount:
		order = cmp.Compare(uint64(root.count(c.Span)), c.Number)
	default:
		order = cmp.Compare(k.field(c.Field), c.Number)
	}
	switch c.Is {
	case Equal:
		return order == 0
	case NotEqual:
		return order != 0
	case Less:
		return order < 0
	case Greater:
		return order > 0
	}
	return false
}

func (k *KV) field(f Field) uint64 {
	switch f {
	case FieldCreate:
		return k.Create
	case FieldMod:
		return k.Mod
	case FieldVersion:
		return k.Version
	case FieldLease:
		return k.Lease
	case FieldValue, FieldCount: // are no numbers of a key
	}
	return 0
}

// ahead answers a Turn: whether the key is there and, if it is not its turn yet, the keys of which one must go first.
func (s *state) ahead(t *Turn) (there bool, blockers []string) {
	if s.root.get(t.Key) == nil {
		return false, nil
	}
	n := 0
	for _, span := range t.Spans {
		n += s.root.count(span)
	}
	below := max(t.Below, 1)
	if n < below {
		return true, nil
	}
	// As long as any Below of those ahead are there, it is not its turn. The last ones are shared with the fewest.
	for _, span := range slices.Backward(t.Spans) {
		for k := range s.root.all(span, true) {
			if len(blockers) == below {
				return true, blockers
			}
			blockers = append(blockers, k.Key)
		}
	}
	return true, blockers
}
