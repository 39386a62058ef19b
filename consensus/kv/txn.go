package kv

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/coterie-go/coterie/internal/dump"
)

// change is a revision in the making. It is thrown away if anything in it is rejected.
type change struct {
	s        *Store
	number   uint64 // the number of the new revision
	root     *node
	edition  edition
	sequence uint64
	revision
	moves []move
}

func (s *Store) begin() *change {
	return &change{s: s, number: s.revision + 1, root: s.root, edition: s.newEdition(), sequence: s.sequence}
}

// commit makes the change the newest revision, if it changed anything.
func (c *change) commit() {
	s := c.s
	if c.empty() {
		return
	}
	s.root, s.sequence, s.revision = c.root, c.sequence, c.number
	s.upload = dump.Upload{} // a write ends a restore
	s.history.add(c.revision)
	for _, m := range c.moves {
		s.leases.move(c.edition, m)
	}
	s.trim()
	if c.gone() != nil {
		s.news.AllChanged()
		return
	}
	for _, e := range c.events() {
		s.news.Changed(e.key())
	}
}

// note records an event, also for the leases.
func (c *change) note(e event) {
	c.record(e)
	if c.s.leases.leaseOf(e.added) != nil || c.s.leases.leaseOf(e.removed) != nil {
		c.moves = append(c.moves, move{event: e})
	}
}

func (c *change) put(key string, value []byte, lease uint64) {
	k := KV{Key: key, Value: value, Create: c.number, Mod: c.number, Version: 1, Lease: lease}
	if it := c.root.get(key); it != nil {
		old := it.kv()
		k.Create, k.Version = old.Create, old.Version+1
	}
	e := event{added: newItem(&k)}
	c.root, e.removed = c.edition.put(c.root, e.added)
	c.note(e)
}

func (c *change) delete(it *item) {
	c.root = c.edition.remove(c.root, it)
	c.note(event{removed: it})
}

// bulkKeys is from how many keys on they are deleted as one tree: the time does not grow with their number then.
const bulkKeys = 256

// deleteSpan removes the keys of a span and returns how many there were.
func (c *change) deleteSpan(s Span) int {
	n := c.root.count(s)
	if n < c.s.bulk {
		for _, it := range slices.AppendSeq(make([]*item, 0, n), c.root.all(s, false)) {
			c.delete(it)
		}
		return n
	}
	rest, inside := c.root.cut(s)
	c.root = rest
	c.recordGone(inside)
	if n > len(c.s.leases.byID) {
		c.moves = append(c.moves, move{gone: new(s)})
		return n
	}
	for it := range inside.all(Span{}, false) {
		if c.s.leases.leaseOf(it) != nil {
			c.moves = append(c.moves, move{event: event{removed: it}})
		}
	}
	return n
}

// deleteKeys removes the keys of a lease, from one rank up to another. Those that have no other keys between them go together.
func (c *change) deleteKeys(keys *node, from, to int) {
	if to-from < c.s.bulk {
		for i := from; i < to; i++ {
			c.delete(keys.nth(i))
		}
		return
	}
	if s := (Span{From: keys.nth(from).key(), To: keys.nth(to-1).key() + "\x00"}); c.root.count(s) == to-from {
		c.deleteSpan(s)
		return
	}
	middle := (from + to) / 2
	c.deleteKeys(keys, from, middle)
	c.deleteKeys(keys, middle, to)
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
	if s.certain(acts, maxResultBytes) { // then nothing needs the tree as it was, and its nodes need no copies
		s.open = cmp.Or(s.open, c.edition)
		c.edition = s.open
	}
	budget, size := maxResponse, int64(0)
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
	if after := c.root.size(); after > s.bounds.maxBytes && after > s.root.size() {
		s.counters.Full++
		return nil, fmt.Errorf("%w: %d bytes of %d", ErrFull, after, s.bounds.maxBytes)
	}
	if s.cfg.Validate != nil && !c.empty() {
		if err := s.validate(c); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	c.commit()
	return appendTxnResult(slices.Grow(answer(s.revision), int(min(size, math.MaxInt32))), &res), nil
}

// certain reports whether the acts are only Puts, and nothing can reject them.
func (s *Store) certain(acts []Op, maxResultBytes int64) bool {
	var bytes int64
	for _, a := range acts {
		p, ok := a.(Put)
		if !ok || p.Lease != 0 && !s.leases.has(p.Lease) {
			return false
		}
		bytes += int64(len(p.Key)+len(p.Value)) + sequentialDigits + keyOverhead
	}
	return s.cfg.Validate == nil && bytes <= maxResultBytes && bytes <= s.bounds.maxBytes-s.root.size()
}

// act does one Op; budget is how many bytes of KVs the response may still have.
func (c *change) act(o Op, budget *int) (res Result, err error) {
	switch o := o.(type) {
	case Put:
		if o.Lease != 0 && !c.s.leases.has(o.Lease) {
			return res, fmt.Errorf("%w: %d", ErrNoLease, o.Lease)
		}
		if res.Key = o.Key; o.Sequential {
			c.sequence++
			res.Key = sequential(o.Key, c.sequence)
		}
		c.put(res.Key, o.Value, o.Lease)
	case Delete:
		res.Count = c.deleteSpan(o.Span)
	case Get:
		p := past{number: c.number, root: c.root}
		if o.Revision != 0 {
			if p, err = c.s.at(o.Revision); err != nil {
				return res, err
			}
		}
		res = p.read(&o, budget)
	case Rollback:
		p, err := c.s.at(o.Revision)
		if err != nil {
			return res, err
		}
		p.focus(o.Span)
		res.Count = c.rollback(o.Span, slices.Collect(p.all(o.Span, false)))
	}
	return res, nil
}

// rollback makes the keys of a span what they were. was is sorted.
func (c *change) rollback(s Span, was []*item) (changed int) {
	if len(was) == 0 {
		return c.deleteSpan(s)
	}
	c.edition = c.s.newEdition() // the loop reads the tree as it is now
	for it := range c.root.all(s, false) {
		if _, found := slices.BinarySearchFunc(was, it, byKeys); !found {
			c.delete(it)
			changed++
		}
	}
	for _, it := range was {
		k, is := it.kv(), c.root.get(it.key())
		if is != nil && bytes.Equal(is.kv().Value, k.Value) && is.kv().Lease == k.Lease {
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
func (p *past) read(g *Get, budget *int) (res Result) {
	p.focus(g.Span)
	if g.CountOnly {
		return Result{Count: p.count(g.Span)}
	}
	for it := range p.all(g.Span, g.Descending) {
		kv := it.kv()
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
	if res.Count = len(res.KVs); res.More {
		res.Count = p.count(g.Span)
	}
	return res
}

// holds reports whether the condition holds.
func (c *Compare) holds(root *node) bool {
	var k KV
	if c.Field != FieldCount {
		if found := root.get(c.Key); found != nil {
			k = found.kv()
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
		for it := range s.root.all(span, true) {
			if len(blockers) == below {
				return true, blockers
			}
			blockers = append(blockers, it.key())
		}
	}
	return true, blockers
}
