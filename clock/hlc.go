package clock

import (
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// logicalMask covers the bits of a packed timestamp that count events within one step of the wall clock.
const logicalMask = 1<<16 - 1

// The defaults of HLCConfig.
const (
	DefaultMaxOffset = 2 * time.Second
	DefaultWindow    = time.Second
)

// ErrOffset is returned by Update for a timestamp that is more than MaxOffset ahead of the wall clock. The clock is
// unchanged. Either the sender's clock or the local clock is wrong.
var ErrOffset = errors.New("clock: timestamp too far ahead of the wall clock")

// ErrNotPersisted is returned by Update for a timestamp beyond the persisted upper bound, if Persist fails to move the
// bound. It is wrapped together with Persist's error. The clock is unchanged.
var ErrNotPersisted = errors.New("clock: upper bound not persisted")

// HLCConfig configures a hybrid logical clock; the zero value is a clock on time.Now that persists nothing.
type HLCConfig struct {
	Node      coterie.NodeID   // added to every Timestamp to break ties between nodes; may be empty
	Now       func() time.Time // the wall clock, safe for concurrent use; default time.Now
	MaxOffset time.Duration    // Update rejects timestamps further ahead of Now; default 2 s

	// Persist must make an upper bound durable. The clock issues timestamps above the previous bound only
	// after Persist returns. NewHLC calls it first; Now or Update calls it again whenever half of Window is
	// used up. Calls never overlap. Other callers of the clock continue meanwhile. Default nil: if the wall
	// clock has gone back, a restarted clock may issue timestamps below its earlier ones. Persist must not
	// call Now or Update.
	Persist func(upper Timestamp) error
	Window  time.Duration // distance from the clock to each upper bound; default 1 s
	Floor   Timestamp     // after a restart, the last upper bound persisted: every timestamp will be after it
}

func (c HLCConfig) withDefaults() HLCConfig {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.MaxOffset == 0 {
		c.MaxOffset = DefaultMaxOffset
	}
	if c.Window == 0 {
		c.Window = DefaultWindow
	}
	return c
}

func (c HLCConfig) validate() error {
	v := valid.New("field ")
	v.Refuse(c.MaxOffset < 0, "MaxOffset: %v is negative", c.MaxOffset)
	// A window of a few steps of the wall clock would call Persist for nearly every timestamp.
	v.Unit("Window", c.Window)
	v.Refuse(c.Window < 0 || c.Window > time.Hour, "Window: %v is not between 1ms and 1h", c.Window)
	v.Refuse(c.Floor.Time > MaxTime, "Floor: %d: %w", c.Floor.Time, ErrOverflow)
	if err := v.Err(); err != nil {
		return fmt.Errorf("clock: HLCConfig: %w", err)
	}
	return nil
}

// HLC is a hybrid logical clock (Kulkarni, Demirbas, Madappa, Avva and Leone, "Logical Physical Clocks and Consistent
// Snapshots in Globally Distributed Databases", 2014). Its timestamps satisfy Lamport's clock condition: if one event
// happened before another, its timestamp is smaller. They also stay close to wall time.
//
// Packed as in §6.2 of the paper, a timestamp's 64 bits are nanoseconds since 1970 in which the lowest 16 bits count
// events instead. With this format, the paper's cases for equal and for advancing wall time are the same. The next
// timestamp is the greatest of three values: the last one plus 1, the received one plus 1, and the wall clock. A
// counter that is full carries over into the wall part.
//
// Guarantees: Now and Update return strictly increasing values, greater than any that Update accepted. This holds while
// the wall clock goes back, and, with Persist and Floor, across restarts. A timestamp is ahead of the wall clock by at
// most a nanosecond per event plus the greatest of these:
//   - MaxOffset
//   - the distance by which the wall clock has gone back
//   - after a restart, Window plus the lead that the other two causes had given the clock
//
// Quick restarts do not add up: the next bound is then one Window ahead of the wall clock, or at least 66 µs ahead of the Floor.
// But while the wall clock has gone back by more than MaxOffset, each restart may add a Window.
//
// After a restart the clock may be ahead by more than its peers' MaxOffset. Then the peers reject its timestamps until
// the wall clock has caught up. A server can wait until Ahead is small before it serves, or choose a Window below
// MaxOffset.
//
// An HLC is safe for concurrent use.
type HLC struct {
	cfg HLCConfig

	// last is the newest timestamp. Every call on every processor writes it, so it has a cache line of its own.
	// Otherwise each write would evict the fields that are only read.
	_    [64]byte
	last atomic.Uint64
	_    [64]byte

	// Timestamps never pass upper. From renew on, one caller moves the bounds. Above reserve, the clock only counts.
	// Invariant: renew <= reserve <= upper. Without Persist, renew and upper have the greatest possible value.
	renew, reserve, upper atomic.Uint64

	persisting sync.Mutex // guards bounds, and is held during Persist
	bounds     bounds
	skew       skew

	errMu sync.Mutex // guards err
	err   error      // the error of the newest Persist
}

// NewHLC starts a clock. If Persist is set, NewHLC persists a first upper bound. An error names the field, or wraps
// Persist's error.
func NewHLC(cfg HLCConfig) (*HLC, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	h := &HLC{cfg: cfg}
	start := h.wall()
	// Do not start from 0, otherwise a clock whose first Persist fails would count on from 1970.
	h.last.Store(max(cfg.Floor.Time, max(start, 1)-1))
	h.renew.Store(math.MaxUint64)
	h.upper.Store(math.MaxUint64)
	if cfg.Persist != nil {
		h.bounds = newBounds(cfg, start)
		if err := h.persist(max(cfg.Floor.Time, start), start); err != nil {
			return nil, fmt.Errorf("clock: NewHLC: %w: %w", ErrNotPersisted, err)
		}
	}
	return h, nil
}

// Now returns the timestamp of a local event or a send, greater than all earlier timestamps.
//
// Now returns no error, because the clock can continue for a while when Persist fails. In that state:
//   - The clock stops following the wall clock. It keeps counting through the last quarter of the Window below the last
//     bound. With the default Window that is enough for 250 million timestamps. The first bounds after a quick restart
//     may be enough for only 16,000.
//   - Err returns the error, and every call tries Persist again.
//   - Update rejects timestamps in that quarter or beyond.
//
// When that quarter is used up, Now returns the zero Timestamp, for which IsZero is true. So it never issues a
// timestamp that a restarted clock could issue again.
func (h *HLC) Now() Timestamp {
	wall := h.wall()
	// Usually another event has already happened in the same step of the wall clock. Then an atomic increment is
	// enough; unlike a compare-and-swap it never has to retry. If racing calls push the count over the bound, the
	// timestamps beyond the bound are not issued.
	if last := h.last.Load(); last >= wall && last+1 < h.renew.Load() {
		next := h.last.Add(1)
		if next <= h.upper.Load() {
			if last > wall|logicalMask {
				h.skew.behind(last, wall)
			}
			return Timestamp{next, h.cfg.Node}
		}
	}
	for {
		last := h.last.Load()
		next := max(last+1, wall)
		if next >= h.renew.Load() {
			next = h.extend(last+1, wall, true)
			if next == 0 {
				return Timestamp{}
			}
		}
		if h.last.CompareAndSwap(last, next) {
			if last > wall|logicalMask {
				h.skew.behind(last, wall)
			}
			return Timestamp{next, h.cfg.Node}
		}
	}
}

// Update merges a received timestamp and returns the timestamp of the receipt. The result is greater than the received
// timestamp and all earlier ones. It returns ErrOffset if the received timestamp is more than MaxOffset ahead of the
// wall clock, and ErrNotPersisted if Persist fails. After an error the clock is unchanged.
func (h *HLC) Update(remote Timestamp) (Timestamp, error) {
	wall := h.wall()
	if err := h.skew.check(remote.Time&^logicalMask, wall, h.cfg.MaxOffset); err != nil {
		return Timestamp{}, err
	}
	for {
		last := h.last.Load()
		least := max(last, remote.Time) + 1
		next := max(least, wall)
		if next >= h.renew.Load() {
			next = h.extend(least, wall, remote.Time <= last)
			if next == 0 {
				return Timestamp{}, fmt.Errorf("clock: update to %v: %w: %w", remote, ErrNotPersisted, h.Err())
			}
		}
		if h.last.CompareAndSwap(last, next) {
			return Timestamp{next, h.cfg.Node}, nil
		}
	}
}

// Last returns the newest issued timestamp and does not create one. For a new clock it returns the starting value.
func (h *HLC) Last() Timestamp { return Timestamp{h.last.Load(), h.cfg.Node} }

// String returns the text of Last.
func (h *HLC) String() string { return h.Last().String() }

// Ahead returns how far the clock is ahead of the wall clock, or 0 if it is not ahead.
func (h *HLC) Ahead() time.Duration {
	last, wall := h.last.Load(), h.wall()
	if last <= wall|logicalMask {
		return 0
	}
	return time.Duration(last - wall)
}

// Err returns the error of the latest Persist call, nil if it succeeded.
func (h *HLC) Err() error {
	h.errMu.Lock()
	defer h.errMu.Unlock()
	return h.err
}

// Metrics returns a snapshot of the clock's counters.
func (h *HLC) Metrics() HLCMetrics { return h.skew.metrics() }

// wall reads the wall clock as a packed timestamp. Times before 1970 read as 1970.
func (h *HLC) wall() uint64 {
	return uint64(max(h.cfg.Now().UnixNano(), 0)) &^ logicalMask
}

// extend is called when the next timestamp has reached renew. It returns the timestamp to issue. That is the greater of
// least and wall, or least if the bound cannot be moved, or 0 if no timestamp is left. The last quarter below the bound
// is reserved for counting in steps of 1. Otherwise a wall clock or a peer that ran up to the bound would leave no
// timestamps.
func (h *HLC) extend(least, wall uint64, counting bool) uint64 {
	want := max(least, wall)
	// Below the reserve one caller persists and the others continue; beyond it they must wait for that caller.
	if want <= h.reserve.Load() {
		if !h.persisting.TryLock() {
			return want
		}
	} else {
		h.persisting.Lock()
	}
	defer h.persisting.Unlock()
	if want >= h.renew.Load() {
		_ = h.persist(want, wall) // Err keeps the error; the code below handles its effect
	}
	switch reserve := h.reserve.Load(); {
	case want <= reserve:
		return want
	case least <= reserve, counting && least <= h.upper.Load():
		return least
	}
	return 0
}

// persist moves the upper bound ahead of the time now. The caller holds persisting, except NewHLC.
func (h *HLC) persist(now, wall uint64) error {
	upper := h.bounds.next(now, wall)
	err := h.cfg.Persist(Timestamp{upper, h.cfg.Node})
	h.errMu.Lock()
	h.err = err
	h.errMu.Unlock()
	if err != nil {
		h.skew.persistErrors.Add(1)
		return err
	}
	h.bounds.persisted(upper)
	h.upper.Store(upper)
	h.reserve.Store(upper - (upper-now)/4)
	h.renew.Store(upper - (upper-now)/2)
	return nil
}
