package percolator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	announceEvery = 100 * time.Millisecond
	maxAnnounced  = 256 // snapshots that a client lists one by one
	manyClients   = 128 // a longer registry gets a shared entry
)

// readers announces the snapshots of one client in the registry, and learns the snapshots of all clients.
type readers struct {
	cfg     Config
	id      uint64
	needed  atomic.Pointer[snapshots] // the snapshots that all clients together need
	clients atomic.Int64              // the number of clients in the registry
	turn    chan struct{}             // its one slot is held during an announcement
	closed  atomic.Bool
	fastest time.Duration // the shortest read of the registry so far; the turn guards it
	looked  time.Time     // the last read of crowdedKey; the turn guards it

	mu     sync.Mutex     // guards the fields below, and Tx.start
	open   map[*Tx]uint64 // with a lower bound of the start time
	newest uint64         // the greatest time that this client has seen
	listed bool           // an entry of the registry covers this client
	used   bool           // a transaction has begun since the last renewal
	due    time.Time      // the time of the next renewal
}

func newReaders(cfg Config, roundTrip time.Duration) *readers {
	r := &readers{cfg: cfg, fastest: roundTrip, id: rand.Uint64() | 1, turn: make(chan struct{}, 1), open: make(map[*Tx]uint64)}
	r.needed.Store(&snapshots{})
	return r
}

// run renews the announcement until ctx is done. After a failure the next tick tries again, or the lease ends.
func (r *readers) run(ctx context.Context, report func(message string, err error)) {
	for pause := announceEvery; backoff.Sleep(ctx, pause) == nil; {
		report("percolator: cannot renew the snapshots of this client, so its open transactions may fail", r.renew(ctx))
		r.mu.Lock()
		if pause = time.Until(r.due); pause <= 0 {
			pause = announceEvery
		}
		r.mu.Unlock()
	}
}

// pause grows with the number of clients and with the time of an announcement, because all clients write one key.
func (r *readers) pause(g registry, took time.Duration) time.Duration {
	longest := r.cfg.ReaderTTL / 3
	if !g.shares(g.newest, 0) {
		longest = min(longest, max(announceEvery*time.Duration(1+len(g.clients)/2), 2*took*time.Duration(len(g.clients))))
	}
	return longest - rand.N(longest/4)
}

// begin gives a transaction its start time, and keeps its snapshot.
func (r *readers) begin(ctx context.Context, tx *Tx) error {
	if r.closed.Load() {
		return errClosed
	}
	if !r.add(tx) {
		err := r.inTurn(ctx, func() (err error) {
			for err == nil && !r.add(tx) {
				err = r.announce(ctx, true)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	defer func() {
		if tx.start == 0 { // the oracle has failed or panicked
			r.end(tx)
		}
	}()
	start, err := r.nextTime(ctx)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	tx.start = start
	return nil
}

// nextTime gets a time. It rejects an oracle that has gone back, because an old snapshot would hide commits.
func (r *readers) nextTime(ctx context.Context) (uint64, error) {
	r.mu.Lock()
	seen := r.newest
	r.mu.Unlock()
	now, err := r.cfg.Oracle.Next(ctx)
	if err != nil {
		return 0, err
	}
	if now <= seen {
		return 0, fmt.Errorf("%w: it went from %d to %d", ErrOracleBehind, seen, now)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.newest = max(r.newest, now)
	return now, nil
}

// add registers a transaction, unless the client must enter the registry first.
func (r *readers) add(tx *Tx) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listed {
		r.open[tx], r.used = r.newest, true
	}
	return r.listed
}

func (r *readers) end(tx *Tx) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.open, tx)
}

func (r *readers) inTurn(ctx context.Context, f func() error) error {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// renew repeats the announcement. An idle or closed client leaves the registry, so that it holds no versions back.
func (r *readers) renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.ReaderTTL/2)
	defer cancel()
	return r.inTurn(ctx, func() error {
		r.mu.Lock()
		due := r.listed && (r.closed.Load() || !time.Now().Before(r.due))
		if due {
			r.listed, r.used = !r.closed.Load() && (r.used || len(r.open) > 0), false
		}
		stay := r.listed
		r.mu.Unlock()
		if !due {
			return nil
		}
		return r.announce(ctx, stay)
	})
}

// refreshIfAlone announces early. That frees versions only if no other client holds them back.
func (r *readers) refreshIfAlone(ctx context.Context) {
	if r.clients.Load() > 1 {
		return
	}
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
		_ = r.announce(ctx, true) // after an error more versions stay
	default:
	}
}

// own returns the snapshots of this client. Transactions that are not yet open start after now.
func (r *readers) own(now uint64) snapshots {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := snapshots{from: now}
	for tx, least := range r.open {
		if tx.start == 0 {
			s.from = min(s.from, least)
		} else {
			s.times = append(s.times, tx.start)
		}
	}
	slices.Sort(s.times)
	if len(s.times) > maxAnnounced {
		s.from, s.times = min(s.from, s.times[maxAnnounced]), s.times[:maxAnnounced]
	}
	return s
}

// announce makes the registry cover this client, or removes its entry. The caller has the turn.
func (r *readers) announce(ctx context.Context, stay bool) error {
	now, err := r.nextTime(ctx)
	if err != nil {
		return err
	}
	var g registry
	requested := stay && r.sharingRequested(ctx)
	begun := time.Now()
	for try, done := 0, false; !done; try++ {
		var version uint64
		asked := time.Now()
		if g, version, err = loadRegistry(ctx, r.cfg.Store); err != nil {
			return err
		}
		g.newest, r.fastest = max(g.newest, now), min(r.fastest, time.Since(asked))
		// One slow call is no reason to keep more versions. A store that is always slow, or lost races, are a reason.
		busy := r.fastest > r.cfg.ReaderTTL/50 || try > 0 && time.Since(begun) > r.cfg.ReaderTTL/20
		if done = !r.enter(&g, stay, busy || requested); done {
			break
		}
		if done, err = r.cfg.Store.Swap(ctx, clientsKey, version, g.encode()); err == nil && !done {
			if busy {
				r.requestSharing(ctx)
			}
			err = backOff(ctx, 2*try)
		}
		if err != nil {
			return err
		}
	}
	r.needed.Store(g.needed(now))
	r.clients.Store(int64(len(g.clients)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listed, r.newest, r.due = stay, max(r.newest, g.newest), time.Now().Add(r.pause(g, time.Since(begun)))
	return nil
}

// requestSharing asks the other clients to add a shared entry, and so to write the registry rarely. Otherwise a client
// far from the store loses every race against a near client. After an error the next lost race repeats the request.
func (r *readers) requestSharing(ctx context.Context) {
	if request, version, err := loadRequest(ctx, r.cfg.Store); err == nil && request.left() < r.cfg.ReaderTTL/3 {
		_, _ = r.cfg.Store.Swap(ctx, crowdedKey, version, encodeRequest(newLease(r.cfg.ReaderTTL/2)))
	}
}

// sharingRequested looks for a request at most ten times per ReaderTTL. The caller has the turn.
func (r *readers) sharingRequested(ctx context.Context) bool {
	if time.Since(r.looked) < r.cfg.ReaderTTL/10 {
		return false
	}
	r.looked = time.Now()
	request, _, err := loadRequest(ctx, r.cfg.Store)
	return err == nil && !request.expired()
}

// enter updates the entry of this client, and reports whether the registry must be stored.
//
// A shared entry lasts 1.5 times ReaderTTL, and replaces an own entry while a whole ReaderTTL is left. Renewals add the
// next shared entry earlier, after a quarter. So a transaction that is shorter than that rarely needs its own entry.
func (r *readers) enter(g *registry, stay, busy bool) (changed bool) {
	ttl, own := r.cfg.ReaderTTL, r.own(g.newest)
	r.mu.Lock()
	joining := !r.listed
	r.mu.Unlock()
	shared := g.shares(g.newest, ttl+ttl/4)
	if stay && (shared || joining) && g.shares(own.oldest(), ttl) {
		return false
	}
	mine := func(c client) bool { return c.id == r.id }
	if !stay && (shared || busy || !slices.ContainsFunc(g.clients, mine)) {
		return false // an entry also ends by its lease
	}
	g.clients = slices.DeleteFunc(g.clients, func(c client) bool { return mine(c) || c.lease.expired() })
	if stay {
		g.clients = append(g.clients, client{r.id, newLease(ttl), own})
	}
	if stay && !shared && (busy || len(g.clients) > manyClients) {
		g.clients = append(g.clients, client{sharedID, newLease(ttl + ttl/2), snapshots{from: g.newest}})
	}
	return true
}

// learn reads the snapshots of all clients, without an announcement.
func (r *readers) learn(ctx context.Context) (*snapshots, error) {
	now, err := r.nextTime(ctx)
	if err != nil {
		return nil, err
	}
	g, _, err := loadRegistry(ctx, r.cfg.Store)
	return g.needed(now), err
}
