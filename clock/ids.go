package clock

import (
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/internal/valid"
)

// The layout of an ID.
const (
	idCounterBits = 12
	idWorkerBits  = 10
	idTimeShift   = idWorkerBits + idCounterBits
	idMaxCounter  = 1<<idCounterBits - 1
	idMaxMillis   = 1<<41 - 1
	idEpochMillis = 1_735_689_600_000 // 2025-01-01 UTC
)

// MaxWorker is the largest worker number of an [ID].
const MaxWorker = 1<<idWorkerBits - 1

// ErrIDRange is returned by [IDs.Next] when the clock is before 2025 or after September 2094. Correct the clock.
var ErrIDRange = errors.New("clock: time is outside the range of ids, 2025 to 2094")

// ID is a positive number that sorts by the time of its creation. It has 41 bits of milliseconds since 2025-01-01 UTC,
// 10 bits of worker and 12 bits of counter. In JSON it is a string, because JavaScript numbers lose precision above
// 2^53. Ids are easy to guess: do not use them as secrets.
type ID int64

// Time returns the millisecond of the id's creation.
func (id ID) Time() time.Time { return time.UnixMilli(int64(id>>idTimeShift) + idEpochMillis).UTC() }

// Worker returns the number of the worker that made the id.
func (id ID) Worker() int { return int(id >> idCounterBits & MaxWorker) }

// String returns the id in decimal.
func (id ID) String() string { return strconv.FormatInt(int64(id), 10) }

// MarshalText returns the id in decimal. It never fails.
func (id ID) MarshalText() ([]byte, error) { return strconv.AppendInt(nil, int64(id), 10), nil }

// UnmarshalText reads a decimal number from 0 to 2^63-1. After an error the id is unchanged.
func (id *ID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 10, 63)
	if err != nil {
		return fmt.Errorf("clock: id %.40q is not a decimal number from 0 to 2^63-1", text)
	}
	*id = ID(n)
	return nil
}

// IDsConfig configures [IDs].
type IDsConfig struct {
	// Clock is required. Give it HLCConfig.Persist and Floor. Without them, ids may repeat if the wall clock
	// goes back across a restart. The persisted bound belongs to the worker number and must move with it.
	Clock *HLC
	// Worker is a number from 0 to MaxWorker that no other IDs uses at the same time.
	Worker int
	// Lease returns an error when the worker number may belong to another process. Default nil: this process
	// owns the number permanently.
	Lease func() error
}

// IDs generates unique ids that strictly increase, even if the wall clock goes back. It generates at most 4096 ids in a
// millisecond. Package consensus/kv/catalog provides IDs with a leased worker number and a persisted clock. An IDs is
// safe for concurrent use.
type IDs struct {
	cfg IDsConfig
	// last is the newest id without its worker bits. Its millisecond never exceeds the clock, so the clock's persisted
	// bound covers all ids.
	last atomic.Int64
}

// NewIDs returns an id generator. The error names the invalid field.
func NewIDs(cfg IDsConfig) (*IDs, error) {
	v := valid.New("clock: IDsConfig.")
	v.Refuse(cfg.Clock == nil, "Clock is required")
	v.Refuse(cfg.Worker < 0 || cfg.Worker > MaxWorker, "Worker is %d, not 0 to %d", cfg.Worker, MaxWorker)
	if err := v.Err(); err != nil {
		return nil, err
	}
	g := &IDs{cfg: cfg}
	// The previous incarnation may have used the millisecond in which the clock starts.
	g.last.Store(max(idMillis(cfg.Clock.Last()), 0)<<idCounterBits | idMaxCounter)
	return g, nil
}

func idMillis(t Timestamp) int64 { return int64(t.Time/uint64(time.Millisecond)) - idEpochMillis }

// Next returns a new id. It sleeps for a millisecond when the counter is used up. The errors are ErrIDRange,
// ErrNotPersisted, and the error of IDsConfig.Lease.
func (g *IDs) Next() (ID, error) {
	for {
		now := g.cfg.Clock.Now()
		if g.cfg.Lease != nil { // after Now, which may wait for Persist
			if err := g.cfg.Lease(); err != nil {
				return 0, fmt.Errorf("clock: worker %d: %w", g.cfg.Worker, err)
			}
		}
		if now.IsZero() {
			return 0, errors.Join(ErrNotPersisted, g.cfg.Clock.Err())
		}
		millis, last := idMillis(now), g.last.Load()
		next := max(last+1, millis<<idCounterBits)
		nextMillis, counter := next>>idCounterBits, next&idMaxCounter
		switch {
		case millis < 0 || nextMillis > idMaxMillis:
			return 0, fmt.Errorf("%w: %v", ErrIDRange, now.Wall().UTC())
		case counter == 0 && nextMillis > millis:
			// A clock that is ahead of the wall clock stands still, so it needs a push. The sleep keeps its lead from growing.
			time.Sleep(time.Millisecond)
			if !g.cfg.Clock.advance(uint64(nextMillis+idEpochMillis) * uint64(time.Millisecond)) {
				return 0, errors.Join(ErrNotPersisted, g.cfg.Clock.Err())
			}
		case g.last.CompareAndSwap(last, next):
			return ID(nextMillis<<idTimeShift | int64(g.cfg.Worker)<<idCounterBits | counter), nil
		}
	}
}

// advance moves the clock to at least the given time. It returns false if Persist cannot move the bound so far.
func (h *HLC) advance(to uint64) bool {
	const noWall = 0 // the caller has pushed the clock beyond the wall clock
	if to >= h.renew.Load() && h.extend(to, noWall, false) == 0 {
		return false
	}
	for {
		if last := h.last.Load(); last >= to || h.last.CompareAndSwap(last, to) {
			return true
		}
	}
}
