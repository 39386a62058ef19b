package clock

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
)

// MaxTime is the greatest value that a clock accepts from other nodes. It limits a witnessed Lamport time, an entry
// of a decoded Vector, and a decoded Timestamp. It is half the range of 64 bits. So a malicious or broken peer cannot
// push a clock to a value where the next tick overflows. Ticks alone, at one per nanosecond, need 292 years to get
// there.
const MaxTime = math.MaxInt64

// ErrOverflow is returned for a received time above MaxTime. The clock is unchanged.
var ErrOverflow = errors.New("clock: time too close to the maximum")

// Lamport is a logical clock (Lamport, "Time, Clocks, and the Ordering of Events in a Distributed System", 1978). If
// event a happened before event b, the time of a is less than the time of b. The converse does not hold. So the clock
// orders events but cannot detect that two events are concurrent; use a Vector for that.
//
// The paper's two rules correspond to these calls:
//   - Before a local event or a send, call Tick (IR1).
//   - On receipt of a message that carries time t, call Witness(t) (IR2). Its result is the time of the receipt.
//
// The zero value is a clock at 0, ready to use. A Lamport is safe for concurrent use and must not be copied.
type Lamport struct {
	time atomic.Uint64
}

// Now returns the time of the newest event, or 0 if there was none.
func (l *Lamport) Now() uint64 { return l.time.Load() }

// String returns the number that Now returns.
func (l *Lamport) String() string { return strconv.FormatUint(l.Now(), 10) }

// Tick counts one event and returns its time.
func (l *Lamport) Tick() uint64 { return l.time.Add(1) }

// Witness counts the receipt of a message sent at time t and returns the time of the receipt. The result is greater
// than t and all earlier times of this clock. A t above MaxTime gives ErrOverflow and leaves the clock as it was.
func (l *Lamport) Witness(t uint64) (uint64, error) {
	if t > MaxTime {
		return 0, witnessError(t)
	}
	for {
		now := l.time.Load()
		if t <= now {
			// The receipt needs only its own tick. Add never has to retry, unlike the compare-and-swap below.
			return l.time.Add(1), nil
		}
		if l.time.CompareAndSwap(now, t+1) {
			return t + 1, nil
		}
	}
}

// witnessError is the ErrOverflow of a witnessed time. A call of fmt.Errorf would keep the compiler from inlining Witness.
type witnessError uint64

func (e witnessError) Error() string { return fmt.Sprintf("witness %d: %v", uint64(e), ErrOverflow) }

func (witnessError) Unwrap() error { return ErrOverflow }

// MarshalJSON returns the number that Now returns. Pass a pointer to json.Marshal, also for a struct that contains a Lamport.
func (l *Lamport) MarshalJSON() ([]byte, error) { return strconv.AppendUint(nil, l.Now(), 10), nil }

// UnmarshalJSON sets the clock to a number of at most MaxTime. After an error, and for null, the clock is unchanged.
func (l *Lamport) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil
	}
	t, err := strconv.ParseUint(string(text), 10, 64)
	switch {
	case err != nil: // encoding/json writes {} for a copy of a clock
		return fmt.Errorf("clock: %w: the JSON %.40q is not a Lamport time; pass a pointer to json.Marshal", errors.ErrUnsupported, text)
	case t > MaxTime:
		return fmt.Errorf("clock: Lamport time %d: %w", t, ErrOverflow)
	}
	l.time.Store(t)
	return nil
}
