package metrics

import (
	"context"
	"time"
)

// ScrapeTimeout is the longest time that a scrape waits for its sources. It reads all sources at once.
const ScrapeTimeout = time.Second

// Kind is the type of a metric, by its name in Prometheus.
type Kind string

// The kinds of metrics.
const (
	KindCounter   Kind = "counter"
	KindGauge     Kind = "gauge"
	KindHistogram Kind = "histogram"
)

// Family holds the series of one metric in one scrape.
type Family struct {
	Name   string
	Help   string // one or more sentences
	Kind   Kind
	Series []Series // empty if the metric is in an empty map or slice
}

// Series is one value of a Family. Scrapes share Labels and Histogram, so nobody may change them.
type Series struct {
	Labels    Labels
	Value     float64    // set for a counter or gauge
	Histogram *Histogram // set for a histogram

	text string // Labels as text
}

// Gather scrapes the Set and returns its metrics, sorted by name. Use it to export them in another format.
// It returns after [ScrapeTimeout] at the latest, or when the context is done.
func (s *Set) Gather(ctx context.Context) []Family {
	up := s.refresh(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.emptyFamilies()
	add := func(src *source, v sample) {
		f := src.families[v.metric]
		if src.summed || v.hidden != "" {
			f.addPart(src, v)
			return
		}
		series := Series{Labels: v.labels.labels, Value: v.value, Histogram: v.histogram, text: v.labels.text}
		out[f.index].Series = append(out[f.index].Series, series)
	}
	for _, src := range s.sources {
		add(src, sample{metric: upMetric, place: place{labels: src.labels}, value: up[src]})
		for _, v := range src.samples() {
			add(src, v)
		}
	}
	now := time.Now()
	for i, f := range s.families {
		out[i].Series = f.appendSums(out[i].Series, now)
	}
	return out
}

// refresh reads all sources, and returns their values of NAME_up.
func (s *Set) refresh(ctx context.Context) map[*source]float64 {
	ctx, cancel := context.WithTimeout(ctx, ScrapeTimeout)
	defer cancel()
	s.mu.Lock()
	attempts := make(map[*source]*attempt, len(s.sources))
	for _, src := range s.sources {
		attempts[src] = src.refresh(s.Log)
	}
	s.mu.Unlock()
	up := make(map[*source]float64, len(attempts))
	for src, a := range attempts {
		if a.wait(ctx) {
			up[src] = 1
		}
	}
	return up
}

// emptyFamilies returns the families with room for one series of each source, cut from one allocation.
func (s *Set) emptyFamilies() []Family {
	total := 0
	for _, f := range s.families {
		total += f.sources
	}
	free := make([]Series, total)
	out := make([]Family, len(s.families))
	for i, f := range s.families {
		f.index = i
		out[i] = Family{Name: f.name, Help: f.help, Kind: f.kind, Series: free[:0:f.sources]}
		free = free[f.sources:]
	}
	return out
}
