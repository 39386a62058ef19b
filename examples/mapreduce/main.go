// Command mapreduce counts and sorts on workers that are for study: run real batches on Apache Spark, as spark.py does.
//
// The workers share one disk. A map task sorts its split, which ends at a newline, in memory.
// A job survives the loss of workers, but not of the coordinator.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

const about = `Mapreduce gives map and reduce tasks to worker processes through a queue. Without flags it compares
combiners, compression, splitters, backup tasks and numbers of workers. It also takes your files:
  mapreduce -job sort -in lines.txt -out sorted.txt
  mapreduce -role map <book.txt | LC_ALL=C sort | mapreduce -role reduce`

func main() {
	cfg := config{Combine: true, Backups: true}
	flag.StringVar(&cfg.Job, "job", "count", "count (words between white space) or sort (lines, by their bytes)")
	flag.StringVar(&cfg.In, "in", "", "the input file, which must not change during the job")
	flag.StringVar(&cfg.Out, "out", "", "the output file, which is replaced when the job has succeeded")
	flag.IntVar(&cfg.Workers, "workers", 2, "the number of worker processes, 1 to 64")
	role := flag.String("role", "", "map or reduce: filter standard input into lines of key, tab and value")
	broker := flag.String("broker", "", "for child processes: the address of the queue")
	dir := flag.String("dir", "", "for child processes: the directory of the job")
	delay := flag.Duration("delay", 0, "for child processes: the pause before each task")
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	var err error
	switch j, known := jobs[cfg.Job]; {
	case flag.NArg() > 0:
		err = fmt.Errorf("unexpected argument %q; see -h", flag.Arg(0))
	case !known:
		err = fmt.Errorf("-job is %q, and must be count or sort", cfg.Job)
	case *broker != "":
		err = runWorker(*broker, *dir, *delay)
	case *role != "" && cfg.In == "" && cfg.Out == "":
		err = j.filter(*role, os.Stdin, os.Stdout)
	case flag.NFlag() == 0:
		err = compare(untilSignal(), experiments, generate(200_000))
	case *role != "" || cfg.In == "" || cfg.Out == "":
		err = errors.New("give either -role, or both -in and -out")
	case cfg.Workers < 1 || cfg.Workers > 64:
		err = fmt.Errorf("-workers is %d, and must be 1 to 64", cfg.Workers)
	default:
		_, err = run(untilSignal(), cfg)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "mapreduce:", err)
		os.Exit(1)
	}
}

func untilSignal() context.Context {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	context.AfterFunc(ctx, stop) // a second signal ends the program at once
	return ctx
}
