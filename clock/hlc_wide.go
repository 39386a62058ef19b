package clock

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// WideTimestamp is a hybrid timestamp with full nanoseconds and a separate counter. WideTimestamps are totally ordered
// by Wall, Logical and Node.
type WideTimestamp struct {
	Wall    int64          `json:"wall,string"` // nanoseconds since 1970
	Logical uint32         `json:"logical"`     // events at the same Wall
	Node    coterie.NodeID `json:"node"`
}

// Compare returns -1, 0 or +1 as t is before, equal to or after u.
func (t WideTimestamp) Compare(u WideTimestamp) int {
	return cmp.Or(cmp.Compare(t.Wall, u.Wall), cmp.Compare(t.Logical, u.Logical),
		strings.Compare(string(t.Node), string(u.Node)))
}

// Before reports whether t is before u.
func (t WideTimestamp) Before(u WideTimestamp) bool { return t.Compare(u) < 0 }

// IsZero reports whether t is the zero WideTimestamp, which no clock issues.
func (t WideTimestamp) IsZero() bool { return t == WideTimestamp{} }

// Time returns Wall as a time.Time.
func (t WideTimestamp) Time() time.Time { return time.Unix(0, t.Wall) }

// String returns "wall.logical@node".
func (t WideTimestamp) String() string { return fmt.Sprintf("%d.%d@%s", t.Wall, t.Logical, t.Node) }

// next returns the timestamp after t. A counter that is full carries over into the wall part, as in the packed form.
func (t WideTimestamp) next() WideTimestamp {
	if t.Logical == math.MaxUint32 {
		return WideTimestamp{Wall: t.Wall + 1}
	}
	return WideTimestamp{Wall: t.Wall, Logical: t.Logical + 1}
}

// AppendBinary appends the encoding of t: a format byte, 8 bytes of Wall, 4 of Logical, both big endian, and Node.
// From 1970 on, encodings sort as their WideTimestamps do. It never fails.
func (t WideTimestamp) AppendBinary(b []byte) ([]byte, error) {
	b = append(b, format)
	b = wire.AppendUint64(b, uint64(t.Wall))
	b = wire.AppendUint32(b, t.Logical)
	return append(b, t.Node...), nil
}

// MarshalBinary returns the encoding of t; see AppendBinary.
func (t WideTimestamp) MarshalBinary() ([]byte, error) { return t.AppendBinary(nil) }

// UnmarshalBinary sets t from its encoding. An error leaves t unchanged; a newer format gives a *coterie.FormatError.
func (t *WideTimestamp) UnmarshalBinary(b []byte) error {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "wide timestamp"); err != nil {
		return err
	}
	u := WideTimestamp{Wall: int64(r.Uint64()), Logical: r.Uint32(), Node: coterie.NodeID(r.Rest())}
	if u.Wall < 0 {
		r.Fail("wall time %d is out of range", u.Wall)
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("clock: wide timestamp: %w", err)
	}
	*t = u
	return nil
}

// WideHLC is an HLC with WideTimestamps, for uses where the wall part must not be rounded. It has the guarantees of
// HLC, takes the same HLCConfig and counts the same metrics. It uses a mutex, since its time does not fit an atomic
// word. It is safe for concurrent use.
//
// The upper bound that Persist gets is a Timestamp whose Time is in whole nanoseconds. It can be the Floor of either
// clock.
type WideHLC struct {
	cfg  HLCConfig
	skew skew

	mu     sync.Mutex // guards the fields below, and is held during Persist
	bounds bounds
	last   WideTimestamp
	renew  int64 // from this Wall on, the bound is to be moved
	upper  int64 // every Wall is below it
	err    error // the error of the newest Persist

	frozen atomic.Pointer[wideStatus] // set during Persist, which may call String and Err
}

// wideStatus is the part of a WideHLC that its reading methods show.
type wideStatus struct {
	last WideTimestamp
	err  error
}

// NewWideHLC starts a clock; see NewHLC.
func NewWideHLC(cfg HLCConfig) (*WideHLC, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if cfg.Floor.Time == MaxTime {
		return nil, fmt.Errorf("clock: HLCConfig: field Floor: %d: %w", cfg.Floor.Time, ErrOverflow)
	}
	h := &WideHLC{cfg: cfg, renew: math.MaxInt64, upper: math.MaxInt64}
	wall := h.wall()
	start := max(int64(cfg.Floor.Time)+1, wall)
	h.last = WideTimestamp{Wall: start - 1, Logical: math.MaxUint32}
	if cfg.Persist != nil {
		h.bounds = newBounds(cfg, uint64(wall))
		if err := h.persist(start, wall); err != nil {
			return nil, fmt.Errorf("clock: NewWideHLC: %w: %w", ErrNotPersisted, err)
		}
	}
	return h, nil
}

// Now returns the timestamp of a local event or a send; see HLC.Now.
func (h *WideHLC) Now() WideTimestamp {
	wall := h.wall()
	h.mu.Lock()
	defer h.mu.Unlock()
	if behind := h.last.Wall - wall; behind > 0 {
		h.skew.behind(uint64(h.last.Wall), uint64(wall))
	}
	return h.issue(h.last.next(), wall)
}

// Update merges a received timestamp; see HLC.Update.
func (h *WideHLC) Update(remote WideTimestamp) (WideTimestamp, error) {
	wall := h.wall()
	if err := h.skew.check(uint64(max(remote.Wall, 0)), uint64(wall), h.cfg.MaxOffset); err != nil {
		return WideTimestamp{}, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	least := h.last
	if seen := (WideTimestamp{Wall: remote.Wall, Logical: remote.Logical}); least.Before(seen) {
		least = seen
	}
	ts := h.issue(least.next(), wall)
	if ts.IsZero() {
		return ts, fmt.Errorf("clock: update to %v: %w: %w", remote, ErrNotPersisted, h.err)
	}
	return ts, nil
}

// String returns the text of the newest issued timestamp, and does not create one.
func (h *WideHLC) String() string {
	last := h.status().last
	last.Node = h.cfg.Node
	return last.String()
}

// Err returns the error of the latest Persist call, nil if it succeeded.
func (h *WideHLC) Err() error { return h.status().err }

func (h *WideHLC) status() wideStatus {
	if s := h.frozen.Load(); s != nil {
		return *s
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return wideStatus{h.last, h.err}
}

// Metrics returns a snapshot of the clock's counters.
func (h *WideHLC) Metrics() HLCMetrics { return h.skew.metrics() }

// issue makes the greater of least and the wall time the newest timestamp, if the bound allows it. Otherwise it issues
// least, or nothing if the bound forbids that too.
func (h *WideHLC) issue(least WideTimestamp, wall int64) WideTimestamp {
	want := least
	if wall > least.Wall {
		want = WideTimestamp{Wall: wall}
	}
	if want.Wall >= h.renew {
		_ = h.persist(want.Wall, wall) // kept in err; without it, the old bound holds
	}
	if want.Wall >= h.upper {
		want = least
	}
	if want.Wall >= h.upper {
		return WideTimestamp{}
	}
	h.last = want
	want.Node = h.cfg.Node
	return want
}

// persist moves the upper bound ahead of the time now.
func (h *WideHLC) persist(now, wall int64) error {
	upper := h.bounds.next(uint64(now), uint64(wall))
	if upper > math.MaxInt64 {
		h.err = errors.New("clock: upper bound overflows int64")
		return h.err
	}
	h.frozen.Store(&wideStatus{h.last, h.err})
	defer h.frozen.Store(nil)
	h.err = h.cfg.Persist(Timestamp{upper, h.cfg.Node})
	if h.err != nil {
		h.skew.persistErrors.Add(1)
		return h.err
	}
	h.bounds.persisted(upper)
	h.upper = int64(upper)
	h.renew = h.upper - (h.upper-now)/2
	return nil
}

func (h *WideHLC) wall() int64 { return max(h.cfg.Now().UnixNano(), 0) }
