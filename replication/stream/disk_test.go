package stream

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"time"
)

// disk is a journal and snapshots. Only one goroutine of a Task uses it.
type disk struct {
	records [][]byte
	files   map[string][]byte
	crashAt int  // the step at which the process dies; 0 is never
	steps   int  // the points of a possible crash so far
	lazy    bool // Keep leaves older records
	sync    time.Duration
	read    int // bytes
}

var errCrash = errors.New("the process has died")

func newDisk() *disk { return &disk{files: map[string][]byte{}} }

func (d *disk) clone() *disk {
	return &disk{records: slices.Clone(d.records), files: maps.Clone(d.files)}
}

// do has an effect, with a possible crash before it and after it.
func (d *disk) do(effect func()) error {
	for _, step := range []func(){effect, func() {}} {
		if d.steps++; d.crashAt > 0 && d.steps >= d.crashAt {
			return errCrash
		}
		step()
	}
	return nil
}

func (d *disk) Replay(f func([]byte) error) (err error) {
	for i := 0; i < len(d.records) && err == nil; i++ {
		d.read, err = d.read+len(d.records[i]), f(d.records[i])
	}
	return err
}

func (d *disk) Append(records ...[]byte) (err error) {
	time.Sleep(d.sync)
	for _, record := range records {
		err = d.do(func() { d.records = append(d.records, record) })
	}
	return err
}

func (d *disk) Keep(newest int) error {
	if d.lazy {
		newest += 3
	}
	return d.do(func() { d.records = d.records[max(len(d.records)-newest, 0):] })
}

func (d *disk) Close() error                               { return nil }
func (d *disk) Create(name string) (io.WriteCloser, error) { return &file{disk: d, name: name}, nil }
func (d *disk) Remove(name string) error                   { return d.do(func() { delete(d.files, name) }) }
func (d *disk) Names() ([]string, error)                   { return slices.Sorted(maps.Keys(d.files)), nil }

func (d *disk) Open(name string) (io.ReadCloser, error) {
	data, ok := d.files[name]
	if d.read += len(data); !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

type file struct {
	bytes.Buffer
	disk *disk
	name string
}

func (f *file) Close() error { return f.disk.do(func() { f.disk.files[f.name] = f.Bytes() }) }
