package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestComparesEveryProtocol(t *testing.T) {
	file := filepath.Join(t.TempDir(), "out.html")
	var out bytes.Buffer
	require.NoError(t, run(&out, options{seed: 1, sizes: []int{3}, html: file, real: 20 * time.Millisecond}))
	page, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, p := range protocols() {
		require.Contains(t, out.String(), p.name)
		require.Contains(t, string(page), p.name)
	}
	require.Equal(t, len(networks)*len(plots), strings.Count(string(page), "<svg"))
	for _, origin := range []string{"Simulated LAN", "Simulated WAN", "Measured on this machine"} {
		require.Equal(t, 1, strings.Count(out.String(), origin))
		require.Contains(t, string(page), origin)
	}
	require.Equal(t, 1, strings.Count(out.String(), "commits/s\n"), "a number without a network stands in no table of a network")
	require.NotContains(t, string(page), "http", "the page needs nothing else")
	require.NotContains(t, string(page), "NaN")
}

// What a textbook says of the protocols is what is measured.
func TestMeasuresWhatIsKnown(t *testing.T) {
	long(t)
	rows, err := compare(protocols(), options{seed: 3, sizes: []int{5}})
	require.NoError(t, err)
	raftWAN := rows[slices.IndexFunc(rows, func(r row) bool { return r.protocol == "raft" && r.network == "WAN" })]
	for _, r := range rows {
		switch r.protocol {
		case "epaxos":
			require.InDelta(t, 1, r.roundTrips, 0.05, "%+v", r)
			if r.network == "WAN" {
				require.Less(t, max(r.p50, r.farP50), raftWAN.p50*11/10, "everywhere nearly as fast as Raft at its leader")
			}
		case "raft", "paxos", "vsr", "zab":
			if r.network == "WAN" {
				require.Greater(t, r.farP50, r.p50*3/2, "a far client pays a second round trip: %+v", r)
			}
			require.InDelta(t, 1, r.roundTrips, 0.05, "%+v", r)
			require.GreaterOrEqual(t, r.messages, 2*float64(r.nodes-1)*0.9, "to each and back: %+v", r)
		case "pbft":
			require.GreaterOrEqual(t, r.roundTrips, 1.5, "three phases: %+v", r)
			require.Greater(t, r.messages, float64(2*r.nodes*(r.nodes-2)), "all to all, twice: %+v", r)
		}
		require.LessOrEqual(t, r.p50, r.p99)
		require.NotZero(t, r.recovery)
		require.Positive(t, r.silentRate)
		require.Zero(t, r.rate)
	}
}

func TestSameSeedSameBytes(t *testing.T) {
	var first, second, other bytes.Buffer
	require.NoError(t, run(&first, options{seed: 1, only: "paxos", sizes: []int{3}}))
	require.NoError(t, run(&second, options{seed: 1, only: "paxos", sizes: []int{3}}))
	require.NoError(t, run(&other, options{seed: 2, only: "paxos", sizes: []int{3}}))
	require.Equal(t, first.String(), second.String())
	require.NotEqual(t, first.String(), other.String())
}

func TestDiagramOfEveryProtocol(t *testing.T) {
	for _, p := range protocols() {
		file := filepath.Join(t.TempDir(), "out.html")
		var out bytes.Buffer
		require.NoError(t, run(&out, options{seed: 1, only: p.name, trace: file}))
		require.Contains(t, out.String(), "the leader crashes at")
		page, err := os.ReadFile(file)
		require.NoError(t, err)
		require.Greater(t, len(page), 10_000)
	}
}

func TestFlagsAreChecked(t *testing.T) {
	require.ErrorContains(t, run(os.Stdout, options{}), "-seed")
	require.ErrorContains(t, run(os.Stdout, options{seed: 1, only: "none"}), `no protocol "none"; there are raft, paxos, epaxos`)
	require.ErrorContains(t, run(os.Stdout, options{seed: 1, only: "blockchain", html: "x"}), "-html")
	require.ErrorContains(t, run(os.Stdout, options{seed: 1, trace: "x"}), "-protocol")
}

// long skips a slow test unless COTERIE_FULL or COTERIE_SOAK is 1.
func long(t *testing.T) {
	if os.Getenv("COTERIE_FULL") != "1" && os.Getenv("COTERIE_SOAK") != "1" {
		t.Skip("runs with COTERIE_FULL=1")
	}
}
