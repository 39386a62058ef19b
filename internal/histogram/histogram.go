// Package histogram implements metrics.Histogram. It is apart from package metrics, because that package links net/http.
//
// Users see only the comment of metrics.Histogram, so that comment must list each exported method.
package histogram

import (
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	stepBits     = 4  // 16 steps an octave
	rangeBits    = 40 // 2^40 ns is 18 minutes
	steps        = 1 + (rangeBits-stepBits+1)<<stepBits
	stepsPerLine = 7
)

// Histogram counts durations in 16 steps an octave, from 1 ns to 18 minutes. It counts every value: a negative value
// counts as 0, and the last step takes all longer values. A Histogram takes 5.4 KB.
//
// The zero value is empty and ready for use. A nil *Histogram reads as empty. Every method is safe for concurrent use.
// Copy a Histogram by [Histogram.Clone] only.
type Histogram struct {
	lines [(steps + stepsPerLine - 1) / stepsPerLine]cacheLine

	snapshot atomic.Pointer[Histogram]
}

// cacheLine keeps a part of the sum beside its counts. With one sum for all steps, all processors would write one word.
type cacheLine struct {
	counts [stepsPerLine]atomic.Uint64
	excess atomic.Uint64 // nanoseconds by which the values exceed the least values of their steps
}

// stepOf returns the step of d, and the distance of d from the least value of the step.
// Powers of two end a step, because the buckets of Prometheus include their upper bounds.
func stepOf(d time.Duration) (step uint, excess uint64) {
	if d <= 0 {
		return 0, 0
	}
	below := min(uint64(d-1), 1<<rangeBits-1)
	shift := uint(bits.Len64(below>>stepBits|1)-1) & 63
	top := below >> shift
	return 1 + shift<<stepBits + uint(top), uint64(d-1) - top<<shift
}

// upperBound returns the greatest value of a step. Step -1 gives -1.
func upperBound(step int) time.Duration {
	shift := max(step>>stepBits-1, 0)
	return time.Duration(step-shift<<stepBits) << shift
}

// Record counts one value. It takes no lock and allocates nothing.
func (h *Histogram) Record(d time.Duration) {
	step, excess := stepOf(d)
	line := &h.lines[step/stepsPerLine]
	line.counts[step%stepsPerLine].Add(1)
	line.excess.Add(excess)
}

// counts yields each step that holds values, with their number.
func (h *Histogram) counts(yield func(step int, count uint64) bool) {
	if h == nil {
		return
	}
	for i := range h.lines {
		for j := range stepsPerLine {
			if n := h.lines[i].counts[j].Load(); n > 0 && !yield(i*stepsPerLine+j, n) {
				return
			}
		}
	}
}

func (h *Histogram) add(step int, count uint64) {
	h.lines[step/stepsPerLine].counts[step%stepsPerLine].Add(count)
}

func (h *Histogram) excess() (nanos float64) {
	for i := 0; h != nil && i < len(h.lines); i++ {
		nanos += float64(h.lines[i].excess.Load())
	}
	return nanos
}

// Count returns the number of values.
func (h *Histogram) Count() (count uint64) {
	for _, n := range h.counts {
		count += n
	}
	return count
}

// SumSeconds returns the sum of all values. The width of the steps does not affect its precision.
func (h *Histogram) SumSeconds() float64 {
	nanos := h.excess()
	for step, n := range h.counts {
		nanos += float64(n) * float64(upperBound(step-1)+1)
	}
	return nanos / 1e9
}

// Quantile returns the least value that the share q of all values does not exceed, within 3.2%.
// A q outside 0 to 1 counts as the nearer end. The result is 0 for an empty Histogram, and at most 18 minutes.
func (h *Histogram) Quantile(q float64) time.Duration {
	// The factor undoes rounding: 0.07*100 is a little over 7.
	rank := q * float64(h.Count()) * (1 - 1e-15)
	var seen uint64
	found := 0
	for step, n := range h.counts {
		found, seen = step, seen+n
		if float64(seen) >= rank {
			break
		}
	}
	return (upperBound(found-1) + 1 + upperBound(found)) / 2
}

// Merge adds the values of other to h. The order of merges does not matter.
func (h *Histogram) Merge(other *Histogram) {
	if other == nil {
		return
	}
	for step, n := range other.counts {
		h.add(step, n)
	}
	for i := range other.lines {
		if excess := other.lines[i].excess.Load(); excess > 0 {
			h.lines[i].excess.Add(excess)
		}
	}
}

// Clone returns an independent copy. It never returns nil.
func (h *Histogram) Clone() *Histogram {
	clone := new(Histogram)
	clone.Merge(h)
	return clone
}

// Snapshot returns a copy that nobody may change, or nil for an empty Histogram. It returns the same copy until a value is added,
// so two structs with snapshots are equal by == if nothing has happened between them.
func (h *Histogram) Snapshot() *Histogram {
	if h == nil {
		return nil
	}
	snapshot := h.snapshot.Load()
	if snapshot.Count() != h.Count() {
		snapshot = h.Clone()
		h.snapshot.Store(snapshot)
	}
	return snapshot
}

// The buckets of a scrape end at 2^10 ns, 2^11 ns, and so on. The last octave is left to +Inf, because it has no upper bound.
const (
	firstBucketBits = 10
	buckets         = rangeBits - firstBucketBits
)

// Buckets yields the cumulative buckets of a scrape: an upper bound, and the exact number of values up to that bound.
// The 30 bounds double from 1,024 ns to 9 minutes.
func (h *Histogram) Buckets() iter.Seq2[time.Duration, uint64] {
	return func(yield func(time.Duration, uint64) bool) {
		var counts [buckets + 1]uint64
		for step, n := range h.counts {
			counts[bits.Len64(uint64(max(upperBound(step)-1, 0))>>firstBucketBits)] += n
		}
		var total uint64
		for i := range buckets {
			total += counts[i]
			if !yield(1<<(firstBucketBits+i), total) {
				return
			}
		}
	}
}

// histogramJSON names each step by its least value, so that the encoding does not depend on the numbering of steps.
type histogramJSON struct {
	Counts map[time.Duration]uint64 `json:"counts"`
	Excess float64                  `json:"excess_ns"`
}

// MarshalJSON encodes the Histogram, so that another node can merge it. The member "counts" maps the least value of each step,
// in nanoseconds, to its count. The member "excess_ns" is the rest of the sum.
func (h *Histogram) MarshalJSON() ([]byte, error) {
	out := histogramJSON{Counts: map[time.Duration]uint64{}, Excess: h.excess()}
	for step, n := range h.counts {
		out.Counts[upperBound(step-1)+1] = n
	}
	return json.Marshal(out)
}

// UnmarshalJSON replaces the values of h. After an error h is unchanged.
func (h *Histogram) UnmarshalJSON(data []byte) error {
	var in histogramJSON
	if err := json.Unmarshal(data, &in); err != nil {
		return fmt.Errorf("metrics: decode histogram: %w", err)
	}
	if in.Excess < 0 || in.Excess >= math.MaxUint64 {
		return fmt.Errorf("metrics: decode histogram: excess_ns is %g, outside 0 to 2^64", in.Excess)
	}
	for i := range h.lines {
		h.lines[i].excess.Store(0)
		for j := range stepsPerLine {
			h.lines[i].counts[j].Store(0)
		}
	}
	h.snapshot.Store(nil)
	for value, n := range in.Counts {
		step, _ := stepOf(value)
		h.add(int(step), n)
	}
	h.lines[0].excess.Add(uint64(in.Excess))
	return nil
}

// GobEncode is MarshalJSON. Without it, encoding/gob would reject every snapshot that holds a Histogram.
func (h *Histogram) GobEncode() ([]byte, error) { return h.MarshalJSON() }

// GobDecode is UnmarshalJSON.
func (h *Histogram) GobDecode(data []byte) error { return h.UnmarshalJSON(data) }
