package conditions

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"
)

// directory is the stored data of one node. Its byte slices never change, so copies share them.
type directory struct {
	records   [][]byte
	second    [][]byte // the records of a second journal
	snapshots map[string][]byte
	keys      map[string]string // the application's own file, for packages that only deliver messages, or its database
	written   int               // the bytes of all records and snapshots so far, also of the released ones
}

func emptyDirectory() directory {
	return directory{snapshots: map[string][]byte{}, keys: map[string]string{}}
}

func (f directory) clone() directory {
	return directory{slices.Clone(f.records), slices.Clone(f.second), maps.Clone(f.snapshots), maps.Clone(f.keys), f.written}
}

func (f directory) equal(o directory) bool {
	return slices.EqualFunc(f.records, o.records, bytes.Equal) && slices.EqualFunc(f.second, o.second, bytes.Equal) &&
		maps.EqualFunc(f.snapshots, o.snapshots, bytes.Equal)
}

func (f directory) size() (n int) {
	for _, b := range slices.Concat(f.records, slices.Collect(maps.Values(f.snapshots))) {
		n += cap(b)
	}
	return n
}

var errKilled = errors.New("the process was killed")

// disk is a directory that one process has opened. It is a coterie.Journal and a coterie.Snapshots.
type disk struct {
	mu sync.Mutex
	directory
	sync  time.Duration // of each write
	fault error         // of all further writes

	stalls    bool      // some syncs take slowSync
	nextStall time.Time // the first sync after this time is slow
}

// awaitSync takes the time of one sync.
func (d *disk) awaitSync() {
	var wait time.Duration
	d.change(func() {
		wait = d.sync
		if d.stalls && !time.Now().Before(d.nextStall) {
			wait = slowSync
			d.nextStall = time.Now().Add(stallEvery)
		}
	})
	time.Sleep(wait)
}

func (d *disk) change(f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f()
}

// copy returns the directory as a crash would leave it.
func (d *disk) copy() (f directory) {
	d.change(func() { f = d.clone() })
	return f
}

func (d *disk) fill() { d.change(func() { d.fault = syscall.ENOSPC }) }

// write calls f unless the disk has a fault.
func (d *disk) write(f func()) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.fault == nil {
		f()
	}
	return d.fault
}

func (d *disk) Replay(f func([]byte) error) error {
	for _, record := range d.copy().records {
		if err := f(record); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) Append(records ...[]byte) error {
	d.awaitSync()
	return d.write(func() {
		for _, record := range records {
			d.records = append(d.records, bytes.Clone(record))
			d.written += len(record)
		}
	})
}

func (d *disk) Keep(newest int) error {
	return d.write(func() { d.records = slices.Clone(d.records[max(0, len(d.records)-newest):]) })
}

func (d *disk) Close() error { return nil }

func (d *disk) Create(name string) (io.WriteCloser, error) { return &draft{disk: d, name: name}, nil }

func (d *disk) Open(name string) (io.ReadCloser, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	b, ok := d.snapshots[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(b)), nil
}

func (d *disk) Remove(name string) error { return d.write(func() { delete(d.snapshots, name) }) }

func (d *disk) Names() (names []string, _ error) {
	d.change(func() { names = slices.Sorted(maps.Keys(d.snapshots)) })
	return names, nil
}

// note writes a value into the application's own file, unless the file has a newer one. It returns the newer value.
func (d *disk) note(key, value string) string {
	d.change(func() { d.keys[key] = max(d.keys[key], value) })
	return d.noted(key)
}

func (d *disk) noted(key string) (value string) {
	d.change(func() { value = d.keys[key] })
	return value
}

func (d *disk) notes() map[string]string { return d.copy().keys }

// secondJournal is another journal in the same directory, as a stream of a wal.Log is. It never truncates.
type secondJournal struct{ *disk }

func (j secondJournal) Replay(f func([]byte) error) error {
	return (&disk{directory: directory{records: j.copy().second}}).Replay(f)
}

func (j secondJournal) Append(records ...[]byte) error {
	j.awaitSync()
	return j.write(func() { j.second = append(j.second, records...) })
}

func (secondJournal) Keep(int) error { return nil }

// draft is a snapshot that is being written.
type draft struct {
	disk *disk
	name string
	data []byte
}

func (w *draft) Write(p []byte) (int, error) {
	w.data = append(w.data, p...)
	return len(p), nil
}

func (w *draft) Abort() { w.data = nil }

func (w *draft) Close() error {
	w.disk.awaitSync()
	data := w.data
	w.data = nil
	return w.disk.write(func() {
		w.disk.snapshots[w.name] = data
		w.disk.written += len(data)
	})
}
