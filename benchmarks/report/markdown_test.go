package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadableUnits(t *testing.T) {
	for _, c := range []struct {
		value      float64
		unit, want string
	}{
		{56_512, "commits/s", "56,500 commits/s"},
		{1_234_567, "calls/s", "1,230,000 calls/s"},
		{999.6, "calls/s", "1,000 calls/s"},
		{12.34, "MB/s", "12.3 MB/s"},
		{36_000, "p99-us", "p99 36 ms"},
		{1_200_000, "p50-us", "p50 1.2 s"},
		{999.6, "p99-us", "p99 1 ms"},
		{410, "cpu-us/op", "CPU 410 µs"},
		{3.751, "ns/op", "3.75 ns"},
		{0, "ns/op", "0 ns"},
		{5050, "ns/edit", "5.05 µs per edit"},
		{186, "all-ms", "186 ms"},
		{3_600_000, "all-ms", "3,600 s"},
	} {
		require.Equal(t, c.want, readable(c.value, c.unit))
	}
}

func TestReadmeShowsTheBestRealPeer(t *testing.T) {
	f := parsed(t, "BenchmarkX", strings.Repeat(`
BenchmarkX/impl=coterie 1 8000 commits/s 2000 p99-us
BenchmarkX/impl=coterie-paxos 1 6000 commits/s 3000 p99-us
BenchmarkX/impl=floor 1 9000 commits/s 1000 p99-us
BenchmarkX/impl=etcd 1 2000 commits/s 6000 p99-us
BenchmarkX/impl=hashicorp 1 4000 commits/s 9000 p99-us
`, rounds))
	h := headline{family: f.name, unit: "commits/s", peers: []string{"coterie-paxos", "floor", "etcd", "hashicorp"}}
	require.Equal(t, "8,000 commits/s | hashicorp: 4,000 commits/s | **2.0** (2.0–2.0)", readmeCells(h, f))
	h.unit = "p99-us"
	require.Equal(t, "p99 2 ms | etcd: p99 6 ms | **3.0** (3.0–3.0)", readmeCells(h, f))
	h.subject, h.peers = "coterie-paxos", []string{ours, "etcd"}
	require.Equal(t, "coterie-paxos: p99 3 ms | etcd: p99 6 ms | **2.0** (2.0–2.0)", readmeCells(h, f))
}

func TestReadmeHasAtMostEightRowsAndEachHasAPeer(t *testing.T) {
	var labels []string
	for _, h := range headlines {
		if h.readme {
			labels = append(labels, h.label)
			require.True(t, slices.ContainsFunc(h.peers, isPeer), "the README row %q has only baselines and columns of coterie", h.label)
		}
	}
	require.LessOrEqual(t, len(labels), 8, "switch off readme for one of these headlines:\n%s", strings.Join(labels, "\n"))
}

func TestTablesPrintTimesWithUnits(t *testing.T) {
	var b strings.Builder
	writeFamily(&b, parsed(t, "BenchmarkX", `
BenchmarkX/n=1 1 900 ns/op 6.5e+07 p99-us 2670 first-read-ms 41 cpu-us/op 2000 heap-B
BenchmarkX/n=1 1 1500 ns/op
`))
	require.Contains(t, b.String(), `
| n=1 | time/op | 1.2 µs (900 ns–1.5 µs) |
| n=1 | p99 | 65 s |
| n=1 | first-read | 2.67 s |
| n=1 | cpu/op | 41 µs |
| n=1 | heap-B | 2k |
`)
}

func TestHeadlineShowsItsSecondUnitAndAWideSpread(t *testing.T) {
	const peer = "BenchmarkX/impl=etcd 1 6 p50-us 800 p99-us\n"
	usual := strings.Repeat("BenchmarkX 1 3 p50-us 100 p99-us\n"+peer, rounds-1)
	f := parsed(t, "BenchmarkX", usual+"BenchmarkX 1 2 p50-us 400 p99-us\n"+peer)
	data := &store{families: map[string]*family{f.name: f}}
	rows := []headline{{family: f.name, unit: "p50-us", secondUnit: "p99-us", peers: []string{"etcd"}, readme: true}}
	const own = "| p50 3 µs<br>p99 100 µs (100 µs–400 µs) | "
	require.Contains(t, readmeSection(rows, data, false), own+"etcd: p50 6 µs<br>etcd: p99 800 µs | **2.0** (2.0–3.0)<br>**8.0** (2.0–8.0) |")
	require.Contains(t, resultsPage(rows, data, false), own+"etcd **2.0** (2.0–3.0)<br>etcd **8.0** (2.0–8.0) |")
}

func TestEachNoteStandsAboveItsTable(t *testing.T) {
	data, err := load(coteriePlan("../..").path(dataFile))
	require.NoError(t, err)
	for name, lines := range notes {
		var b strings.Builder
		writeFamily(&b, data.family(name))
		above, _, found := strings.Cut(b.String(), "\n\n| work |")
		require.True(t, found, "%s has notes, but no table", name)
		for _, line := range lines {
			require.Contains(t, above, "\n- "+line)
		}
	}
}
