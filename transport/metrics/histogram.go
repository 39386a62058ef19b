package metrics

import "github.com/coterie-go/coterie/internal/histogram"

// Histogram counts durations in 16 steps an octave, from 1 ns to 18 minutes. It counts every value: a negative value
// counts as 0, and the last step takes all longer values. A Histogram takes 5.4 KB.
//
// The zero value is empty and ready for use. A nil *Histogram reads as empty. Every method is safe for concurrent use.
// Copy a Histogram by Clone only. A *Histogram has these methods:
//   - Record(d time.Duration) counts one value. It takes no lock and allocates nothing.
//   - Count() uint64 returns the number of values.
//   - SumSeconds() float64 returns the sum of all values. The width of the steps does not affect its precision.
//   - Quantile(q float64) time.Duration returns the least value that the share q of all values does not exceed, within 3.2%.
//     A q outside 0 to 1 counts as the nearer end. The result is 0 for an empty Histogram, and at most 18 minutes.
//   - Merge(other *Histogram) adds the values of other. The order of merges does not matter.
//   - Clone() *Histogram returns an independent copy. It never returns nil.
//   - Snapshot() *Histogram returns a copy that nobody may change, or nil for an empty Histogram.
//     It returns the same copy until a value is added, so structs with snapshots can be compared by ==.
//   - Buckets() iter.Seq2[time.Duration, uint64] yields each upper bound of a scrape, with the exact number of values up to it.
//     The 30 bounds double from 1,024 ns to 9 minutes.
//   - MarshalJSON and GobEncode encode the Histogram, so that another node can merge it. The member "counts" maps the least
//     value of each step, in nanoseconds, to its count. The member "excess_ns" is the rest of the sum.
//   - UnmarshalJSON and GobDecode replace the values. After an error the Histogram is unchanged.
type Histogram = histogram.Histogram
