package main

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/coterie-go/coterie/quorum/plan"
)

// The first experiment of each job has one worker, and gives the expected output.
var experiments = []config{
	{name: "speed-up", Job: "count", Workers: 1},
	{name: "speed-up", Job: "count", Workers: 2},
	{name: "speed-up", Job: "count", Workers: 4},
	{name: "flate", Job: "count", Workers: 2, Compress: true},
	{name: "combiner", Job: "count", Workers: 2, Combine: true},
	{name: "combiner and flate", Job: "count", Workers: 2, Combine: true, Compress: true},
	{name: "sampled splitters", Job: "sort", Workers: 1},
	{name: "sampled splitters", Job: "sort", Workers: 4},
	{name: "leading digits", Job: "sort", Workers: 4, ByDigits: true},
	{name: "one slow", Job: "sort", Workers: 4, Slow: time.Second},
	{name: "one slow, backups", Job: "sort", Workers: 4, Slow: time.Second, Backups: true},
}

// compare runs the experiments on one input, and prints a row for each.
func compare(ctx context.Context, experiments []config, input []byte) (err error) {
	dir, err := os.MkdirTemp("", "mapreduce")
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, os.RemoveAll(dir)) }()
	in, out := filepath.Join(dir, "in"), filepath.Join(dir, "out")
	if err := os.WriteFile(in, input, 0o600); err != nil {
		return err
	}
	var expected []byte
	var alone report
	fmt.Println("job    workers  shuffled bytes  largest part/mean  backups  seconds  experiment")
	for _, e := range experiments {
		e.In, e.Out = in, out
		r, err := run(ctx, e)
		output, readErr := os.ReadFile(out)
		if err := cmp.Or(err, readErr); err != nil {
			return err
		}
		if e.Job == "sort" && len(output) != len(input) {
			return fmt.Errorf("%s: the sorted output has %d of %d bytes", e.name, len(output), len(input))
		}
		if e.Workers == 1 {
			expected, alone = output, r
		} else if !bytes.Equal(output, expected) {
			return fmt.Errorf("%s, %s: the output differs from the output of one worker", e.Job, e.name)
		}
		if e.name == "speed-up" {
			serial := 1 - alone.inTasks.Seconds()/alone.took.Seconds()
			e.name = fmt.Sprintf("speed-up %.2f, Amdahl %.2f", alone.took.Seconds()/r.took.Seconds(), plan.Amdahl(e.Workers, serial))
		}
		skew := float64(r.largestBytes) * partCount / float64(len(output))
		fmt.Printf("%-5s %8d %15d %18.2f %8d %8.2f  %s\n", e.Job, e.Workers, r.shuffledBytes, skew, r.backups, r.took.Seconds(), e.name)
	}
	fmt.Printf("All outputs agree. Amdahl's law assumes a free core for each worker. Cores here: %d.\n", runtime.GOMAXPROCS(0))
	return nil
}

// generate returns lines of ten numbers. Small numbers and low leading digits are frequent, as in real data.
func generate(lines int) (text []byte) {
	random := rand.New(rand.NewPCG(1, 2))
	for range lines {
		for range 10 {
			text = fmt.Appendf(text, "%d ", int(math.Pow(10_000, random.Float64())))
		}
		text = append(text, '\n')
	}
	return text
}
