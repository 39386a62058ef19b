package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A measurement fills one family.
type measurement struct {
	plan     plan
	binary   *binary
	family   *family
	progress io.Writer
}

// take measures the ordinary rows in one process, and then each sample of the headlines in a process of its own.
func (m measurement) take(ctx context.Context) error {
	var works, reserved []string
	impls := map[string][]string{} // by work: the union of the columns of its headlines
	for _, h := range m.plan.headlines {
		if h.family != m.family.name || h.family == sustained {
			continue
		}
		works = appendNew(works, h.work)
		for _, impl := range h.impls() {
			impls[h.work] = appendNew(impls[h.work], impl)
			reserved = append(reserved, exactly(m.family.row(h.work, impl)))
		}
	}
	length := cmp.Or(m.plan.plainTimes[m.family.name], m.plan.plainTime)
	benchtime := cmp.Or(m.plan.counts[m.family.name], length.String())
	if err := m.collect(ctx, exactly(m.family.name), strings.Join(reserved, "|"), benchtime, length); err != nil {
		return err
	}
	for _, work := range works {
		if err := m.alternate(ctx, work, impls[work]); err != nil {
			return err
		}
	}
	if len(m.family.samples)+len(m.family.skips) == 0 {
		return errors.New("it printed no result")
	}
	return nil
}

// alternate runs the rounds of one row. The order reverses after each round, so that a drift of the machine favours no side.
func (m measurement) alternate(ctx context.Context, work string, impls []string) error {
	length := cmp.Or(m.plan.roundTimes[m.family.name], m.plan.roundTime)
	for round := range rounds {
		for _, impl := range impls {
			before := len(m.samples(work, impl))
			if before < round { // The row was skipped, or does not exist. checkHeadlines reports the second case.
				continue
			}
			if err := m.collect(ctx, exactly(m.family.row(work, impl)), "", m.roundBenchtime(work, impl, length), length); err != nil {
				return err
			}
			if got := len(m.samples(work, impl)) - before; got > 1 || got == 0 && round > 0 {
				return fmt.Errorf("%s gave %d samples in round %d, and a pair needs one", m.family.row(work, impl), got, round+1)
			}
		}
		slices.Reverse(impls)
	}
	return nil
}

func (m measurement) samples(work, impl string) []sample {
	return slices.DeleteFunc(slices.Clone(m.family.samples), func(s sample) bool { return s.work != work || s.impl != impl })
}

// roundBenchtime turns the time of a round into a count, once an earlier round has shown the speed. With a time, package testing
// would search for b.N again, and start a new cluster for each attempt.
func (m measurement) roundBenchtime(work, impl string, length time.Duration) string {
	nanoseconds := summarize(m.family.values(work, impl, "ns/op")).median
	// A row that ended after one iteration had no search. Its ns/op may also be the figure of a script, and not its duration.
	if nanoseconds <= 0 || m.samples(work, impl)[0].result.Iters == 1 {
		return length.String()
	}
	return fmt.Sprintf("%.0fx", math.Ceil(float64(length)/nanoseconds))
}

// collect runs the binary, and replaces each broken sample in its place, so that the pairs of a headline stay together.
func (m measurement) collect(ctx context.Context, bench, leaveOut, benchtime string, length time.Duration) error {
	first := len(m.family.samples)
	if err := m.process(ctx, bench, leaveOut, benchtime); err != nil {
		return err
	}
	for i := first; i < len(m.family.samples); i++ {
		s, err := m.repeatIfBroken(ctx, m.family.samples[i], length)
		if err != nil {
			return err
		}
		m.family.samples[i] = s
	}
	return nil
}

// repeatIfBroken returns s, or a longer sample of the same row if s is too short or stalled.
func (m measurement) repeatIfBroken(ctx context.Context, s sample, length time.Duration) (sample, error) {
	for range maxRepeats {
		defect := s.judge(length)
		if defect == nil {
			return s, nil
		}
		length *= repeatGrowth
		fmt.Fprintf(m.progress, "\n  %v; measuring it again for %v\n", defect, length)
		again := m
		again.family = &family{name: m.family.name, setup: m.family.setup}
		if err := again.process(ctx, exactly("Benchmark"+s.result.Name.String()), "", length.String()); err != nil {
			return sample{}, err
		}
		if len(again.family.samples) == 0 {
			return sample{}, fmt.Errorf("%w; its repeat gave no sample", defect)
		}
		s = again.family.samples[0]
	}
	return s, s.judge(length)
}

// process runs the binary once, and adds its results to the family.
func (m measurement) process(ctx context.Context, bench, leaveOut, benchtime string) error {
	if m.family.name != sustained {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, m.plan.limit, fmt.Errorf("a process did not end within %v", m.plan.limit))
		defer cancel()
	}
	cores := m.family.setup["cores"]
	text, err := m.binary.output(ctx,
		"-test.v", "-test.run=^$", "-test.bench="+bench, "-test.skip="+leaveOut, "-test.benchtime="+benchtime, "-test.cpu="+cores)
	if err != nil {
		return errors.Join(failures(text), context.Cause(ctx), err)
	}
	if cpu, ok := setting(text, "cpu"); ok {
		m.family.setup["cpu"] = cpu
	}
	if cores == "1" { // Package testing then appends no number to the names.
		return m.family.parse(text, "")
	}
	return m.family.parse(text, "-"+cores)
}

var failureLines = regexp.MustCompile(`(?m)(^    .*\n)*^--- FAIL: .*`)

// failures returns the failed benchmarks in an output with their messages, or nil.
func failures(text string) error {
	var all []error
	for _, lines := range failureLines.FindAllString(text, -1) {
		all = append(all, errors.New(strings.TrimSpace(lines)))
	}
	return errors.Join(all...)
}

// exactly returns the pattern for -test.bench that matches one name.
func exactly(name string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
}
