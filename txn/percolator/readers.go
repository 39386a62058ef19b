package percolator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

const (
	announceEvery = 100 * time.Millisecond
	maxAnnounced  = 256 // snapshots that a client lists one by one
)

// snapshots is a set of times at which transactions read, now or later.
type snapshots struct {
	from  uint64   // every time from here on
	times []uint64 // and these, sorted
}

// excludes reports whether none of the snapshots sees a version.
func (s *snapshots) excludes(v version) bool {
	i, _ := slices.BinarySearch(s.times, v.commit)
	return v.until != 0 && v.until <= s.from && (i == len(s.times) || s.times[i] > v.until)
}

// registry is the value of clientsKey. A client enters it before the client draws a start time.
type registry struct {
	newest  uint64 // a recent time of the oracle
	clients []client
}

type client struct {
	id    uint64
	lease lease
	snapshots
}

func (g registry) encode() []byte {
	b := wire.AppendUvarint(wire.AppendUvarint([]byte{format}, g.newest), uint64(len(g.clients)))
	for _, c := range g.clients {
		b = wire.AppendUvarint(c.lease.append(wire.AppendUint64(b, c.id)), c.from)
		b = wire.AppendUvarint(b, uint64(len(c.times)))
		for _, t := range c.times {
			b = wire.AppendUvarint(b, t)
		}
	}
	return b
}

func loadRegistry(ctx context.Context, s Store) (g registry, version uint64, err error) {
	data, version, err := s.Get(ctx, clientsKey)
	if err != nil || version == 0 {
		return g, 0, err
	}
	r := wire.NewReader(data)
	if _, err := r.Format(format, "percolator client list"); err != nil {
		return g, 0, err
	}
	g.newest = r.Uvarint()
	for range r.Count(12) {
		c := client{r.Uint64(), readLease(&r), snapshots{from: r.Uvarint()}}
		for range r.Count(1) {
			c.times = append(c.times, r.Uvarint())
		}
		g.clients = append(g.clients, c)
	}
	return g, version, r.Done()
}

func checkOracle(ctx context.Context, cfg Config) error {
	g, _, err := loadRegistry(ctx, cfg.Store)
	if err != nil {
		return err
	}
	now, err := cfg.Oracle.Next(ctx)
	if err == nil && now <= g.newest {
		return fmt.Errorf("%w: it is at %d, and the store at %d", ErrOracleBehind, now, g.newest)
	}
	return err
}

// readers announces the snapshots of one client in the registry, and learns the snapshots of all clients.
type readers struct {
	cfg     Config
	id      uint64
	needed  atomic.Pointer[snapshots] // of all clients
	clients atomic.Int64              // in the registry
	turn    chan struct{}             // its one slot is held during an announcement
	closed  atomic.Bool
	stop    context.CancelFunc
	wg      sync.WaitGroup

	mu     sync.Mutex     // guards the fields below, and Tx.start
	open   map[*Tx]uint64 // with a lower bound of the start time
	newest uint64         // the greatest time that this client has seen
	listed bool           // the registry has this client
	used   bool           // a transaction has begun since the last tick
}

func startReaders(cfg Config) *readers {
	ctx, stop := context.WithCancel(context.Background())
	r := &readers{cfg: cfg, id: rand.Uint64(), turn: make(chan struct{}, 1), stop: stop, open: make(map[*Tx]uint64)}
	r.wg.Go(func() {
		for {
			select {
			case <-time.After(r.pause()):
				_ = r.renew(ctx) // the next tick tries again, or the lease ends
			case <-ctx.Done():
				return
			}
		}
	})
	return r
}

// pause grows with the number of clients, because they all write one key.
func (r *readers) pause() time.Duration {
	longest := min(announceEvery*time.Duration(1+r.clients.Load()/2), r.cfg.ReaderTTL/3)
	return longest - rand.N(longest/4)
}

func (r *readers) close() error {
	r.closed.Store(true)
	r.stop()
	r.wg.Wait()
	return r.renew(context.Background())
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
	start, err := r.nextTime(ctx)
	if err != nil {
		r.end(tx)
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	tx.start = start
	return nil
}

// nextTime draws a time. It refuses an oracle that has gone back, because an old snapshot would hide commits.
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
		listed := r.listed
		stay := listed && !r.closed.Load() && (r.used || len(r.open) > 0)
		r.listed, r.used = stay, false
		r.mu.Unlock()
		if !listed {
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
		_ = r.announce(ctx, true) // after an error more versions stay
		<-r.turn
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

// announce replaces or removes the entry of this client. The caller has the turn.
func (r *readers) announce(ctx context.Context, stay bool) error {
	now, err := r.nextTime(ctx) // first, so that a client that is missing from the registry starts after now
	if err != nil {
		return err
	}
	var g registry
	for try, swapped := 0, false; !swapped; try++ {
		var version uint64
		if g, version, err = loadRegistry(ctx, r.cfg.Store); err != nil {
			return err
		}
		g.newest = max(g.newest, now)
		g.clients = slices.DeleteFunc(g.clients, func(c client) bool { return c.id == r.id || c.lease.expired() })
		if stay {
			g.clients = append(g.clients, client{r.id, newLease(r.cfg.ReaderTTL), r.own(now)})
		}
		if swapped, err = r.cfg.Store.Swap(ctx, clientsKey, version, g.encode()); err == nil && !swapped {
			err = backOff(ctx, 2*try)
		}
		if err != nil {
			return err
		}
	}
	all := &snapshots{from: now}
	for _, c := range g.clients {
		all.from, all.times = min(all.from, c.from), append(all.times, c.times...)
	}
	slices.Sort(all.times)
	r.needed.Store(all)
	r.clients.Store(int64(len(g.clients)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listed, r.newest = stay, max(r.newest, g.newest)
	return nil
}
