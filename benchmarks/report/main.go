// Command report measures the benchmarks, stores their samples in results.txt, and draws three documents from that file:
// RESULTS.md, sustained.svg, and the table in the repository's README.md.
//
//	go run -C benchmarks ./report                 # all families
//	go run -C benchmarks ./report Echo RaftCore   # only these families
//	go run -C benchmarks ./report -draw           # no measurement
//
// A family is one Benchmark function. benchmarks/README.md describes the method.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := command(ctx, coteriePlan(".."), os.Args[1:], os.Stdout)
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(os.Stderr, "report: %v\n", err)
		os.Exit(1)
	}
}

func command(ctx context.Context, p plan, args []string, progress io.Writer) error {
	flags := flag.NewFlagSet("report [flags] [FAMILY...]", flag.ContinueOnError)
	flags.SetOutput(progress)
	drawOnly := flags.Bool("draw", false, "measure nothing, and draw the documents from "+dataFile)
	except := flags.String("except", "", "`families`, separated by commas, that keep their stored samples")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if i := slices.IndexFunc(flags.Args(), func(arg string) bool { return strings.HasPrefix(arg, "-") }); i >= 0 {
		return fmt.Errorf("the flag %s must stand before the families", flags.Arg(i))
	}
	only := familyNames(flags.Args())
	left := familyNames(strings.FieldsFunc(*except, func(r rune) bool { return r == ',' }))
	if *drawOnly && len(only)+len(left) > 0 {
		return errors.New("-draw takes no families")
	}
	// This check comes first, so that a run does not end without a place for its table.
	if _, _, err := readmeAround(p.path(readmeFile)); err != nil {
		return fmt.Errorf("%w; the command is: go run -C benchmarks ./report", err)
	}
	data, err := load(p.path(dataFile))
	if err != nil {
		return err
	}
	if len(data.families) == 0 && (*drawOnly || len(only)+len(left) > 0) && hasFigures(p) {
		return fmt.Errorf("%s has no samples, so %s would lose its rows; restore the file from git, or measure all families", dataFile, resultsFile)
	}
	if !*drawOnly {
		r := run{plan: p, data: data, progress: progress}
		if err := r.measureAll(ctx, only, left); err != nil {
			return err
		}
		err = errors.Join(r.failures...)
	}
	return errors.Join(err, draw(p, data), checkHeadlines(p.headlines, data))
}

func hasFigures(p plan) bool {
	page, _ := os.ReadFile(p.path(resultsFile)) // a missing page has none
	return strings.Contains(string(page), "\n## Benchmark")
}

// familyNames accepts each name with or without its prefix "Benchmark".
func familyNames(args []string) (names []string) {
	for _, arg := range args {
		names = append(names, "Benchmark"+shortName(arg))
	}
	return names
}

func shortName(family string) string { return strings.TrimPrefix(family, "Benchmark") }
