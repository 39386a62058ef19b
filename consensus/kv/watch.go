package kv

import (
	"context"
	"errors"
	"iter"
	"sort"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/callopt"
)

const (
	// longWait is how long one query waits at a consensus.Waiter: long, so that thousands cost little. A Client of
	// consensus leaves a hung replica sooner.
	longWait = 10 * time.Second
	// shortWait is how long one query waits elsewhere: less than a Client of consensus waits for a replica.
	shortWait = time.Second

	// A replica that does not wait is asked again after such pauses.
	firstPoll = 3 * time.Millisecond
	maxPoll   = 150 * time.Millisecond
)

// Watch yields every change of the keys of a span, from a revision on. The changes come in order, each once, also when
// replicas fail meanwhile. From 0 the watch begins after the newest revision, which the loop asks for when it begins. To get
// a state and all later changes, call Range first, and watch from the next revision.
//
// A watch yields whole revisions. It does not end between two events of one revision, even if ctx is cancelled meanwhile.
// After an error you can therefore resume at the revision after the last event.
// If you leave the loop yourself, the last revision may be incomplete.
//
// For this the watch keeps a revision in memory until its last event has arrived, beside one response of about 1 MiB.
// That takes the revision's keys and values in the span, and about 100 bytes for each event. A deletion has no value.
// So a Delete of a million keys of 50 bytes takes about 150 MB of live heap in each watch of these keys.
//
// A watch ends with an error when ctx is done, and at an error of the replica that will not pass. As long as no leader answers
// it goes on, or ends after ClientConfig.LeaderTimeout. A change that a replica has forgotten before the watch has seen it
// is ErrCompacted: begin again. A watch whose keys do not change stays up to date beside any number of other changes.
//
// If the store is replaced, the watch ends with ErrReplaced, or with ErrCompacted after a restore from a backup. It goes on
// only if the new store had the same keys in the span at the same revision. Watch cannot tell from which store the
// revision from comes, but WatchAfter can.
//
// A replica remembers a bounded number of deletions beyond its history, and fewer if the keys are long. So a watch that
// falls behind many deletions can end with ErrCompacted, although its own keys have not changed.
func (c *Client) Watch(ctx context.Context, s Span, from uint64) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := watcher{client: c, query: query{span: s, from: position{revision: from}}}
		if from == 0 {
			// Fixed here, for it must be the same in all tries.
			_, newest, err := c.ask(ctx, &query{kind: queryStatus})
			if err != nil {
				yield(Event{}, err)
				return
			}
			w.from.revision, w.reached = newest+1, newest
		}
		w.run(ctx, yield)
	}
}

// WatchAfter is Watch for a caller that has read a span at a revision. The keys must be all keys of the span, with their
// values, in any order. WatchAfter yields the later changes. It ends with ErrReplaced if the store had other keys at that
// revision, or has not reached it. So it also notices a store that was replaced between the read and the watch.
//
// Incomplete keys also give ErrReplaced, such as a Result with More, or the result of KeysOnly. To read a span of any size,
// pass the revision of Status to All.
func (c *Client) WatchAfter(ctx context.Context, s Span, revision uint64, keys []KV) iter.Seq2[Event, error] {
	var sum uint64
	for i := range keys {
		sum += keys[i].hash()
	}
	return func(yield func(Event, error) bool) {
		w := watcher{client: c, query: query{span: s, from: position{revision: revision + 1}, digest: digestOf(sum)}, reached: revision}
		w.given = true
		w.run(ctx, yield)
	}
}

// watcher is the state of one watch.
type watcher struct {
	client *Client
	query
	loan    *callopt.Loan // may be nil
	partial []Event       // the events of from.revision that have arrived, but were not yielded
	reached uint64        // the store has had this revision
	given   bool          // the digest comes from the caller's keys, and no replica has confirmed it
}

func (w *watcher) run(ctx context.Context, yield func(Event, error) bool) {
	if w.client.backend != nil {
		(&backendWatch{client: w.client, span: w.span, from: w.from.revision, want: w.digest, given: w.given}).run(ctx, yield)
		return
	}
	w.kind = queryFollow
	w.wait = w.client.longestWait()
	ctx, w.loan = callopt.TakeLoan(ctx)
	w.brief = w.loan != nil
	progress, reports := ctx.Value(callopt.ProgressKey{}).(callopt.Progress)
	if reports {
		w.wait = 0
	}
	b := w.client.newPacer()
	for {
		asked, known := time.Now(), w.digest
		events, err := w.next(ctx)
		if err = b.pause(ctx, err, len(events) > 0 || w.digest != known || time.Since(asked) >= w.wait/2); err != nil {
			yield(Event{}, err)
			return
		}
		if !reports { // a caller with a Progress learns from it where a revision ends
			events = w.wholeRevisions(events)
		}
		for _, e := range events {
			if !yield(e, nil) {
				return
			}
		}
		if reports {
			w.wait = progress.Every
			if !progress.Report(w.from.revision) {
				return
			}
		}
	}
}

// wholeRevisions takes the events of a response, and returns the events of the revisions that are now complete.
// If the watch yielded a part and then ended, a caller that resumes at the next revision would miss the rest.
func (w *watcher) wholeRevisions(events []Event) []Event {
	if len(w.partial) > 0 {
		events = append(w.partial, events...)
	}
	whole := sort.Search(len(events), func(i int) bool { return events[i].Revision() >= w.from.revision })
	if whole == 0 {
		w.partial = events
		return nil
	}
	w.partial = append([]Event(nil), events[whole:]...) // a sub-slice would pin the yielded events
	return events[:whole]
}

// next asks for the next events. After an error the position is the same.
func (w *watcher) next(ctx context.Context) ([]Event, error) {
	r, revision, err := w.client.askOnce(ctx, &w.query)
	if differs := errors.Is(err, ErrReplaced); differs || err == nil && revision < w.reached {
		err = w.checkStore(ctx, differs)
	}
	if err != nil {
		return nil, err
	}
	b, err := readBatch(&r, &w.query)
	if err != nil {
		return nil, err
	}
	w.advance(&b, revision)
	if b.withheld {
		return w.borrow()
	}
	return b.events, nil
}

// advance moves the watch behind a batch, which the store has made at a revision.
func (w *watcher) advance(b *batch, revision uint64) {
	if b.digest != 0 || len(b.events) > 0 { // without events the last digest stays true
		w.digest, w.given = b.digest, false
	}
	w.from, w.reached = b.next, max(w.reached, revision)
}

// checkStore returns ErrReplaced if the digests differ, or if the store has gone back. One replica that lags proves nothing,
// so it takes a linearizable read.
func (w *watcher) checkStore(ctx context.Context, differs bool) error {
	status, err := w.client.Status(ctx)
	if err != nil || !differs && status.Revision >= w.reached {
		return err
	}
	return &replacedError{CompactedError{Asked: w.from.revision, Oldest: status.Oldest}, status.Revision, differs && w.given}
}

// longestWait is how long one query may wait at the client's replica.
func (c *Client) longestWait() time.Duration {
	if c.waiter != nil {
		return longWait
	}
	return shortWait
}

// Await waits until it is the turn of a key: see Turn. It reports false if the key has gone, which is final if the key
// is sequential. The report was true when a replica looked, and can be out of date. So the owner of a lease must also look at
// its own clock (Lease.Err). In a long queue a change wakes only the waiters whose turn may have come. The errors are as
// for Watch. If a replaced store has not reached Turn.Revision, the key has gone.
func (c *Client) Await(ctx context.Context, t Turn) (there bool, err error) {
	if c.backend != nil {
		return c.awaitBackend(ctx, t)
	}
	q := query{kind: queryTurn, turn: t, wait: c.longestWait()}
	b := c.newPacer()
	for {
		asked := time.Now()
		r, revision, err := c.askOnce(ctx, &q)
		turn := false
		if err == nil {
			there, turn = r.Bool(), r.Bool()
			err = wrong(r.Done())
		}
		switch {
		case err != nil:
		case !there && t.Revision == 0 && q.wait > 0:
			q.wait = 0 // a follower may not have the key yet: ask again, linearizably
			continue
		case revision < t.Revision && q.wait > 0:
			q.wait = 0 // the replica lags, or the store was replaced
			continue
		case revision < t.Revision:
			return false, nil
		case turn || !there:
			return there, nil
		default:
			q.wait = c.longestWait()
		}
		if err = b.pause(ctx, err, time.Since(asked) > q.wait/2); err != nil {
			return false, err
		}
	}
}

// pacer says how long to wait before a question is asked again.
type pacer struct {
	earlier int           // pauses since the last news
	timeout time.Duration // how long errors that may pass are tolerated; 0 is until ctx is done
	failing time.Time     // since when there is nothing else; zero if the last try succeeded
	cause   error         // the last one, a missing leader perhaps
}

func (c *Client) newPacer() pacer { return pacer{timeout: c.leaderTimeout} }

// pause waits after a response without news, or after an error that may pass. It returns a permanent error. It does not
// wait after a slow response, because the replica has already waited.
func (b *pacer) pause(ctx context.Context, err error, atOnce bool) error {
	switch {
	case ctx.Err() != nil:
		if err == nil || errors.Is(err, ctx.Err()) {
			err = b.cause // this try had no time to find out
		}
		return errors.Join(ctx.Err(), err)
	case err == nil:
		b.failing, b.cause = time.Time{}, nil
	case !passing(err):
		return err
	case b.failing.IsZero():
		b.failing, b.cause = time.Now(), err
	case b.timeout > 0 && time.Since(b.failing) >= b.timeout:
		return err
	default:
		b.cause = err
	}
	if atOnce && err == nil {
		b.earlier = 0
		return nil
	}
	pauses := backoff.Policy{First: firstPoll, Longest: maxPoll}
	if err := pauses.Wait(ctx, b.earlier); err != nil {
		return errors.Join(err, b.cause)
	}
	b.earlier++
	return nil
}

// passing reports whether a read may succeed later.
func passing(err error) bool {
	for _, e := range []error{coterie.ErrNotLeader, coterie.ErrOverloaded, coterie.ErrUnknownOutcome, coterie.ErrNoQuorum} {
		if errors.Is(err, e) {
			return !errors.Is(err, coterie.ErrClosed)
		}
	}
	return false
}
