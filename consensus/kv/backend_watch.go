package kv

import (
	"context"
	"errors"
	"iter"
	"slices"
)

// backendWatch is a watch on a Backend. A Backend has no digests, so the watch computes the digest of its span. Each
// connection begins with a read of the span, which must have that digest.
type backendWatch struct {
	client *Client
	span   Span
	from   uint64            // earlier events are not yielded
	at     uint64            // the revision that the watch has reached
	want   digest            // the digest of the span at that revision; 0 if unknown
	given  bool              // want comes from the caller's keys, and no read has confirmed it
	hashes map[string]uint64 // the hash of each key in the span
	sum    uint64            // the sum of hashes
}

// run is watcher.run for a Backend.
func (w *backendWatch) run(ctx context.Context, yield func(Event, error) bool) {
	// A watch from a future revision follows the store from now on.
	_, newest, err := w.client.Range(ctx, Get{Span: Key(w.span.From), CountOnly: true})
	if w.at = max(w.from-1, 1); w.want == 0 {
		w.at = min(w.at, newest)
	}
	for pauses := w.client.newPacer(); err == nil; err = pauses.pause(ctx, err, false) {
		for event, failure := range w.connect(ctx, func() { pauses = w.client.newPacer() }) {
			if err = failure; err == nil && !yield(event, nil) {
				return
			}
		}
	}
	if compacted, ok := errors.AsType[*CompactedError](err); ok {
		compacted.Asked = w.at + 1
	}
	yield(Event{}, err)
}

// connect yields the events of one connection, and then its error.
func (w *backendWatch) connect(ctx context.Context, connected func()) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		var failure error
		checked := false
		err := w.client.backend.Follow(ctx, w.span, w.at, func(through uint64, events []Event) bool {
			// The check follows the connection, or else the store could be replaced between the two.
			if !checked {
				if failure = w.check(ctx); failure != nil {
					return false
				}
				checked = true
				connected()
			}
			for _, e := range events {
				if w.note(&e.KV); e.Revision() >= w.from && !yield(e, nil) {
					return false
				}
			}
			w.at, w.want = through, digestOf(w.sum)
			return true
		})
		if err = errors.Join(err, failure); err != nil {
			yield(Event{}, err)
		}
	}
}

func (w *backendWatch) note(k *KV) {
	w.sum -= w.hashes[k.Key]
	if k.Version == 0 {
		delete(w.hashes, k.Key)
		return
	}
	hash := k.hash()
	w.hashes[k.Key], w.sum = hash, w.sum+hash
}

// check reads the span at the revision of the watch. It returns ErrReplaced if the store has another history.
func (w *backendWatch) check(ctx context.Context) error {
	w.hashes, w.sum = map[string]uint64{}, 0
	for k, err := range w.client.All(ctx, w.span, w.at) {
		if errors.Is(err, ErrFuture) {
			return w.replaced(ctx, false)
		}
		if err != nil {
			return err
		}
		w.note(&k)
	}
	if w.want != 0 && w.want != digestOf(w.sum) {
		return w.replaced(ctx, w.given)
	}
	w.given = false
	return nil
}

func (w *backendWatch) replaced(ctx context.Context, given bool) error {
	status, err := w.client.Status(ctx)
	if err != nil {
		return err
	}
	return &replacedError{CompactedError{Asked: w.at + 1, Oldest: status.Oldest}, status.Revision, given}
}

// awaitBackend is Await for a Backend.
func (c *Client) awaitBackend(ctx context.Context, t Turn) (there bool, err error) {
	pauses := c.newPacer()
	for {
		own, revision, err := c.Range(ctx, Get{Span: Key(t.Key), CountOnly: true})
		if err != nil || own.Count == 0 || revision < t.Revision {
			return false, err
		}
		blockers, err := c.blockers(ctx, t, revision)
		if err == nil && len(blockers) == 0 {
			return true, nil
		}
		if err == nil {
			err = c.awaitDeletion(ctx, append(blockers, t.Key), revision)
		}
		if errors.Is(err, ErrCompacted) || errors.Is(err, ErrFuture) {
			err = nil // the next look has another revision
		}
		if err = pauses.pause(ctx, err, true); err != nil {
			return false, err
		}
	}
}

// blockers returns keys of which one must go before it is the turn of t.Key, or none at its turn. The last keys of a queue
// block the fewest other waiters.
func (c *Client) blockers(ctx context.Context, t Turn, revision uint64) (keys []string, _ error) {
	below := max(t.Below, 1)
	for _, s := range slices.Backward(t.Spans) {
		for more := true; more; {
			res, _, err := c.Range(ctx, Get{Span: s, Revision: revision, Limit: below - len(keys), KeysOnly: true, Descending: true})
			if err != nil {
				return nil, err
			}
			for _, k := range res.KVs {
				keys, s.To = append(keys, k.Key), k.Key
			}
			if len(keys) == below {
				return keys, nil
			}
			more = res.More
		}
	}
	return nil, nil
}

// awaitDeletion waits until one of the keys is deleted after a revision. It returns after maxWait at the latest, because the
// store may have been replaced since that revision.
func (c *Client) awaitDeletion(ctx context.Context, keys []string, revision uint64) error {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	slices.Sort(keys)
	span := Span{From: keys[0], To: Key(keys[len(keys)-1]).To}
	err := c.backend.Follow(ctx, span, revision, func(_ uint64, events []Event) bool {
		return !slices.ContainsFunc(events, func(e Event) bool {
			_, found := slices.BinarySearch(keys, e.KV.Key)
			return found && e.Deleted()
		})
	})
	if ctx.Err() != nil {
		return nil // the caller checks its own context
	}
	return err
}
