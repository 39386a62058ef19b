package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// toyPlan makes a repository whose only module is testdata/toy.
func toyPlan(t *testing.T) plan {
	t.Helper()
	p := plan{
		root: t.TempDir(), directories: []string{"benchmarks"}, plainTime: time.Millisecond, roundTime: 2 * time.Millisecond, limit: time.Hour,
		headlines: []headline{
			{primitive: "toy", label: "one call", family: "BenchmarkCall", work: "n=1", unit: "calls/s", peers: []string{"slow", "fast"}, readme: true},
		},
	}
	require.NoError(t, os.CopyFS(p.path("benchmarks"), os.DirFS("testdata/toy")))
	write(t, p, "benchmarks/go.mod", "module toy\n\ngo 1.26\n")
	write(t, p, readmeFile, "before\n"+beginMarker+"an old table\n"+endMarker+"after\n")
	t.Setenv("TOY_RATE", "100")
	return p
}

func write(t *testing.T, p plan, file, text string) {
	t.Helper()
	require.NoError(t, os.MkdirAll(filepath.Dir(p.path(file)), 0o755))
	require.NoError(t, os.WriteFile(p.path(file), []byte(text), 0o644))
}

func read(t *testing.T, p plan, file string) string {
	t.Helper()
	text, err := os.ReadFile(p.path(file))
	require.NoError(t, err)
	return string(text)
}

func report(t *testing.T, p plan, args ...string) (terminal string, err error) {
	t.Helper()
	var b strings.Builder
	err = command(t.Context(), p, args, &b)
	return b.String(), err
}

func mustReport(t *testing.T, p plan, args ...string) (terminal string) {
	t.Helper()
	terminal, err := report(t, p, args...)
	require.NoError(t, err, terminal)
	return terminal
}

func stored(t *testing.T, p plan, family string) *family {
	t.Helper()
	data, err := load(p.path(dataFile))
	require.NoError(t, err)
	return data.family(family)
}

func otherRate(t *testing.T, p plan) []float64 {
	t.Helper()
	return stored(t, p, "BenchmarkOther").values("", ours, "calls/s")
}

func TestHeadlineAlternatesInProcessesOfItsOwn(t *testing.T) {
	p := toyPlan(t)
	mustReport(t, p)
	f := stored(t, p, "BenchmarkCall")
	var order []string
	processes := map[float64]bool{}
	for _, s := range f.samples {
		if s.work == "n=1" {
			order = append(order, s.impl)
			pid, _ := s.result.Value("pid")
			processes[pid] = true
		}
	}
	forth, back := "coterie slow fast ", "fast slow coterie "
	require.Equal(t, strings.Fields("coterie-paxos "+forth+back+forth+back+forth), order, "a column without a headline runs once")
	require.Len(t, processes, 16)
	require.Equal(t, []float64{2000, 2000, 2000, 2000}, f.values("n=1", "slow", "count"), "after the first round, a count replaces the time")
	require.Equal(t, []float64{200}, f.values("n=10", "slow", "calls/s"))
	require.Contains(t, f.setup["go"], "go1.")

	require.Contains(t, read(t, p, resultsFile), "| toy | [one call](#benchmarkcall) | 200 calls/s | slow **2.0** (2.0–2.0); fast **0.50** (0.50–0.50) |\n")
	require.Contains(t, read(t, p, resultsFile), "- [Call](#benchmarkcall), in calls/s: `n=1` fast 0.50 (0.50–0.50); `n=10` slow 0.50†\n")
	require.Regexp(t, `^before\n(?s:.*)\nafter\n$`, read(t, p, readmeFile))
	require.Contains(t, read(t, p, readmeFile), "| one call | 200 calls/s | fast: 400 calls/s | **0.50** (0.50–0.50) |\n")
	require.NotContains(t, read(t, p, readmeFile), "an old table")

	page := read(t, p, resultsFile)
	write(t, p, resultsFile, "edited")
	t.Setenv("TOY_RATE", "7")
	mustReport(t, p, "-draw")
	require.Equal(t, page, read(t, p, resultsFile))
}

func TestHeadlinesOfOneWorkShareTheirRounds(t *testing.T) {
	p := toyPlan(t)
	p.headlines = append(p.headlines,
		headline{label: "Paxos", family: "BenchmarkCall", work: "n=1", unit: "calls/s", subject: "coterie-paxos", peers: []string{ours}},
		headline{label: "CPU", family: "BenchmarkCall", work: "n=1", unit: "cpu-us/op", peers: []string{"slow"}},
	)
	mustReport(t, p, "Call")
	var order []string
	for _, s := range stored(t, p, "BenchmarkCall").samples {
		if s.work == "n=1" {
			order = append(order, s.impl)
		}
	}
	forth, back := "coterie slow fast coterie-paxos ", "coterie-paxos fast slow coterie "
	require.Equal(t, strings.Fields(forth+back+forth+back+forth), order)
	require.Contains(t, read(t, p, resultsFile), "[Paxos](#benchmarkcall) | coterie-paxos: 160 calls/s | coterie **0.80** (0.80–0.80) |\n")
	require.Contains(t, read(t, p, resultsFile), "[CPU](#benchmarkcall) | CPU 50 µs | slow **2.0** (2.0–2.0) |\n")
}

func TestFamilyCanHaveLongerRounds(t *testing.T) {
	p := toyPlan(t)
	p.headlines = append(p.headlines, headline{family: "BenchmarkOther", unit: "calls/s"})
	p.roundTimes = map[string]time.Duration{"BenchmarkCall": 6 * time.Millisecond}
	mustReport(t, p)
	f := stored(t, p, "BenchmarkCall")
	require.Equal(t, []float64{6}, f.values("n=1", "slow", "benchtime-ms"))
	require.Equal(t, []float64{6000, 6000, 6000, 6000}, f.values("n=1", "slow", "count"))
	require.Equal(t, []float64{1}, f.values("n=10", "slow", "benchtime-ms"), "an ordinary row keeps plainTime")
	require.Equal(t, []float64{2}, stored(t, p, "BenchmarkOther").values("", ours, "benchtime-ms"), "another family keeps roundTime")
}

func TestPartialRunReplacesWholeFamilies(t *testing.T) {
	p := toyPlan(t)
	mustReport(t, p)
	t.Setenv("TOY_RATE", "300")
	t.Setenv("TOY_SKIP", "n=1/impl=fast")
	terminal := mustReport(t, p, "Call")
	require.Equal(t, []float64{100}, otherRate(t, p))
	require.Empty(t, stored(t, p, "BenchmarkCall").values("n=1", "fast", "calls/s"), "the samples of the earlier run are gone")
	require.Contains(t, terminal, "skipped BenchmarkCall/n=1/impl=fast: the peer is not installed\n")
	require.Contains(t, read(t, p, resultsFile), "- `BenchmarkCall/n=1/impl=fast`: the peer is not installed\n")
	require.Contains(t, read(t, p, readmeFile), "| 600 calls/s | slow: 300 calls/s; fast skipped | **2.0** (2.0–2.0) |\n")

	mustReport(t, p, "-except", "BenchmarkCall")
	require.Equal(t, []float64{300}, otherRate(t, p))
	require.Len(t, stored(t, p, "BenchmarkCall").skips, 1)
}

func TestFailedFamilyKeepsItsRows(t *testing.T) {
	p := toyPlan(t)
	mustReport(t, p)
	t.Setenv("TOY_RATE", "300")
	t.Setenv("TOY_FAIL", "n=1/impl=fast")
	terminal, err := report(t, p)
	require.EqualError(t, err, "BenchmarkCall failed, and keeps its old rows")
	require.Contains(t, terminal, "the disk is full")
	require.Regexp(t, "- `BenchmarkCall` keeps .*the disk is full", read(t, p, resultsFile))
	require.Equal(t, []float64{100}, stored(t, p, "BenchmarkCall").values("n=10", ours, "calls/s"))
	require.Equal(t, []float64{300}, otherRate(t, p))

	t.Setenv("TOY_FAIL", "")
	mustReport(t, p, "Call")
	require.Contains(t, read(t, p, resultsFile), "Nothing was skipped.")
}

func TestStoredFailureHasTheMessageInPlaceOfTheTrace(t *testing.T) {
	r := run{data: &store{problems: map[string]string{}}, progress: io.Discard}
	trace := strings.Repeat("\t\t\tgithub.com/coterie-go/coterie/benchmarks/a_test.go:7\n", 5)
	r.fail("BenchmarkA", "failed", errors.New("a_test.go:7:\n\tError Trace:"+trace+"\tError:\tEOF\n\tMessages:\tnode 1 has ended"))
	require.Equal(t, "failed: a_test.go:7: EOF Messages: node 1 has ended", r.data.problems["BenchmarkA"])
}

func TestFilesOfABenchmarkLieInTMPDIRAndGoAfterACrash(t *testing.T) {
	p, disk, other := toyPlan(t), t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", disk)
	t.Setenv("GOTMPDIR", other)
	t.Setenv("TOY_CRASH", "impl=coterie")
	terminal, err := report(t, p, "Other")
	require.Error(t, err)
	require.Contains(t, terminal, "files are in "+disk)
	require.Contains(t, terminal, "and in "+disk)
	left, err := os.ReadDir(disk)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestDocumentsSayThatTheFilesWereInMemory(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux has a tmpfs at /dev/shm")
	}
	p := toyPlan(t)
	t.Setenv("TMPDIR", "/dev/shm")
	terminal, err := report(t, p)
	require.Contains(t, terminal, "warning: the files are on a tmpfs, where a sync costs nothing; set TMPDIR")
	if strings.Contains(terminal, "permission denied") {
		t.Skip("/dev/shm is mounted with noexec, as in Docker")
	}
	require.NoError(t, err, terminal)
	mustReport(t, p, "-draw")
	for _, file := range []string{readmeFile, resultsFile} {
		require.Contains(t, read(t, p, file), "with files on a tmpfs, where a sync costs nothing")
	}
}

func TestNegativeOrNonFiniteSampleFailsItsFamily(t *testing.T) {
	p := toyPlan(t)
	mustReport(t, p)
	for _, figure := range []string{"NaN", "+Inf", "-Inf", "-5"} {
		t.Setenv("TOY_RATE", figure)
		terminal, err := report(t, p, "Other")
		require.EqualError(t, err, "BenchmarkOther failed, and keeps its old rows")
		require.Contains(t, terminal, "BenchmarkOther/impl=coterie has "+figure+" calls/s, which is ")
		require.Equal(t, []float64{100}, otherRate(t, p))
	}
}

func TestNegativeOrNonFiniteStoredSampleNamesItsLineAndChangesNothing(t *testing.T) {
	p := toyPlan(t)
	readme := read(t, p, readmeFile)
	for _, figure := range []string{"NaN", "+Inf", "-Inf", "-5"} {
		text := "\nfamily: BenchmarkCall\nBenchmarkCall 1 5 ns/op\n\nfamily: BenchmarkOther\ncores: 2\nBenchmarkOther 1 " + figure + " ns/op\n"
		write(t, p, dataFile, text)
		for _, arg := range []string{"-draw", "Other"} {
			_, err := report(t, p, arg)
			require.ErrorContains(t, err, "results.txt: line 7: BenchmarkOther has "+figure+" ns/op")
			require.Equal(t, text, read(t, p, dataFile))
			require.Equal(t, readme, read(t, p, readmeFile))
			require.NoFileExists(t, p.path(resultsFile))
		}
	}
}

func TestBrokenModuleKeepsItsFamiliesAndRemovedFamilyIsDropped(t *testing.T) {
	p := toyPlan(t)
	p.directories = append(p.directories, "nested")
	write(t, p, "nested/go.mod", "module nested\n\ngo 1.26\n")
	source := "package nested\nimport \"testing\"\nfunc BenchmarkOld(b *testing.B) { for b.Loop() {} }\n"
	write(t, p, "nested/a_test.go", source)
	mustReport(t, p)

	write(t, p, "nested/a_test.go", source+"var _ = absent\n")
	terminal, err := report(t, p, "-except", "Call")
	require.EqualError(t, err, "nested does not build, and keeps its old rows")
	require.Contains(t, terminal, "undefined: absent")
	require.Regexp(t, "- `nested` keeps .*undefined: absent", read(t, p, resultsFile))
	require.Len(t, stored(t, p, "BenchmarkOld").samples, 1)

	write(t, p, "nested/a_test.go", strings.Replace(source, "Old", "New", 1))
	mustReport(t, p, "New")
	require.Len(t, stored(t, p, "BenchmarkOld").samples, 1, "a partial run drops nothing")
	mustReport(t, p, "-except", "Call")
	require.NotContains(t, read(t, p, resultsFile), "BenchmarkOld")
	require.Contains(t, read(t, p, resultsFile), "Nothing was skipped.")
}

func TestUnknownFamilyIsRejectedBeforeAnyBuild(t *testing.T) {
	p := toyPlan(t)
	terminal, err := report(t, p, "Other", "Cal")
	require.ErrorContains(t, err, "there is no family BenchmarkCal ")
	require.Empty(t, terminal)
	require.NoFileExists(t, p.path(dataFile))
}

func TestHeadlineWithoutSamplesIsAnError(t *testing.T) {
	p := toyPlan(t)
	p.headlines[0].peers = []string{"slow", "misspelt"}
	_, err := report(t, p, "Call")
	require.EqualError(t, err, "the headline BenchmarkCall/n=1/impl=coterie has neither 5 pairs in calls/s nor a skip for misspelt")
	require.Contains(t, read(t, p, readmeFile), "| slow: 100 calls/s; misspelt not measured | **2.0** (2.0–2.0) |")
}

// interrupter cancels a run when its progress names the second family.
type interrupter struct{ cancel func() }

func (i interrupter) Write(text []byte) (int, error) {
	if strings.HasPrefix(string(text), "2/2") {
		i.cancel()
	}
	return len(text), nil
}

func TestInterruptedRunKeepsTheFinishedFamilies(t *testing.T) {
	p := toyPlan(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	require.ErrorIs(t, command(ctx, p, nil, interrupter{cancel}), context.Canceled)
	require.Len(t, stored(t, p, "BenchmarkCall").samples, 18)
	require.Contains(t, read(t, p, resultsFile), "## BenchmarkCall")
	require.NotContains(t, read(t, p, dataFile), "BenchmarkOther")
}
