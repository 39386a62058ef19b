package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/perf/benchmath"
)

// A summary is the median and the range of n values. The zero value stands for no values.
type summary struct {
	median, low, high float64
	n                 int
}

func summarize(values []float64) summary {
	if len(values) == 0 {
		return summary{}
	}
	sorted := benchmath.NewSample(slices.Clone(values), &benchmath.DefaultThresholds)
	// Five samples are too few for a confidence interval of 95%, so the documents show the whole range.
	median := benchmath.AssumeNothing.Summary(sorted, 0.95).Center
	return summary{median, sorted.Values[0], sorted.Values[len(values)-1], len(values)}
}

func isRate(unit string) bool { return strings.HasSuffix(unit, "/s") }

func higherIsBetter(unit string) bool { return isRate(unit) || unit == "hit-%" }

// ratio compares two columns of a row. A ratio over 1 means that own is better. The samples of one round form a pair.
// If the columns differ in their number of samples, their medians form the only pair.
// A pair that would divide by 0 is left out.
func (f *family) ratio(work, own, peer, unit string) summary {
	over, under := f.values(work, own, unit), f.values(work, peer, unit)
	if len(over) == 0 || len(under) == 0 {
		return summary{}
	}
	if !higherIsBetter(unit) {
		over, under = under, over
	}
	if len(over) != len(under) {
		over, under = []float64{summarize(over).median}, []float64{summarize(under).median}
	}
	var ratios []float64
	for i := range over {
		if r := over[i] / under[i]; isFinite(r) {
			ratios = append(ratios, r)
		}
	}
	return summarize(ratios)
}

// mainUnits decide a row that has no rate. The first unit that begins with one of these names applies.
var mainUnits = []string{"hit-%", "all-ms", "rest-rss-MiB", "ns/edit", "ns/update", "cpu-ns/", "p50-us", "heap-B", "ns/"}

// mainUnit returns the unit that decides between two columns of a row, or "" if they have no such unit in common.
func (f *family) mainUnit(work, own, peer string) string {
	shared := slices.DeleteFunc(f.units(work), func(unit string) bool {
		return len(f.values(work, own, unit)) == 0 || len(f.values(work, peer, unit)) == 0
	})
	if slices.Contains(shared, "offered/s") { // Both sides have the same rate, unless one is overloaded.
		if f.overloaded(work, own) || f.overloaded(work, peer) {
			return "commits/s"
		}
		return "p99-us"
	}
	if i := slices.IndexFunc(shared, isRate); i >= 0 {
		return shared[i]
	}
	for _, prefix := range mainUnits {
		if i := slices.IndexFunc(shared, func(unit string) bool { return strings.HasPrefix(unit, prefix) }); i >= 0 {
			return shared[i]
		}
	}
	return ""
}

// overloaded reports whether the median of the achieved rate is under 95% of the offered rate.
func (f *family) overloaded(work, impl string) bool {
	return summarize(f.values(work, impl, "commits/s")).median < 0.95*summarize(f.values(work, impl, "offered/s")).median
}

// A win is a row in which a peer is better than this library.
type win struct {
	work, peer, unit string
	ratio            summary
}

// wins compares each peer with the column coterie. In a row without that column, it takes the first column of this library.
func (f *family) wins() (wins []win) {
	for _, work := range f.works() {
		impls := slices.DeleteFunc(f.impls(), func(impl string) bool {
			return !slices.ContainsFunc(f.samples, func(s sample) bool { return s.work == work && s.impl == impl })
		})
		own := slices.IndexFunc(impls, isOwn)
		for _, peer := range impls {
			if own < 0 || !isPeer(peer) {
				continue
			}
			unit := f.mainUnit(work, impls[own], peer)
			if r := f.ratio(work, impls[own], peer, unit); r.n > 0 && r.median < 1 {
				wins = append(wins, win{work, peer, unit, r})
			}
		}
	}
	return wins
}

// A gap is the reason why a comparison has no ratio. The tables print it after the peer's name.
type gap string

const (
	gapSkipped gap = "skipped"
	gapMissing gap = "not measured"
	gapZero    gap = "has no ratio, because a figure is 0"
)

// A comparison is one peer of a headline. It has either a ratio or a gap.
type comparison struct {
	peer  string
	ratio summary
	gap   gap
}

func (c comparison) missing() bool { return c.gap == gapMissing }

func (h headline) compare(f *family) (all []comparison) {
	for _, peer := range h.peers {
		all = append(all, h.compareWith(f, peer))
	}
	// The sustained family repeats only its best peer.
	if h.family == sustained && slices.ContainsFunc(all, func(c comparison) bool { return c.ratio.n > 0 }) {
		return slices.DeleteFunc(all, comparison.missing)
	}
	return all
}

func (h headline) compareWith(f *family, peer string) comparison {
	if r := f.ratio(h.work, h.own(), peer, h.unit); r.n >= rounds {
		return comparison{peer: peer, ratio: r}
	}
	_, ownSkipped := f.skipped(f.row(h.work, h.own()))
	_, peerSkipped := f.skipped(f.row(h.work, peer))
	switch {
	case ownSkipped || peerSkipped:
		return comparison{peer: peer, gap: gapSkipped}
	case slices.Contains(f.values(h.work, h.own(), h.unit), 0) || slices.Contains(f.values(h.work, peer, h.unit), 0):
		return comparison{peer: peer, gap: gapZero}
	}
	return comparison{peer: peer, gap: gapMissing}
}

// bestPeer returns the peer with the best median, among the peers with a ratio. It ignores baselines and the columns of this library.
func (h headline) bestPeer(f *family) (best comparison, ok bool) {
	peers := slices.DeleteFunc(h.compare(f), func(c comparison) bool { return !isPeer(c.peer) || c.gap != "" })
	if len(peers) == 0 {
		return comparison{}, false
	}
	median := func(c comparison) float64 { return summarize(f.values(h.work, c.peer, h.unit)).median }
	byMedian := func(a, b comparison) int { return cmp.Compare(median(a), median(b)) }
	if higherIsBetter(h.unit) {
		return slices.MaxFunc(peers, byMedian), true
	}
	return slices.MinFunc(peers, byMedian), true
}

// checkHeadlines names the headlines that have neither their ratios nor a skip.
func checkHeadlines(headlines []headline, data *store) error {
	var errs []error
	for _, h := range headlines {
		f := data.family(h.family)
		name := f.row(h.work, h.own())
		for _, c := range h.compare(f) {
			switch c.gap {
			case gapMissing:
				errs = append(errs, fmt.Errorf("the headline %s has neither %d pairs in %s nor a skip for %s", name, rounds, h.unit, c.peer))
			case gapZero:
				errs = append(errs, fmt.Errorf("the headline %s has no ratio to %s, because a sample is 0 %s", name, c.peer, h.unit))
			}
		}
	}
	return errors.Join(errs...)
}
