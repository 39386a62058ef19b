// Package testsize sets how much work a test does. Every test with a loop over seeds or with rapid uses it, so one place
// sets the size of the suite:
//
//   - A plain go test runs a tenth of the usual cases, and skips the Long scenarios.
//   - COTERIE_FULL=1 runs the usual cases and the Long scenarios. CI uses it.
//   - COTERIE_SOAK=1 selects the long form, with thousands of seeds.
//   - The race detector runs a tenth of the usual cases with COTERIE_FULL=1 too.
//
// The tests of another module, which reach this package through crdttest or transporttest, run the usual cases.
package testsize

import (
	"flag"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
)

// Soak reports whether COTERIE_SOAK=1 is set, which selects the long form of tests.
func Soak() bool { return os.Getenv("COTERIE_SOAK") == "1" }

// Race reports whether the race detector is on.
func Race() bool { return race }

func full() bool { return os.Getenv("COTERIE_FULL") == "1" || Soak() }

// inLibrary reports whether this program is a test of the library's root module.
var inLibrary = sync.OnceValue(func() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && info.Main.Path == "github.com/coterie-go/coterie"
})

// Reduced reports whether tests run fewer than their usual cases. Then a test must not expect to meet a rare case.
func Reduced() bool {
	if race {
		return !Soak()
	}
	return inLibrary() && !full()
}

// N returns the number of seeds or rounds to run, at least 1.
func N(usual, soak int) int {
	switch {
	case Soak():
		return soak
	case Reduced():
		return max(usual/10, 1)
	}
	return usual
}

// Stride returns the step of a loop over all cases. It is 1 in the long form. A prime is best, because the cases often have a
// period.
func Stride(usual int) int {
	switch {
	case Soak():
		return 1
	case Reduced():
		return 7 * usual
	}
	return usual
}

// Long skips a slow scenario in a plain go test.
func Long(t interface{ Skip(args ...any) }) {
	if !full() {
		t.Skip("runs with COTERIE_FULL=1")
	}
}

// OneGoroutine skips a slow test under the race detector. It is only for tests without concurrency, such as simulations, in
// which the detector can find nothing. The full run has all their seeds and assertions.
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
