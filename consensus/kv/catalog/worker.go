package catalog

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/internal/follow"
)

// ErrNoWorker is returned by [Catalog.Worker] when live processes hold all 1024 numbers. Retry later.
var ErrNoWorker = errors.New("catalog: all worker numbers are in use")

// idWindow is how far the stored bound runs ahead of a worker's clock.
const idWindow = 2 * time.Second

// Worker holds a number from 0 to [clock.MaxWorker] that no other live Worker under the same Config.Prefix holds. It has a
// lease of its own, so that Close frees the number even during an outage. It is safe for concurrent use.
type Worker struct {
	catalog *Catalog
	lease   *lease
	number  int
	ids     *clock.IDs
	bound   kv.KV // as last seen in the store; the clock calls persist one call at a time
}

// Worker leases one of the lowest free numbers. Close the Worker. After its lease is lost, get a new Worker.
func (c *Catalog) Worker(ctx context.Context) (*Worker, error) {
	l, err := c.newLease(ctx)
	if err != nil {
		return nil, err
	}
	w := &Worker{catalog: c, lease: l}
	stop := context.AfterFunc(ctx, func() { _ = l.close(ctx) }) // interrupts the first persist
	if err = w.claim(ctx); err == nil {
		err = w.startIDs(ctx)
	}
	if !stop() || err != nil {
		_ = w.Close(ctx) // otherwise the lease expires
		return nil, cmp.Or(ctx.Err(), err)
	}
	return w, nil
}

func (w *Worker) key(kind string) string { return w.catalog.cfg.Prefix + kind + strconv.Itoa(w.number) }

// claim takes a free number. Each collision doubles the choice, so that many starting processes need few rounds.
func (w *Worker) claim(ctx context.Context) error {
	for choice := 1; ; choice = min(2*choice, clock.MaxWorker) {
		free, err := w.catalog.freeNumbers(ctx)
		if len(free) == 0 {
			return cmp.Or(err, ErrNoWorker)
		}
		w.number = free[rand.IntN(min(choice, len(free)))]
		key := w.key(workersKey)
		result, err := w.catalog.cfg.Client.Txn(ctx, kv.Txn{
			If: []kv.Compare{kv.Absent(key)}, Then: []kv.Op{kv.Put{Key: key, Lease: w.lease.ID()}},
		})
		if err != nil || result.Succeeded {
			return err
		}
	}
}

func (c *Catalog) freeNumbers(ctx context.Context) (free []int, err error) {
	prefix := c.cfg.Prefix + workersKey
	all, err := follow.Load(ctx, c.cfg.Client, kv.Prefix(prefix))
	if err != nil {
		return nil, fmt.Errorf("catalog: %w", err)
	}
	taken := make(map[string]bool, len(all.Keys))
	for _, stored := range all.Keys {
		taken[stored.Key[len(prefix):]] = true
	}
	for number := range clock.MaxWorker + 1 {
		if !taken[strconv.Itoa(number)] {
			free = append(free, number)
		}
	}
	return free, nil
}

// startIDs starts a clock above the bound that the number's previous holder stored.
func (w *Worker) startIDs(ctx context.Context) error {
	cfg := clock.HLCConfig{Persist: w.persist, Window: idWindow}
	stored, err := w.catalog.cfg.Client.Get(ctx, w.key(boundsKey))
	if err == nil {
		w.bound, err = stored, cfg.Floor.UnmarshalBinary(stored.Value)
	}
	if err != nil && !errors.Is(err, kv.ErrNotFound) {
		return fmt.Errorf("catalog: read %q: %w", w.key(boundsKey), err)
	}
	hlc, err := clock.NewHLC(cfg)
	if err == nil {
		w.ids, err = clock.NewIDs(clock.IDsConfig{Clock: hlc, Worker: w.number, Lease: w.Err})
	}
	return err
}

// persist raises the stored bound while the worker holds its number. A delayed write cannot lower the bound.
func (w *Worker) persist(upper clock.Timestamp) error {
	if upper.Wall().After(clock.ID(math.MaxInt64).Time()) {
		return clock.ErrIDRange // with such a bound, no later holder of the number could make an id
	}
	bound, _ := upper.MarshalBinary() // encodings sort as timestamps do
	owner, key := w.key(workersKey), w.key(boundsKey)
	holds := kv.Compare{Key: owner, Field: kv.FieldLease, Is: kv.Equal, Number: w.lease.ID()}
	for bytes.Compare(w.bound.Value, bound) < 0 {
		reads := []kv.Op{kv.Get{Span: kv.Key(owner)}, kv.Get{Span: kv.Key(key)}}
		result, err := w.catalog.cfg.Client.Txn(w.lease.ctx, kv.Txn{
			If: []kv.Compare{holds, kv.Unchanged(key, w.bound.Mod)}, Then: []kv.Op{kv.Put{Key: key, Value: bound}}, Else: reads,
		})
		switch {
		case err != nil:
			return err
		case result.Succeeded:
			w.bound = kv.KV{Value: bound, Mod: result.Revision}
		case firstKey(result.Results[0]).Lease != w.lease.ID():
			_ = w.lease.close(w.lease.ctx) // the key is gone, so only the renewals must stop
			return w.Err()
		default: // an earlier write was applied, but its response was lost
			w.bound = firstKey(result.Results[1])
		}
	}
	return nil
}

// firstKey returns the first key of a read, or the zero KV.
func firstKey(read kv.Result) kv.KV {
	if len(read.KVs) == 0 {
		return kv.KV{}
	}
	return read.KVs[0]
}

// Number returns the worker number. It is unique while Err returns nil.
func (w *Worker) Number() int { return w.number }

// IDs returns ids with the worker's number. They stop before the lease ends, with kv.ErrNoLease.
//
// The store keeps a bound above all ids of each number. So ids never repeat, even if the next holder's clock is behind.
// That holder's ids may be 2 s ahead of the previous holder's clock. Once a second, one call of Next waits for a write of
// the bound. During an outage that wait lasts until the lease is lost. A restore from a backup sets the bounds back,
// and an empty store has none.
func (w *Worker) IDs() *clock.IDs { return w.ids }

// Done is closed when the lease is lost or closed.
func (w *Worker) Done() <-chan struct{} { return w.lease.ctx.Done() }

// Err returns kv.ErrNoLease when the lease is lost or closed. It reads the clock, so it is right after a pause too.
func (w *Worker) Err() error { return w.lease.Err() }

// Close stops the ids and frees the number. If ctx is done first, Close returns its error, and goes on in the background for at
// most 5 s. After any error the number is free within the TTL. Closing twice is harmless.
func (w *Worker) Close(ctx context.Context) error {
	return w.lease.release(ctx, time.Now().Add(w.catalog.cfg.TTL))
}
