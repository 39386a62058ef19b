package conditions

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite docs/guarantees.md")

var rows = []row{
	slowRow, killRow, linkRow, diskRow, folderRow, addressRow, settingsRow, inputRow, stateRow, damageRow, silenceRow, fullRow,
	clockRow, callsRow, closeRow,
}

// absent says why a row does not apply to a package that lacks a feature.
var absent = []struct {
	feature
	reason string
}{
	{peers, "It has no peers."},
	{journal, "It has no disk."},
	{snapshots, "It sends no snapshot from a file."},
	{state, "It has no state that a late node must fetch."},
	{wallClock, "It takes no wall clock that the test can set."},
}

// notes lists sentences in the order of their first use, each with its packages.
type notes struct {
	sentences []string
	packages  map[string][]string
}

func (n *notes) add(sentence, pkg string) {
	if n.packages == nil {
		n.packages = map[string][]string{}
	}
	if n.packages[sentence] == nil {
		n.sentences = append(n.sentences, sentence)
	}
	n.packages[sentence] = append(n.packages[sentence], "`"+pkg+"`")
}

func (n *notes) write(page *strings.Builder, row int) {
	for _, sentence := range n.sentences {
		fmt.Fprintf(page, "| %d | %s | %s |\n", row, strings.Join(n.packages[sentence], ", "), sentence)
	}
}

// cell returns the verdict of a package in a row, and adds its reasons to the notes.
func cell(a *adapter, r row, faults, reasons *notes) string {
	name := shortName(a.name)
	if r.number == settingsRow.number && len(a.settings) == 0 {
		reasons.add("It has no settings.", name)
		return "–"
	}
	if len(r.of(a)) == 0 {
		for _, x := range absent {
			if r.scenarios(a)[0].needs&^a.has&x.feature != 0 {
				reasons.add(x.reason, name)
				return "–"
			}
		}
		panic(fmt.Sprintf("no scenario of row %d applies to %s, and the list absent has no reason", r.number, a.name))
	}
	verdict := "holds"
	for _, f := range failing {
		if f.pkg == name && f.row == r.number {
			faults.add(f.effect+pick(f.mode == someRuns, " Only some runs show it."), name)
			verdict = "**fails**"
		}
	}
	return verdict
}

const introduction = `# Guarantees under hard conditions

The tests of ` + "`internal/conditions`" + ` run whole Nodes through the conditions below, in virtual time. They also write this page.
A group has three nodes, or four if it is Byzantine. Some scenarios use five or seven. ` + "`mvcc`, `locking`, `saga`, `cache`, `stream` and the `Fence` of `lock`" + ` have one. Disks and links are simulated in memory.

- The replicas run a ` + "`kv.Store`. `kv`, `mq`, `ot` and `leased`" + ` run on Raft.
- ` + "All nodes of `embed` have `Found` and `Join`. A write is one `Commit` of a key and a message." + `
- ` + "`chain` and `primarybackup` have a master that never fails, and `heartbeat` as their detector. `primarybackup` runs in the mode `Sync`." + `
- With a lock or an election, a write uses a fenced resource. With a commit protocol it is a transaction of the connected nodes.
- ` + "`twophase` has `Config.Peers`, and `heartbeat`, `broadcast/gossip`, `dgc` and `rpc` have a `Group`." + `
- In rows 4 to 8 and 12 a node may refuse, with an error or a warning that names the cause.

## Conditions

| row | condition | demand |
|---|---|---|
`

func page() string {
	var p strings.Builder
	p.WriteString(introduction)
	head := "| package |"
	for _, r := range rows {
		fmt.Fprintf(&p, "| %d | %s | %s |\n", r.number, r.condition, r.demand)
		head += fmt.Sprintf(" %d |", r.number)
	}
	fmt.Fprintf(&p, "\n## Results\n\nA dash means that the row does not apply.\n\n%s\n|%s\n", head, strings.Repeat("---|", len(rows)+1))
	faults, reasons := make([]notes, len(rows)), make([]notes, len(rows))
	for _, a := range adapters {
		fmt.Fprintf(&p, "| `%s` |", a.name)
		for i, r := range rows {
			fmt.Fprintf(&p, " %s |", cell(a, r, &faults[i], &reasons[i]))
		}
		p.WriteString("\n")
	}
	p.WriteString("\n## Cells that fail\n\n| row | packages | effect |\n|---|---|---|\n")
	for i, r := range rows {
		faults[i].write(&p, r.number)
	}
	p.WriteString("\n## Cells that do not apply\n\n| row | packages | reason |\n|---|---|---|\n")
	for i, r := range rows {
		reasons[i].write(&p, r.number)
	}
	return p.String()
}

// The page follows from the adapters and the list of faults. The tests of the rows compare that list with the results.
func TestPageShowsTheResults(t *testing.T) {
	const file = "../../docs/guarantees.md"
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(page()), 0o644))
	}
	stored, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, page(), string(stored), "run: go test ./internal/conditions -run Page -update")
}

func TestPageListsOnlyScenariosThatRun(t *testing.T) {
	for _, f := range failing {
		i := slices.IndexFunc(adapters, func(a *adapter) bool { return shortName(a.name) == f.pkg })
		require.GreaterOrEqual(t, i, 0, "%s has no adapter", f.pkg)
		for name := range strings.SplitSeq(f.scenarios, ", ") {
			runs := slices.ContainsFunc(rows[f.row-1].of(adapters[i]), func(s scenario) bool { return s.name == name })
			require.True(t, runs, "%s has no scenario %q in row %d", f.pkg, name, f.row)
		}
	}
}
