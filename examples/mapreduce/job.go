package main

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"iter"
	"strconv"
)

// job is the user's part of a computation. A record is a line, and its key ends at the first tab.
// The functions get lines without the newline, and must not keep them. The caller checks for write errors.
type job struct {
	mapLine func(out, line []byte) []byte                           // appends records, each with a newline
	reduce  func(out *bufio.Writer, records iter.Seq[[]byte]) error // gets sorted records; also serves as the combiner
}

var jobs = map[string]job{"count": {appendWords, sumCounts}, "sort": {appendLine, copyRecords}}

func appendWords(out, line []byte) []byte {
	for word := range bytes.FieldsSeq(bytes.TrimPrefix(line, []byte("\uFEFF"))) { // Spark drops a byte order mark too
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
