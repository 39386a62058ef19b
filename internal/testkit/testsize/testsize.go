// Package testsize sets how much work a test does. The default is a little, the race detector reduces it to a
// tenth, and COTERIE_SOAK=1 selects much. Every test with a loop over seeds or with rapid uses it, so one place
// sets the size of the suite.
package testsize

import (
	"flag"
	"os"
	"runtime/debug"
	"strconv"
)

// Soak reports whether COTERIE_SOAK=1 is set, which selects the long form of tests.
func Soak() bool { return os.Getenv("COTERIE_SOAK") == "1" }

// Race reports whether the race detector is on.
func Race() bool { return race }

// N returns the number of seeds or rounds to run. That is soak in the long form, usual otherwise, and a tenth of
// usual (at least 1) under the race detector.
func N(usual, soak int) int {
	if Soak() {
		return soak
	}
	if race {
		return max(usual/10, 1)
	}
	return usual
}

// Stride returns the step of a loop over all cases. It is 1 in the long form, and usual otherwise. Under the race detector
// it is seven times usual. A prime is best, because the cases often have a period.
func Stride(usual int) int {
	if Soak() {
		return 1
	}
	if race {
		return 7 * usual
	}
	return usual
}

// Long skips a slow test of a fixed size, except in the long form. Call it in the first line of the test: the step "long"
// of .ci/run finds it there, and runs the test.
func Long(t interface{ Skip(args ...any) }) {
	if !Soak() {
		t.Skip("runs with COTERIE_SOAK=1")
	}
}

// OneGoroutine skips a slow test under the race detector. It is only for tests without concurrency, such as simulations, in
// which the detector can find nothing. The plain run has all their seeds and assertions.
func OneGoroutine(t interface{ Skip(args ...any) }) {
	if race {
		t.Skip("runs on one goroutine, so it cannot have a data race")
	}
}

// TB is the part of testing.TB that Checks needs.
type TB interface {
	Helper()
	Cleanup(func())
}

// Checks sets the number of rapid checks for the rest of this test, scaled like N. A -rapid.checks on the command
// line or in RAPID_CHECKS takes precedence. The test must not run in parallel with others.
func Checks(t TB, usual, soak int) {
	t.Helper()
	CollectLess(t)
	f := flag.Lookup("rapid.checks")
	if f == nil || os.Getenv("RAPID_CHECKS") != "" || given(f.Name) {
		return
	}
	old := f.Value.String()
	if err := f.Value.Set(strconv.Itoa(N(usual, soak))); err != nil {
		panic("testsize: " + err.Error())
	}
	t.Cleanup(func() { _ = f.Value.Set(old) })
}

// CollectLess saves processor time. Properties and parsers allocate much and keep little, so the default collects every few megabytes.
func CollectLess(t TB) {
	if os.Getenv("GOGC") == "" {
		old := debug.SetGCPercent(400)
		t.Cleanup(func() { debug.SetGCPercent(old) })
	}
}

// given reports whether the flag was set on the command line; f.Value.Set in Checks does not count.
func given(name string) (found bool) {
	flag.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}
