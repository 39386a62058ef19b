package main

import (
	"encoding/xml"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/perf/benchfmt"
)

func parsed(t *testing.T, name, output string) *family {
	t.Helper()
	f := &family{name: name}
	require.NoError(t, f.parse(output, "-2"))
	return f
}

const verboseOutput = `cpu: Some CPU
BenchmarkX
BenchmarkX/n=10/impl=wal-64
    x_test.go:9: a log line that is no reason
BenchmarkX/n=10/impl=wal-64-2   	     100	   12.5 ns/op	  40.00 MB/s	  16 B/op
BenchmarkX/n=9/impl=coterie
2026/01/02 a peer logs
BenchmarkX/n=9/impl=coterie-2   	     100	   30 ns/op
BenchmarkX/n=9/impl=coterie#01-2	     100	   10 ns/op
BenchmarkX/n=11
    x_test.go:20: no server:
        connection refused
--- SKIP: BenchmarkX/n=11
BenchmarkX/n=11#01
--- SKIP: BenchmarkX/n=11#01
PASS
`

func TestParse(t *testing.T) {
	f := parsed(t, "BenchmarkX", verboseOutput)
	require.Equal(t, []string{"n=9", "n=10"}, f.works())
	require.Equal(t, []string{"coterie", "wal-64"}, f.impls())
	require.Equal(t, []string{"ns/op", "MB/s"}, f.units("n=10"))
	require.Equal(t, []float64{30, 10}, f.values("n=9", ours, "ns/op"))
	require.Equal(t, []float64{40}, f.values("n=10", "wal-64", "MB/s"))
	require.Equal(t, []skip{{"BenchmarkX/n=11", "no server: connection refused"}}, f.skips)
	_, below := f.skipped("BenchmarkX/n=11/impl=etcd")
	_, longer := f.skipped("BenchmarkX/n=110/impl=etcd")
	require.True(t, below)
	require.False(t, longer)
	require.ErrorContains(t, f.parse("BenchmarkX-2 100 fast ns/op\n", "-2"), "parsing measurement")
}

func TestDataFileKeepsEverythingAndHasTheGoFormat(t *testing.T) {
	x, y := parsed(t, "BenchmarkX", verboseOutput), parsed(t, "BenchmarkY", "BenchmarkY-2 1 5 ns/op\n")
	x.setup = map[string]string{"cpu": "Some CPU", "date": "2026-01-02", "programs": "spin@6.5"}
	y.setup = map[string]string{"cpu": "Some CPU", "date": "2026-01-03", "programs": ""}
	data := &store{map[string]*family{x.name: x, y.name: y}, map[string]string{"nested": "does not build: a.go:1: why"}}
	file := filepath.Join(t.TempDir(), "results.txt")
	require.NoError(t, data.save(file))
	loaded, err := load(file)
	require.NoError(t, err)
	require.Equal(t, data, loaded)

	var lines []string
	for files := (benchfmt.Files{Paths: []string{file}}); files.Scan(); {
		r, ok := files.Result().(*benchfmt.Result)
		require.True(t, ok, files.Result())
		lines = append(lines, strings.Join([]string{r.Name.String(), r.GetConfig("cpu"), r.GetConfig("date"), r.GetConfig("programs")}, "|"))
	}
	require.Len(t, lines, 4)
	require.Equal(t, []string{"X/n=9/impl=coterie|Some CPU|2026-01-02|spin@6.5", "Y|Some CPU|2026-01-03|"}, lines[2:])
}

func TestRatioPairsRoundsAndFavoursTheBetterSide(t *testing.T) {
	var output string
	for _, round := range [][2]int{{10, 5}, {20, 40}, {90, 30}} {
		output += fmt.Sprintf("BenchmarkX/impl=coterie 1 %[1]d calls/s %[1]d p99-us %[1]d hit-%% 0 heap-B\n", round[0])
		output += fmt.Sprintf("BenchmarkX/impl=peer 1 %[1]d calls/s %[1]d p99-us %[1]d hit-%% 0 heap-B\n", round[1])
	}
	f := parsed(t, "BenchmarkX", output+"BenchmarkX/impl=once 1 80 calls/s\n")
	require.Equal(t, summary{2, 0.5, 3, 3}, f.ratio("", ours, "peer", "calls/s"), "the ratio of the medians would be 0.67")
	require.Equal(t, summary{2, 0.5, 3, 3}, f.ratio("", ours, "peer", "hit-%"))
	require.Equal(t, summary{0.5, 1.0 / 3, 2, 3}, f.ratio("", ours, "peer", "p99-us"))
	require.Zero(t, f.ratio("", ours, "peer", "heap-B"), "0 to 0 is no ratio")
	require.Equal(t, summary{0.25, 0.25, 0.25, 1}, f.ratio("", ours, "once", "calls/s"))

	h := headline{family: f.name, unit: "calls/s", peers: []string{"peer"}}
	require.True(t, h.compare(f)[0].missing(), "three pairs make no headline")
}

func TestWinsTakeTheMainUnitAndOnlyPeers(t *testing.T) {
	f := parsed(t, "BenchmarkX", `
BenchmarkX/a=rate/impl=coterie 1 1 ns/op 10 calls/s 9 p50-us
BenchmarkX/a=rate/impl=coterie-tuned 1 1 ns/op 90 calls/s 1 p50-us
BenchmarkX/a=rate/impl=floor 1 1 ns/op 90 calls/s 1 p50-us
BenchmarkX/a=rate/impl=etcd 1 1 ns/op 5 calls/s 1 p50-us
BenchmarkX/a=rate/impl=nats 1 1 ns/op 20 calls/s 99 p50-us
BenchmarkX/b=memory/impl=coterie-kv 1 1 ns/op 100 heap-B
BenchmarkX/b=memory/impl=etcd 1 9 ns/op 25 heap-B
BenchmarkX/c=time/impl=coterie 1 10 ns/op 1 heap-B
BenchmarkX/c=time/impl=etcd 1 1 ns/op
BenchmarkX/d=alone/impl=etcd 1 1 ns/op
`)
	once := func(v float64) summary { return summary{v, v, v, 1} }
	require.Equal(t, []win{
		{"a=rate", "nats", "calls/s", once(0.5)}, {"b=memory", "etcd", "heap-B", once(0.25)}, {"c=time", "etcd", "ns/op", once(0.1)},
	}, f.wins())
}

// sustainedFamily has hashicorp as the best peer. Dragonboat is overloaded at 75%.
func sustainedFamily(t *testing.T) *family {
	t.Helper()
	var b strings.Builder
	line := func(load int, impl string, achieved, p99 int) {
		fmt.Fprintf(&b, "%s/load=%d%%/impl=%s-2 1 %d commits/s %d offered/s %d p99-us\n", sustained, load, impl, achieved, load*200, p99)
	}
	for i, impl := range []string{"coterie", "hashicorp", "dragonboat"} {
		fmt.Fprintf(&b, "%s/load=max/impl=%s-2 1 %d commits/s 90000 p99-us\n", sustained, impl, []int{45_000, 20_000, 13_000}[i])
		line(25, impl, 5000, []int{9000, 30_000, 4500}[i])
		line(75, impl, []int{15_000, 14_300, 13_000}[i], []int{25_000, 400_000, 8_000_000}[i])
	}
	for round := range rounds {
		line(50, fmt.Sprintf("coterie#%02d", round), 10_000, 10_000+2000*round)
		line(50, fmt.Sprintf("hashicorp#%02d", round), 10_000, 56_000)
	}
	line(50, "dragonboat", 10_000, 200_000)
	return parsed(t, sustained, b.String())
}

func TestSustainedRow(t *testing.T) {
	f := sustainedFamily(t)
	h := headline{family: sustained, work: "load=50%", unit: "p99-us", peers: []string{"hashicorp", "dragonboat"}}
	require.Equal(t, "p99 14 ms | hashicorp **4.0** (3.1–5.6)", headlineCells(h, f))
	require.Equal(t, "13k, overloaded", cell(f, "load=75%", "dragonboat", "commits/s"))
	require.Equal(t, "14.3k", cell(f, "load=75%", "hashicorp", "commits/s"))
	require.Equal(t, []win{{"load=25%", "dragonboat", "p99-us", summary{0.5, 0.5, 0.5, 1}}}, f.wins())
}

func TestPicture(t *testing.T) {
	f := sustainedFamily(t)
	require.Equal(t, point{10_000, summary{14_000, 10_000, 18_000, 5}, false}, f.curve(ours)[1])
	svg, err := picture(f)
	require.NoError(t, err)
	var drawn struct {
		Texts []string `xml:"g>text"`
	}
	require.NoError(t, xml.Unmarshal(svg, &drawn))
	require.Subset(t, drawn.Texts, []string{"coterie, top rate 45k", "dragonboat, top rate 13k", "overloaded", "100 ms", "1 s"})
	require.Less(t, len(svg), 20_000)
	again, err := picture(f)
	require.NoError(t, err)
	require.Equal(t, svg, again)

	svg, err = picture(&family{})
	require.NoError(t, err)
	require.Nil(t, svg)
}

func TestZeroFigureGivesNoNaNOrInfinity(t *testing.T) {
	p := toyPlan(t)
	p.headlines = []headline{{family: sustained, work: "load=50%", unit: "p99-us", peers: []string{"etcd"}, readme: true}}
	for _, c := range []struct {
		ownP99, peerP99, ownRate, peerRate int
		divisorIsZero                      bool
	}{
		{0, 9, 9, 9, true}, {9, 0, 9, 9, false}, {0, 0, 9, 9, true}, {9, 9, 0, 9, false}, {9, 9, 9, 0, false}, {9, 9, 0, 0, false},
	} {
		const line = "%s/load=50%%/impl=%s 1 %d p99-us %[4]d commits/s %[4]d offered/s\n"
		round := fmt.Sprintf(line, sustained, ours, c.ownP99, c.ownRate) + fmt.Sprintf(line, sustained, "etcd", c.peerP99, c.peerRate)
		output := strings.Repeat(round, rounds)
		data := &store{families: map[string]*family{sustained: parsed(t, sustained, output)}}
		files, err := documents(p, data)
		require.NoError(t, err)
		for file, content := range files {
			require.NotRegexp(t, "NaN|Inf", string(content), "%s with %+v", file, c)
		}
		if c.divisorIsZero {
			require.Contains(t, string(files[resultsFile]), "etcd has no ratio, because a figure is 0")
			require.ErrorContains(t, checkHeadlines(p.headlines, data), "has no ratio to etcd, because a sample is 0 p99-us")
		} else {
			require.NoError(t, checkHeadlines(p.headlines, data))
		}
	}
}

func TestEachMachineIsNamed(t *testing.T) {
	on := func(name, cpu, date string) *family {
		return &family{name: name, samples: []sample{{}}, setup: map[string]string{"cores": "2", "cpu": cpu, "go": "go1.26", "date": date}}
	}
	require.Equal(t, "Measured on 2 cores of Xeon, go1.26, 2026-01-02 to 2026-01-03.\nB: measured on 2 cores of EPYC, go1.26, 2026-02-01.",
		machines([]*family{on("BenchmarkA", "Xeon", "2026-01-03"), on("BenchmarkB", "EPYC", "2026-02-01"), on("BenchmarkC", "Xeon", "2026-01-02")}))
}

func TestCommittedDocumentsComeFromTheCommittedData(t *testing.T) {
	p := coteriePlan("../..")
	data, err := load(p.path(dataFile))
	require.NoError(t, err)
	require.NoError(t, checkHeadlines(p.headlines, data))
	files, err := documents(p, data)
	require.NoError(t, err)
	for file, want := range files {
		got, _ := os.ReadFile(p.path(file)) // a missing file equals nil content
		require.Equal(t, string(want), string(got), "%s is stale; run: go run -C benchmarks ./report -draw", file)
	}
}

func TestADamagedDataFileIsRejected(t *testing.T) {
	const head, sample = "\nfamily: BenchmarkX\n", "BenchmarkX 1 5 ns/op\n"
	file := filepath.Join(t.TempDir(), "results.txt")
	loadText := func(text string) error {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		_, err := load(file)
		return err
	}
	require.NoError(t, loadText(head+sample+lastLine))
	require.NoError(t, loadText(strings.ReplaceAll(head+sample+lastLine, "\n", "\r\n")))
	require.ErrorContains(t, loadText(head+sample), "the file is cut off after line 3")
	for name, text := range map[string]string{
		"a merge conflict": head + "<<<<<<< ours\n" + sample + "=======\n" + sample + ">>>>>>> theirs\n",
		"a family twice":   head + sample + head + sample,
		"a cut line":       head + strings.TrimSuffix(sample, "op\n"),
		"a tail of zeros":  head + sample + "\x00\x00",
	} {
		require.ErrorContains(t, loadText(text), "is damaged or out of place", name)
	}
}

func TestReadmeMayHaveWindowsLineEnds(t *testing.T) {
	p := toyPlan(t)
	write(t, p, readmeFile, strings.ReplaceAll(read(t, p, readmeFile), "\n", "\r\n"))
	before, after, err := readmeAround(p.path(readmeFile))
	require.NoError(t, err)
	require.Equal(t, []string{"before\n", "after\n"}, []string{before, after})
}

func TestALostDataFileLeavesTheDocumentsAlone(t *testing.T) {
	p := plan{root: t.TempDir()}
	const page = "# Results\n\n## BenchmarkX\n"
	require.NoError(t, os.Mkdir(p.path("benchmarks"), 0o700))
	require.NoError(t, os.WriteFile(p.path(readmeFile), []byte(beginMarker+endMarker), 0o600))
	require.NoError(t, os.WriteFile(p.path(resultsFile), []byte(page), 0o600))
	for _, arg := range []string{"-draw", "X", "-except=X"} {
		require.ErrorContains(t, command(t.Context(), p, []string{arg}, new(strings.Builder)), "has no samples")
	}
	after, err := os.ReadFile(p.path(resultsFile))
	require.NoError(t, err)
	require.Equal(t, page, string(after))
}
