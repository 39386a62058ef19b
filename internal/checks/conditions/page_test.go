package conditions

import (
	_ "embed"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "rewrite docs/conditions.md")

var rows = []row{
	slowRow, killRow, linkRow, diskRow, directoryRow, addressRow, settingsRow, inputRow, stateRow, damageRow, silenceRow, fullRow,
	clockRow, callsRow, closeRow, transportRow, drillRow, restoreRow, firstRow, turnoverRow, saturationRow, adminRow, stopRow,
	ageRow, quietRow, wrapperRow,
}

// absent says why a row does not apply to a package that lacks a feature.
var absent = []struct {
	feature
	reason string
}{
	{peers, "no peers"},
	{journal, "no disk"},
	{snapshots, "no stored snapshot to send"},
	{state, "no state that a late node must fetch"},
	{wallClock, "no wall clock that the test can set"},
	{leads, "no leader"},
}

// tunings has the heading and the text for each reason to change settings.
var tunings = []struct {
	tuning
	title, text string
}{
	{usual, "Always set", "Without this, trees are compared only on demand."},
	{far, "Slow links", "`Open` makes a dozen calls in a row, which can take longer than its default of 10 s."},
	{slowDisks, "Slow disks", "A response waits for a sync. If each sync takes 2 s, the default timeouts of these packages are too short."},
	{
		named, "A named group",
		"Without these, two groups mix their data, and `twophase` misses a lost journal. Give each group its own name or secret.",
	},
	{replaced, "Two faults", "The scenario of the manual's steps has a dead node beside the lost disk."},
	{restored, "After a restore", "These are a part of the manual's steps."},
	{
		small, "Small logs",
		"These make a snapshot due, or fill a queue, after a few writes. With `-full`, conditions 9 and 11 also run on the default sizes.",
	},
	{aged, "Short memory", "These let a minute stand for weeks, and keep finished work from counting as state."},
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
	n.packages[sentence] = append(n.packages[sentence], pkg)
}

// write takes a format for the packages and their sentence.
func (n *notes) write(page *strings.Builder, format string) {
	for _, sentence := range n.sentences {
		fmt.Fprintf(page, format, codeList(n.packages[sentence]), sentence)
	}
}

func codeList(names []string) string { return "`" + strings.Join(names, "`, `") + "`" }

// untested says why no scenario of a row applies to a package, or returns "".
func untested(a *adapter, r row) string {
	if len(r.of(a)) > 0 {
		return ""
	}
	if r.number == turnoverRow.number {
		return "fixed members"
	}
	if r.number == adminRow.number {
		return "no journal, or no such call of their own"
	}
	if len(r.scenarios(a)) == 0 {
		return "no settings"
	}
	for _, x := range absent {
		if r.scenarios(a)[0].needs&^a.has&x.feature != 0 {
			return x.reason
		}
	}
	panic(fmt.Sprintf("no scenario of row %d applies to %s, and the list absent has no reason", r.number, a.name))
}

func (r row) write(page *strings.Builder) {
	fmt.Fprintf(page, "\n### %d. %s\n\n%s\n\n- **Holds:** %s\n", r.number, r.title, r.condition, r.demand)
	var links []string
	for _, x := range tunings {
		if title := strings.ToLower(x.title); r.tunings&x.tuning != 0 {
			links = append(links, fmt.Sprintf("[%s](#%s)", title, strings.ReplaceAll(title, " ", "-")))
		}
	}
	if links != nil {
		fmt.Fprintf(page, "- **Settings:** %s.\n", strings.Join(links, ", "))
	}
	for _, f := range failing {
		if f.row != r.number {
			continue
		}
		verdict := "**Fails** for"
		if f.mode == beyondLimit {
			verdict = "**Limit** of"
		}
		fmt.Fprintf(page, "- %s %s. %s\n", verdict, codeList(strings.Fields(f.packages)), f.effect)
	}
	for _, limit := range limits[r.number] {
		fmt.Fprintf(page, "- **Limit:** %s\n", limit)
	}
	var skipped notes
	for _, a := range adapters {
		if reason := untested(a, r); reason != "" && a.has&peers != 0 {
			skipped.add(reason, a.shortName())
		}
	}
	skipped.write(page, "- Not tested for %s: %s.\n")
}

// tunedFields starts a node, and returns the fields that its adapter sets for one reason.
func tunedFields(t *testing.T, a *adapter, reason tuning) (fields []string) {
	play(t, a, scenario{run: func(g *group) {
		g.tuning = reason
		g.limit = shortMessage
		g.start(g.ids[0])
		fields = slices.Compact(slices.Sorted(slices.Values(g.process(g.ids[0]).tunedFields)))
		fail(checked)
	}}, reason)
	return fields
}

func (a *adapter) model() string {
	switch {
	case strings.HasPrefix(a.name, "lock/"), strings.HasPrefix(a.name, "consensus/election/"):
		return "none; the judge checks their fencing tokens"
	case a.name == "membership/heartbeat":
		return "none; the judge checks its list of live members"
	case a.has&eventual != 0:
		return "eventual: a read gives a written value or none, and within 30 s the newest one"
	case a.has&regular != 0:
		return "regular: a read gives the newest acknowledged write, or a concurrent one"
	case a.has&peers == 0:
		return "linearizable, in one process; conditions about peers do not apply"
	}
	return "linearizable"
}

//go:embed introduction.txt
var introduction string

func page(t *testing.T) string {
	var p strings.Builder
	p.WriteString(introduction)
	var models notes
	for _, a := range adapters {
		models.add(a.model(), a.shortName())
	}
	models.write(&p, "| %s | %s |\n")
	p.WriteString("\n## Conditions\n\nEach condition holds for all these packages with their default settings, unless its list says otherwise.\n")
	for _, r := range rows {
		r.write(&p)
	}
	p.WriteString("\n## Settings\n")
	for _, x := range tunings {
		fmt.Fprintf(&p, "\n### %s\n\n%s\n\n| packages | fields of Config |\n|---|---|\n", x.title, x.text)
		var settings notes
		for _, a := range adapters {
			if fields := tunedFields(t, a, x.tuning); len(fields) > 0 {
				settings.add(codeList(fields), a.shortName())
			}
		}
		settings.write(&p, "| %s | %s |\n")
	}
	return p.String()
}

// The page follows from the adapters and the list of faults. The tests of the rows compare that list with the results.
func TestPageShowsTheResults(t *testing.T) {
	const file = "../../../docs/conditions.md"
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(page(t)), 0o644))
	}
	stored, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, page(t), string(stored), "run: go test ./internal/checks/conditions -run Page -update")
}

// docs/guarantees.md has a line for each row, and says that only packages for study fail.
func TestSummaryAgreesWithTheResults(t *testing.T) {
	summary, err := os.ReadFile("../../../docs/guarantees.md")
	require.NoError(t, err)
	for _, r := range rows {
		require.Contains(t, string(summary), fmt.Sprintf("| [%s](conditions.md#%d-", r.title, r.number))
	}
	for _, f := range failing {
		if f.mode != beyondLimit {
			require.Contains(t, f.effect, "for study", "name this failure of %s in the summary", f.packages)
		}
	}
}

func TestPageListsOnlyScenariosThatRun(t *testing.T) {
	for _, f := range failing {
		for pkg := range strings.FieldsSeq(f.packages) {
			i := slices.IndexFunc(adapters, func(a *adapter) bool { return a.shortName() == pkg })
			require.GreaterOrEqual(t, i, 0, "%s has no adapter", pkg)
			for name := range strings.SplitSeq(f.scenarios, ", ") {
				runs := slices.ContainsFunc(rows[f.row-1].of(adapters[i]), func(s scenario) bool { return s.name == name })
				require.True(t, runs, "%s has no scenario %q in row %d", pkg, name, f.row)
			}
		}
	}
}
