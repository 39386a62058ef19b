package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/coterie-go/coterie/consensus/mq"
)

// config describes one run of a job.
type config struct {
	name              string // the label of an experiment
	Job, In, Out      string
	Workers           int
	Combine, Compress bool          // map tasks reduce their output, or pack it with flate
	ByDigits          bool          // the leading digits choose the part, instead of sampled splitters
	Backups           bool          // after a silence of twice the longest task, idle workers repeat the open tasks
	Slow              time.Duration // the pause of the first worker before each task
}

// report has the measurements of one run.
type report struct {
	shuffledBytes, largestBytes int64
	backups                     int
	took, inTasks               time.Duration
}

func run(ctx context.Context, cfg config) (r report, err error) {
	start := time.Now()
	if _, err := os.Stat(filepath.Dir(cfg.Out)); err != nil {
		return r, fmt.Errorf("-out: %w", err)
	}
	for _, name := range []string{cfg.In, cfg.Out} {
		if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() || !utf8.ValidString(name) {
			return r, fmt.Errorf("%q must be a regular file, with a name in UTF-8", name)
		}
	}
	mapTasks, err := split(cfg)
	if err != nil {
		return r, fmt.Errorf("-in: %w", err)
	}
	err = withCluster(ctx, cfg, func(ctx context.Context, broker mq.Broker) error {
		mapped, err := runPhase(ctx, broker, "map", mapTasks, &r)
		if err != nil {
			return err
		}
		reduceTasks := slices.Repeat([]task{{config: cfg}}, partCount)
		for _, m := range mapped {
			r.shuffledBytes += m.Bytes
			for i, file := range m.Files {
				reduceTasks[i].Runs = append(reduceTasks[i].Runs, file)
			}
		}
		parts, err := runPhase(ctx, broker, "reduce", reduceTasks, &r)
		if err != nil {
			return err
		}
		r.largestBytes = slices.MaxFunc(parts, func(a, b result) int { return cmp.Compare(a.Bytes, b.Bytes) }).Bytes
		return replace(cfg.Out, parts)
	})
	r.took = time.Since(start)
	return r, err
}

// runPhase returns the first result of each task. A failed task arrives among the results as a dead letter.
func runPhase(ctx context.Context, broker mq.Broker, phase string, tasks []task, r *report) ([]result, error) {
	results, pending := make([]result, len(tasks)), map[string]int{}
	for i := range tasks {
		pending[fmt.Sprint(phase, " task ", i)] = i
	}
	publish := func() error {
		var messages []mq.Message
		for key, i := range pending {
			messages = append(messages, message("task", key, tasks[i]))
		}
		return mq.Publish(ctx, broker, messages...)
	}
	err, timeout, backedUp := publish(), 100*time.Millisecond, false
	for err == nil && len(pending) > 0 {
		var arrived []mq.Delivery
		arrived, err = broker.Take(ctx, mq.Take{Queue: "results", Max: 1, Wait: timeout})
		idle := len(arrived) == 0 && len(pending) < tasks[0].Workers
		if err == nil && idle && tasks[0].Backups && !backedUp {
			r.backups += len(pending)
			err, backedUp = publish(), true
		}
		for _, d := range arrived {
			if i, first := pending[d.Key]; first && d.Topic == "result" {
				delete(pending, d.Key)
				err = json.Unmarshal(d.Body, &results[i])
				r.inTasks += results[i].Took
				timeout = max(timeout, 2*results[i].Took)
			} else if first {
				err = fmt.Errorf("%s: %s", d.Key, d.LastError)
			}
		}
	}
	return results, err
}

const partCount = 8 // the number of reduce tasks

// split cuts the input into map tasks, at the ends of lines.
func split(cfg config) (tasks []task, err error) {
	f, err := os.Open(cfg.In)
	if err != nil {
		return nil, err
	}
	defer f.Close() //nolint:errcheck // only read
	size, err := f.Seek(0, io.SeekEnd)
	if _, end := f.ReadAt(make([]byte, 1), size); err != nil || !errors.Is(end, io.EOF) {
		return nil, fmt.Errorf("%s must be a regular file of a fixed size", cfg.In)
	}
	t := task{config: cfg, Splitters: splitters(cfg, f, size)}
	step := max(min(size/partCount, 4<<20), size/256) // a reduce task opens one file for each split
	for t.To < size {
		rest, err := bufio.NewReader(io.NewSectionReader(f, t.To+step, size)).ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		t.From, t.To = t.To, min(t.To+step+int64(len(rest)), size)
		tasks = append(tasks, t)
	}
	return tasks, nil
}

// splitters returns quantiles of a sample of keys. A splitter has no tab, so the records of one key stay in one part.
func splitters(cfg config, in io.ReaderAt, size int64) (bounds [][]byte) {
	if cfg.ByDigits {
		return bytes.Fields([]byte("125 250 375 500 625 750 875")) // equal ranges for the eight parts
	}
	sample, window := make([][]byte, 1000), make([]byte, 4096)
	for i := range sample {
		n, _ := in.ReadAt(window, size*int64(i)/int64(len(sample))) // a poor sample only costs balance
		start := bytes.IndexByte(window[:n], '\n') + 1
		records := jobs[cfg.Job].mapLine(nil, window[start:min(start+64, n)])
		sample[i] = records[:max(bytes.IndexAny(records, "\t\n"), 0)]
	}
	slices.SortFunc(sample, bytes.Compare)
	for i := 1; i < partCount; i++ {
		bounds = append(bounds, sample[i*len(sample)/partCount])
	}
	return bounds
}

// replace joins the parts in a new file, and renames it. So the output has either its old or its new content.
func replace(name string, parts []result) error {
	mode := os.FileMode(0o666)
	old, _ := os.Lstat(name) // OpenFile reports the faults of the directory
	if old != nil {
		mode = old.Mode()
	}
	if !mode.IsRegular() {
		return fmt.Errorf("-out: %s must be a regular file", name)
	}
	out, err := os.OpenFile(name+"."+rand.Text()[:8], os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return fmt.Errorf("-out: %w", err)
	}
	defer os.Remove(out.Name()) //nolint:errcheck // fails after the rename
	if old != nil {
		err = out.Chmod(mode) // undoes the umask
	}
	for _, part := range parts {
		f, openErr := os.Open(part.Files[0])
		_, copyErr := io.CopyN(out, f, part.Bytes) // a nil file gives an error
		err = cmp.Or(err, openErr, copyErr, f.Close())
	}
	if err := cmp.Or(err, out.Sync(), out.Close()); err != nil {
		return err
	}
	return os.Rename(out.Name(), name)
}
