package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/replication/consistency"
)

func TestEveryStoreStandsWhereItShould(t *testing.T) {
	j := judge{out: t.TempDir(), timeout: time.Minute}
	require.NoError(t, j.runs("", 2))
	for name, strongest := range map[string]string{
		"correct":        "linearizable register",
		"local-reads":    "sequential",
		"no-order":       "causal",
		"forgets-causes": "PRAM",
		"overtaking":     "read your writes, monotonic reads, writes follow reads, eventual convergence",
		"roaming":        "eventual convergence",
		"lossy":          "nothing that was asked",
		"serial":         "strict serializable",
		"snapshots":      "snapshot isolation",
		"blind-commit":   "read uncommitted",
		"live":           "no level",
	} {
		_, section, ok := strings.Cut(j.text.String(), name+": ")
		require.True(t, ok, name)
		section, _, _ = strings.Cut(section, "\n\n")
		require.Contains(t, section, "; strongest: "+strongest+"\n", name)
		page, err := os.ReadFile(filepath.Join(j.out, name+".html"))
		require.NoError(t, err)
		require.Contains(t, string(page), "<svg")
	}
	require.EqualError(t, j.runs("none", 1), `no store or database "none"; there are [correct local-reads no-order forgets-causes overtaking roaming lossy serial snapshots blind-commit live]`)
}

// Rules that keep more promise no less: of every seed.
func TestStoresKeepTheirPromises(t *testing.T) {
	for seed := range uint64(20) {
		j := judge{out: t.TempDir(), timeout: time.Minute}
		require.NoError(t, j.runs("correct", seed))
		require.Contains(t, j.text.String(), "strongest: linearizable register")
		j.text.Reset()
		require.NoError(t, j.runs("serial", seed))
		require.Contains(t, j.text.String(), "strongest: strict serializable")
		require.True(t, j.holds)
		j.text.Reset()
		require.NoError(t, j.runs("no-order", seed))
		require.Regexp(t, "strongest: (linearizable|sequential|causal)", j.text.String())
	}
}

func TestPublishedHistories(t *testing.T) {
	const directory = "../../replication/consistency/testdata/"
	for _, test := range []struct{ file, format, want string }{
		{"register.edn", "jepsen", "undecided: causal, PRAM, read your writes, monotonic reads, monotonic writes, writes follow reads\n  not sequential key-value store: no order"},
		{"listappend.edn", "jepsen-txn", "not serializable: write skew"},
		{"listappend.edn", "jepsen-txn", "client 0: read 1 [] append 2 1\n"}, // the value that the read returned
		{"porcupine-register.log", "porcupine", "strongest: linearizable key-value store"},
		{"history-v1.jsonl", "json", "malformed history"}, // its values are numbers
		{"register.edn", "xml", "unknown format"},
		{"empty.edn", "jepsen", "0 operations; nothing to judge"},
		{"empty.edn", "jepsen-txn", "0 transactions; nothing to judge"},
		{"empty.edn", "jepsen-multi-register", "0 operations; linearizable multi-register: nothing to judge"},
		{"mutex.edn", "jepsen-mutex", "not sequential key-value store: no order of the operations"},
		{"none", "json", "no such file"},
	} {
		j := judge{out: t.TempDir(), timeout: time.Minute}
		if err := j.file(directory+test.file, test.format); err != nil {
			j.text.WriteString(err.Error())
		}
		require.Contains(t, j.text.String(), test.want)
		require.Equal(t, test.format == "porcupine", j.holds, "the exit code of %s", test.file)
	}
}

func TestMultiRegisterHasAnInitialValue(t *testing.T) {
	const edn = `{:process 0 :type :invoke :f :txn :value [[:read :x nil]]} {:process 0 :type :ok :f :txn :value [[:read :x 0]]}`
	for initial, want := range map[string]string{"": "violated", "0": "holds"} {
		j := judge{out: t.TempDir(), timeout: time.Minute, initial: initial}
		require.NoError(t, j.multiRegister("zero", strings.NewReader(edn)))
		require.Contains(t, j.text.String(), "multi-register: "+want)
		require.Equal(t, want == "holds", j.holds)
	}
}

func TestUndecidedHistories(t *testing.T) {
	h := runStore(stores[0], 1, 5000)
	for i := range h {
		h[i].In = access{Kind: consistency.Write, Key: "x", Value: "same"} // repeated values need the slow search
	}
	j := judge{out: t.TempDir()} // without time to search
	require.NoError(t, j.registers("registers", h, consistency.KV()))
	require.NoError(t, j.txns("txns", runDatabase(databases[0], 1, 40)))
	require.Contains(t, j.text.String(), "5006 operations; undecided; at least eventual convergence\n  undecided: linearizable key-value store, sequential, causal")
	require.Contains(t, j.text.String(), "40 transactions; undecided\n")
	require.NotContains(t, j.text.String(), "strongest")
	require.False(t, j.holds)
	require.NotContains(t, j.text.String(), "not ")
	for _, name := range []string{"registers.html", "txns.html"} {
		page, err := os.ReadFile(filepath.Join(j.out, name))
		require.NoError(t, err)
		require.Contains(t, string(page), `<body class="undecided">`)
	}
}
