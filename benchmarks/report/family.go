package main

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/perf/benchfmt"
)

// A family has the results of one Benchmark function. All of them come from one run.
type family struct {
	name    string
	setup   map[string]string // by the names in setupKeys
	samples []sample          // in the order of measurement
	skips   []skip
}

// A sample is one line of results.
type sample struct {
	work, impl string
	result     *benchfmt.Result
}

// A skip names a benchmark that did not run. It also covers the benchmarks below that name.
type skip struct{ name, reason string }

var (
	repetition = regexp.MustCompile(`#\d+`) // package testing appends it to a repeated name
	logLine    = regexp.MustCompile(`^    (?:\S+\.go:\d+: )?(.*)`)
)

// parse adds the samples and skips in the output of a test binary with -test.v. It removes suffix from the name of each sample.
func (f *family) parse(output, suffix string) error {
	for reader := benchfmt.NewReader(strings.NewReader(output), f.name); reader.Scan(); {
		switch record := reader.Result().(type) {
		case *benchfmt.SyntaxError:
			return record
		case *benchfmt.Result:
			name := repetition.ReplaceAllString(strings.TrimSuffix(record.Name.String(), suffix), "")
			path, impl, _ := strings.Cut(name, "/impl=")
			_, work, _ := strings.Cut(path, "/")
			result := &benchfmt.Result{Name: benchfmt.Name(name), Iters: record.Iters, Values: slices.Clone(record.Values)}
			s := sample{work, cmp.Or(impl, ours), result}
			if err := s.checkFigures(); err != nil {
				_, line := record.Pos()
				return &benchfmt.SyntaxError{FileName: f.name, Line: line, Msg: err.Error()}
			}
			f.samples = append(f.samples, s)
		}
	}
	var logged []string // since the benchmark began
	for line := range strings.Lines(output) {
		line = strings.TrimRight(line, "\r\n")
		if m := logLine.FindStringSubmatch(line); m != nil {
			logged = append(logged, strings.TrimSpace(m[1]))
		} else if name, ok := strings.CutPrefix(line, "--- SKIP: "); ok {
			s := skip{repetition.ReplaceAllString(name, ""), cmp.Or(strings.Join(logged, " "), "no reason given")}
			if _, known := f.skipped(s.name); !known {
				f.skips = append(f.skips, s)
			}
			logged = nil
		} else if strings.HasPrefix(line, "Benchmark") {
			logged = nil
		}
	}
	return nil
}

// row returns the full name of a benchmark.
func (f *family) row(work, impl string) string {
	if work == "" {
		return f.name + "/impl=" + impl
	}
	return f.name + "/" + work + "/impl=" + impl
}

func (f *family) skipped(name string) (reason string, ok bool) {
	for _, s := range f.skips {
		if strings.HasPrefix(name+"/", s.name+"/") {
			return s.reason, true
		}
	}
	return "", false
}

// measures returns the values in the units that the benchmark printed. Package benchfmt converts ns/op to sec/op.
func (s sample) measures() []benchfmt.Value {
	values := slices.Clone(s.result.Values)
	for i, v := range values {
		if v.OrigUnit != "" {
			values[i] = benchfmt.Value{Value: v.OrigValue, Unit: v.OrigUnit}
		}
	}
	return values
}

// checkFigures rejects NaN, the infinities and negative figures. Package testing prints them, and package benchfmt accepts them.
func (s sample) checkFigures() error {
	for _, v := range s.measures() {
		if !isFinite(v.Value) {
			return fmt.Errorf("Benchmark%s has %v %s, which is not a finite number", s.result.Name, v.Value, v.Unit)
		}
		if v.Value < 0 {
			return fmt.Errorf("Benchmark%s has %v %s, which is negative", s.result.Name, v.Value, v.Unit)
		}
	}
	return nil
}

func isFinite(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }

// values returns one cell of a table, in the order of measurement.
func (f *family) values(work, impl, unit string) (values []float64) {
	for _, s := range f.samples {
		if s.work != work || s.impl != impl {
			continue
		}
		for _, v := range s.measures() {
			if v.Unit == unit {
				values = append(values, v.Value)
			}
		}
	}
	return values
}

var digits = regexp.MustCompile(`\d+`)

// works returns the names of the rows, sorted so that n=9 comes before n=10.
func (f *family) works() (works []string) {
	for _, s := range f.samples {
		works = appendNew(works, s.work)
	}
	padded := func(work string) string {
		return digits.ReplaceAllStringFunc(work, func(number string) string { return fmt.Sprintf("%020s", number) })
	}
	slices.SortStableFunc(works, func(a, b string) int { return strings.Compare(padded(a), padded(b)) })
	return works
}

// impls returns the names of the columns, with coterie first.
func (f *family) impls() (impls []string) {
	for _, s := range f.samples {
		impls = appendNew(impls, s.impl)
	}
	if i := slices.Index(impls, ours); i > 0 {
		impls = slices.Insert(slices.Delete(impls, i, i+1), 0, ours)
	}
	return impls
}

// units returns the units of a row. It leaves out B/op, and ns/op if the row has a rate or a time of its own.
func (f *family) units(work string) (units []string) {
	for _, s := range f.samples {
		if s.work == work {
			for _, v := range s.measures() {
				units = appendNew(units, v.Unit)
			}
		}
	}
	timed := slices.ContainsFunc(units, func(unit string) bool {
		return strings.HasSuffix(unit, "s/s") || unit == "p50-us" || unit != "ns/op" && strings.Contains(unit, "ns/")
	})
	return slices.DeleteFunc(units, func(unit string) bool { return unit == "B/op" || unit == "ns/op" && timed })
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}
