// Command mapreduce counts and sorts on workers that are for study: run real batches on Apache Spark, as spark.py does.
//
// The workers share one disk. A map task sorts its split in memory.
// A job survives the loss of workers, but not of the coordinator.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"iter"
	"os"
	"os/signal"
	"strconv"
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
	dir := flag.String("dir", "", "for child processes: the folder of the job")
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

// job is the user's part of a computation. A record is a line, and its key ends at the first tab.
// The functions get lines without the newline, and must not keep them. The caller checks for write errors.
type job struct {
	mapLine func(out, line []byte) []byte                           // appends records, each with a newline
	reduce  func(out *bufio.Writer, records iter.Seq[[]byte]) error // gets sorted records; also serves as the combiner
}

var jobs = map[string]job{"count": {appendWords, sumCounts}, "sort": {appendLine, copyRecords}}

func appendWords(out, line []byte) []byte {
	for word := range bytes.FieldsSeq(line) {
		out = append(append(out, word...), "\t1\n"...)
	}
	return out
}

func sumCounts(out *bufio.Writer, records iter.Seq[[]byte]) error {
	var key []byte // includes the tab, so that keys have the order of their records
	var sum uint64
	flush := func() {
		if key != nil {
			_, _ = fmt.Fprintf(out, "%s%d\n", key, sum)
		}
	}
	for record := range records {
		end := bytes.IndexByte(record, '\t') + 1
		count, err := strconv.ParseUint(string(record[end:]), 10, 64)
		switch order := bytes.Compare(record[:end], key); {
		case end == 0 || err != nil:
			return fmt.Errorf("record %.80q must have a key, a tab and a count", record)
		case order < 0:
			return fmt.Errorf("record %.80q is out of order; pass the input through LC_ALL=C sort", record)
		case order > 0:
			flush()
			key, sum = append(key[:0], record[:end]...), 0
		case sum+count < sum:
			return fmt.Errorf("record %.80q makes the sum exceed 64 bits", record)
		}
		sum += count
	}
	flush()
	return nil
}

func appendLine(out, line []byte) []byte { return append(append(out, line...), '\n') }

func copyRecords(out *bufio.Writer, records iter.Seq[[]byte]) error {
	for record := range records {
		_, _ = out.Write(record)
		_ = out.WriteByte('\n')
	}
	return nil
}

// filter runs one half of the job for another engine, which does the shuffle.
func (j job) filter(role string, r io.Reader, w io.Writer) (err error) {
	in, out := scanLines(r), bufio.NewWriter(w)
	switch role {
	case "map":
		for err == nil && in.Scan() {
			_, err = out.Write(j.mapLine(out.AvailableBuffer(), in.Bytes()))
		}
	case "reduce":
		err = j.reduce(out, merge(in))
	default:
		err = fmt.Errorf("-role is %q, and must be map or reduce", role)
	}
	return cmp.Or(in.Err(), err, out.Flush())
}
