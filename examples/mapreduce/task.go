package main

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/flate"
	"errors"
	"io"
	"iter"
	"math"
	"os"
	"slices"
	"time"
)

// task is a map task if it has Splitters, and a reduce task otherwise.
type task struct {
	config
	From, To  int64    // map: the split, in bytes of the input
	Splitters [][]byte // map: the upper bound of each part but the last
	Runs      []string // reduce: one sorted file of each map task
}

// result describes one attempt. Each attempt writes files of its own, so attempts cannot disturb each other.
type result struct {
	Files []string // a map task writes one file for each part
	Bytes int64
	Took  time.Duration
}

func (t task) runMap(dir string) (r result, err error) {
	f, err := os.Open(t.In)
	if err != nil {
		return r, err
	}
	defer f.Close() //nolint:errcheck // only read
	j, mapped := jobs[t.Job], make([]byte, 0, t.To-t.From+1)
	split := &io.LimitedReader{R: io.NewSectionReader(f, t.From, t.To), N: t.To - t.From}
	in := scanLines(split)
	for in.Scan() {
		mapped = j.mapLine(mapped, in.Bytes())
	}
	if split.N > 0 {
		return r, cmp.Or(in.Err(), errors.New("the input has shrunk during the job"))
	}
	parts := make([][][]byte, len(t.Splitters)+1)
	for line := range bytes.Lines(mapped) {
		record := line[:len(line)-1]
		i, _ := slices.BinarySearchFunc(t.Splitters, record, bytes.Compare)
		parts[i] = append(parts[i], record)
	}
	if !t.Combine {
		j.reduce = copyRecords
	}
	for _, records := range parts {
		slices.SortFunc(records, bytes.Compare)
		if err := r.addFile(dir, j, slices.Values(records), t.Compress); err != nil {
			return r, err
		}
	}
	return r, in.Err()
}

func (t task) runReduce(dir string) (r result, err error) {
	var runs []*bufio.Scanner
	for _, name := range t.Runs {
		f, err := os.Open(name)
		if err != nil {
			return r, err
		}
		defer f.Close() //nolint:errcheck // only read
		var in io.Reader = f
		if t.Compress {
			in = flate.NewReader(f)
		}
		runs = append(runs, scanLines(in))
	}
	err = r.addFile(dir, jobs[t.Job], merge(runs...), false)
	for _, run := range runs {
		err = cmp.Or(run.Err(), err)
	}
	return r, err
}

// addFile reduces the records into a new file.
func (r *result) addFile(dir string, j job, records iter.Seq[[]byte], compress bool) error {
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return err
	}
	out, finish := bufio.NewWriterSize(f, 64<<10), func() error { return nil }
	if compress {
		packer, _ := flate.NewWriter(f, flate.BestSpeed) // the level is valid
		out, finish = bufio.NewWriter(packer), packer.Close
	}
	err = cmp.Or(j.reduce(out, records), out.Flush(), finish())
	size, seekErr := f.Seek(0, io.SeekCurrent)
	r.Files, r.Bytes = append(r.Files, f.Name()), r.Bytes+size
	return cmp.Or(err, seekErr, f.Close())
}

// scanLines reads lines of any length. Unlike [bufio.ScanLines], it keeps carriage returns.
func scanLines(r io.Reader) *bufio.Scanner {
	s := bufio.NewScanner(r)
	s.Buffer(make([]byte, 64<<10), math.MaxInt)
	s.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		if line, rest, found := bytes.Cut(data, []byte("\n")); found || (atEOF && len(line) > 0) {
			return len(data) - len(rest), line, nil
		}
		return 0, nil, nil
	})
	return s
}

// merge yields the lines of sorted runs in order. The caller checks the errors of the scanners.
func merge(runs ...*bufio.Scanner) iter.Seq[[]byte] {
	byLine := func(a, b *bufio.Scanner) int { return bytes.Compare(a.Bytes(), b.Bytes()) }
	return func(yield func([]byte) bool) {
		open := slices.DeleteFunc(slices.Clone(runs), func(run *bufio.Scanner) bool { return !run.Scan() })
		slices.SortFunc(open, byLine)
		for len(open) > 0 && yield(open[0].Bytes()) {
			least := open[0]
			open = slices.Delete(open, 0, 1)
			if least.Scan() {
				i, _ := slices.BinarySearchFunc(open, least, byLine)
				open = slices.Insert(open, i, least)
			}
		}
	}
}
