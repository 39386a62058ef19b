package metrics

import (
	"maps"
	"slices"
	"time"
)

// keepOther is how long a counter or histogram "other" stays after its last part has left.
const keepOther = time.Hour

// sum is a series with the value "other" in a label. A counter or histogram keeps the counts of the parts that have left or
// restarted, because Prometheus would take a fall for a restart of the whole sum.
type sum struct {
	labels      *labelSet
	gone        sample
	parts, last map[part]sample // the parts in this scrape and in the previous scrape
	shown       float64         // the value that the previous scrape has shown
	used        time.Time       // the last scrape with a part
}

// part names one value in a sum.
type part struct {
	source *source
	hidden string
}

// addPart notes a sample for the next call of appendSums.
func (f *family) addPart(src *source, v sample) {
	s := f.other[v.labels.text]
	if s == nil {
		s = &sum{labels: v.labels, parts: map[part]sample{}}
		if f.kind == KindHistogram {
			s.gone.histogram = new(Histogram)
		}
		f.other[v.labels.text] = s
	}
	s.parts[part{src, v.hidden}] = v
}

// appendSums ends a scrape of the family, and appends its series "other".
func (f *family) appendSums(series []Series, now time.Time) []Series {
	if len(f.other) == 0 {
		return series
	}
	for _, text := range slices.Sorted(maps.Keys(f.other)) {
		s := f.other[text]
		if len(s.parts) > 0 {
			s.used = now
		} else if f.kind == KindGauge || now.Sub(s.used) > keepOther {
			delete(f.other, text)
			continue
		}
		series = append(series, s.total(f))
		s.last, s.parts = s.parts, map[part]sample{}
	}
	return series
}

func (s *sum) total(f *family) Series {
	for p, old := range s.last {
		v, stays := s.parts[p]
		if f.kind != KindGauge && (!stays || v.value < old.value || v.histogram.Count() < old.histogram.Count()) {
			s.gone.value += old.value
			s.gone.histogram.Merge(old.histogram)
		}
	}
	total := Series{Labels: s.labels.labels, Value: s.gone.value, text: s.labels.text}
	if f.kind == KindHistogram {
		total.Histogram = s.gone.histogram.Clone()
	}
	for _, v := range s.parts {
		total.Value += v.value
		total.Histogram.Merge(v.histogram)
	}
	switch {
	case f.up && total.Value < float64(len(s.parts)):
		total.Value = 0
	case f.up:
		total.Value = 1
	case f.kind == KindCounter: // the order of a sum of fractions changes its last digit
		total.Value = max(total.Value, s.shown)
		s.shown = total.Value
	}
	return total
}
