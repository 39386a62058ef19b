package main

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

const (
	ratioLegend = "A ratio over 1 means that coterie is better. It is the median of at least five alternating pairs, with their range in brackets."
	pictureText = "p99 of a Raft commit over the offered rate"
)

func readmeSection(headlines []headline, data *store, withPicture bool) string {
	var b strings.Builder
	var shown []*family
	fmt.Fprintf(&b, "\n%s\n\n| work and set-up | coterie | best peer | ratio |\n|---|--:|--:|---|\n", ratioLegend)
	for _, h := range headlines {
		if f := data.family(h.family); h.readme {
			fmt.Fprintf(&b, "| %s | %s |\n", h.label, stacked(h, f, readmeCells))
			shown = append(shown, f)
		}
	}
	fmt.Fprintf(&b, "\n%s\n\n", machines(shown))
	if withPicture {
		fmt.Fprintf(&b, "![%s](%s)\n\n", pictureText, pictureFile)
	}
	return b.String()
}

func resultsPage(headlines []headline, data *store, withPicture bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Benchmark results\n\n%s\n", ratioLegend)
	fmt.Fprintf(&b, "`go run -C benchmarks ./report` drew this page from [%[1]s](%[1]s). ", path.Base(dataFile))
	b.WriteString("[README.md](README.md) has the method and the baselines.\n")
	b.WriteString("Where two columns do different work, a note above their table says so.\n\n")
	b.WriteString("| primitive | work | coterie | ratio to each peer or baseline |\n|---|---|--:|---|\n")
	for _, h := range headlines {
		label := h.label
		if data.families[h.family] != nil {
			label = link(label, h.family)
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", h.primitive, label, stacked(h, data.family(h.family), headlineCells))
	}
	families := slices.SortedFunc(maps.Values(data.families), func(a, b *family) int { return strings.Compare(a.name, b.name) })
	writeWins(&b, families)
	writeGaps(&b, families, data.problems)
	fmt.Fprintf(&b, "\n## All rows\n\n%s\n\n", machines(families))
	b.WriteString("A cell with a range is the median of several samples. Each other cell is one short sample, which can be wrong by a factor of two.\n")
	for _, f := range families {
		writeFamily(&b, f)
		if f.name == sustained && withPicture {
			fmt.Fprintf(&b, "\n![%s](%s)\n", pictureText, path.Base(pictureFile))
		}
	}
	writeVersions(&b, families)
	return b.String()
}

// stacked returns the cells of a headline. Each cell has one line for each unit.
func stacked(h headline, f *family, cells func(headline, *family) string) string {
	row := strings.Split(cells(h, f), " | ")
	if h.secondUnit != "" {
		h.unit = h.secondUnit
		for i, line := range strings.Split(cells(h, f), " | ") {
			row[i] += "<br>" + line
		}
	}
	return strings.Join(row, " | ")
}

// readmeCells returns three cells: the figure of the subject, the best peer with its figure, and their ratio.
// It also names each peer without a ratio, because that peer might have been the best.
func readmeCells(h headline, f *family) string {
	var peers []string
	var ratio string
	if best, ok := h.bestPeer(f); ok {
		peers = append(peers, figure(h, f, best.peer))
		ratio = ratioText(best.ratio)
	}
	for _, c := range h.compare(f) {
		if isPeer(c.peer) && c.gap != "" {
			peers = append(peers, c.peer+" "+string(c.gap))
		}
	}
	return figure(h, f, h.own()) + " | " + strings.Join(peers, "; ") + " | " + ratio
}

// headlineCells returns two cells: the figure of the subject, and its ratios to all peers and baselines.
func headlineCells(h headline, f *family) string {
	var ratios []string
	for _, c := range h.compare(f) {
		if c.gap != "" {
			ratios = append(ratios, c.peer+" "+string(c.gap))
		} else {
			ratios = append(ratios, c.peer+" "+ratioText(c.ratio)+overloadNote(f, h.work, c.peer))
		}
	}
	return figure(h, f, h.own()) + " | " + strings.Join(ratios, "; ")
}

// figure returns the median of one column, or nothing if the column has no samples. It names each column except coterie.
func figure(h headline, f *family, impl string) string {
	s := summarize(f.values(h.work, impl, h.unit))
	if s.n == 0 {
		return ""
	}
	text := readable(s.median, h.unit)
	if s.high > 2*s.low { // The median alone would hide this spread.
		_, format := tableUnit(h.unit)
		text += s.bounds(format)
	}
	text += overloadNote(f, h.work, impl)
	if impl == ours {
		return text
	}
	return impl + ": " + text
}

func ratioText(r summary) string { return "**" + factor(r.median) + "**" + r.bounds(factor) }

func overloadNote(f *family, work, impl string) string {
	if f.overloaded(work, impl) {
		return ", overloaded"
	}
	return ""
}

func writeWins(b *strings.Builder, families []*family) {
	b.WriteString("\n## Where a peer wins\n\nThese are all rows with a ratio under 1 in their main unit. A † marks a single sample, which may be noise.\n\n")
	for _, f := range families {
		wins := f.wins()
		if len(wins) == 0 {
			continue
		}
		fmt.Fprintf(b, "- %s", link(shortName(f.name), f.name))
		for i, w := range wins {
			newUnit := i == 0 || w.unit != wins[i-1].unit
			if newUnit {
				name, _ := tableUnit(w.unit)
				fmt.Fprintf(b, ", in %s:", name)
			}
			switch {
			case !newUnit && w.work == wins[i-1].work:
				b.WriteString(",")
			case !newUnit:
				fmt.Fprintf(b, "; `%s`", w.work)
			case w.work != "":
				fmt.Fprintf(b, " `%s`", w.work)
			}
			fmt.Fprintf(b, " %s %s%s", w.peer, factor(w.ratio.median), w.ratio.bounds(factor))
			if w.ratio.n == 1 {
				b.WriteString("†")
			}
		}
		b.WriteString("\n")
	}
}

// writeGaps names everything that did not run, with the reason.
func writeGaps(b *strings.Builder, families []*family, problems map[string]string) {
	var lines []string
	for _, subject := range slices.Sorted(maps.Keys(problems)) {
		lines = append(lines, fmt.Sprintf("- `%s` keeps the rows of an earlier run, if any: `` %s ``", subject, problems[subject]))
	}
	for _, f := range families {
		for _, s := range f.skips {
			lines = append(lines, fmt.Sprintf("- `%s`: %s", s.name, s.reason))
		}
	}
	if len(lines) == 0 {
		lines = []string{"Nothing was skipped."}
	}
	fmt.Fprintf(b, "\n## Skipped\n\n%s\n", strings.Join(lines, "\n"))
}

func writeFamily(b *strings.Builder, f *family) {
	fmt.Fprintf(b, "\n## %s\n\n", f.name)
	impls := f.impls()
	if len(impls) == 0 {
		b.WriteString("All rows were [skipped](#skipped).\n")
		return
	}
	for _, note := range notes[f.name] {
		fmt.Fprintf(b, "- %s\n", note)
	}
	if len(notes[f.name]) > 0 {
		b.WriteString("\n")
	}
	fmt.Fprintf(b, "| work | unit | %s |\n|---|---|%s\n", strings.Join(impls, " | "), strings.Repeat("--:|", len(impls)))
	for _, work := range f.works() {
		for _, unit := range f.units(work) {
			name, _ := tableUnit(unit)
			fmt.Fprintf(b, "| %s | %s |", work, name)
			for _, impl := range impls {
				fmt.Fprintf(b, " %s |", cell(f, work, impl, unit))
			}
			b.WriteString("\n")
		}
	}
}

func cell(f *family, work, impl, unit string) string {
	s := summarize(f.values(work, impl, unit))
	if s.n == 0 {
		if _, ok := f.skipped(f.row(work, impl)); ok {
			return "skipped"
		}
		return ""
	}
	_, format := tableUnit(unit)
	text := format(s.median) + s.bounds(format)
	if unit == "commits/s" {
		text += overloadNote(f, work, impl)
	}
	return text
}

// machines describes where and when the families ran. If they ran on several machines, it names the families of each further one.
func machines(families []*family) string {
	groups := map[string][]*family{}
	for _, f := range families {
		if len(f.samples) > 0 {
			machine := fmt.Sprintf("%s cores of %s, %s", f.setup["cores"], f.setup["cpu"], f.setup["go"])
			if files := f.setup["files"]; files != "" {
				machine += ", with files " + files
			}
			groups[machine] = append(groups[machine], f)
		}
	}
	order := slices.Sorted(maps.Keys(groups))
	slices.SortStableFunc(order, func(a, b string) int { return len(groups[b]) - len(groups[a]) })
	var sentences []string
	for i, machine := range order {
		var names, dates []string
		for _, f := range groups[machine] {
			names = appendNew(names, shortName(f.name))
			dates = append(dates, f.setup["date"])
		}
		subject := "Measured"
		if i > 0 {
			subject = strings.Join(names, ", ") + ": measured"
		}
		period := strings.Join(appendNew([]string{slices.Min(dates)}, slices.Max(dates)), " to ")
		sentences = append(sentences, fmt.Sprintf("%s on %s, %s.", subject, machine, period))
	}
	return strings.Join(sentences, "\n")
}

func writeVersions(b *strings.Builder, families []*family) {
	fmt.Fprintf(b, "\n## Versions\n\n[%[1]s](%[1]s) has the versions for each family.\n\n", path.Base(dataFile))
	for _, key := range []string{"modules", "programs"} {
		var all []string
		for _, f := range families {
			all = append(all, strings.Fields(f.setup[key])...)
		}
		slices.Sort(all)
		if len(all) > 0 {
			fmt.Fprintf(b, "- The %s: `%s`\n", key, strings.Join(slices.Compact(all), "`, `"))
		}
	}
}

func link(text, family string) string { return fmt.Sprintf("[%s](#%s)", text, strings.ToLower(family)) }

// bounds returns the range in brackets, or nothing for one sample.
func (s summary) bounds(format func(float64) string) string {
	if s.n < 2 {
		return ""
	}
	return fmt.Sprintf(" (%s–%s)", format(s.low), format(s.high))
}
