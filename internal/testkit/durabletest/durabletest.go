// Package durabletest has a consensus.Durable on a simulated disk, for tests.
package durabletest

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// ErrDisk is the error of a Disk that has failed.
var ErrDisk = errors.New("durabletest: the disk has failed")

// Disk is a database with atomic writes. The zero value is empty. It is safe for concurrent use.
type Disk struct {
	mu           sync.Mutex
	data, synced map[string]string
	unsynced     []map[string]string
	failsIn      int // the writes and syncs until the failure, the failing call included; 0 is never
}

// FailIn makes the nth write or sync from now fail, and all later ones until Crash.
func (d *Disk) FailIn(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failsIn = n
}

// Crash returns the disk after a power failure. The oldest writes without a sync survive, at most keep of them.
func (d *Disk) Crash(keep int) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	data := change(nil, d.synced)
	for _, changes := range d.unsynced[:min(keep, len(d.unsynced))] {
		change(data, changes)
	}
	return &Disk{data: data, synced: maps.Clone(data)}
}

// Write sets keys. An empty value deletes its key. Without changes, Write syncs.
func (d *Disk) Write(changes map[string]string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failsIn == 1 {
		return ErrDisk
	}
	d.failsIn = max(d.failsIn-1, 0)
	if changes == nil {
		d.synced, d.unsynced = maps.Clone(d.data), nil
	} else {
		d.data, d.unsynced = change(d.data, changes), append(d.unsynced, changes)
	}
	return nil
}

// Read returns the keys with a prefix, and their values.
func (d *Disk) Read(prefix string) map[string]string {
	d.mu.Lock()
	defer d.mu.Unlock()
	found := maps.Clone(d.data)
	maps.DeleteFunc(found, func(key, _ string) bool { return !strings.HasPrefix(key, prefix) })
	return found
}

func change(data, changes map[string]string) map[string]string {
	if data == nil {
		data = map[string]string{}
	}
	for key, value := range changes {
		if data[key] = value; value == "" {
			delete(data, key)
		}
	}
	return data
}

// The keys of the Disk begin with one of these.
const (
	CountPrefix   = "count/"
	ReceiptPrefix = "receipt/"
)

// Counter counts how often each word came as the first word of a command. The command "-word" deletes a count. The result
// of a command, and of the query "word", is the count.
type Counter struct {
	Disk                         *Disk
	Batch                        map[string]string // the changes since the last EndBatch
	Applies, Snapshots, Restores atomic.Int64      // calls
	Writes                       atomic.Int64      // calls of the functions of Snapshot
}

// Apply implements coterie.StateMachine.
func (c *Counter) Apply(e coterie.Entry) []byte {
	c.Applies.Add(1)
	if c.Batch == nil {
		c.Batch = map[string]string{}
	}
	word, _, _ := strings.Cut(string(e.Command), " ")
	word, deletes := strings.CutPrefix(word, "-")
	key := CountPrefix + word
	count, changed := c.Batch[key]
	if !changed {
		count = c.Disk.Read(key)[key]
	}
	n, _ := strconv.Atoi(count) // 0 for a new word
	if c.Batch[key] = strconv.Itoa(n + 1); deletes {
		c.Batch[key] = ""
	}
	return []byte(c.Batch[key])
}

// EndBatch implements consensus.Batcher.
func (c *Counter) EndBatch(index uint64, receipt []byte) error {
	changes := map[string]string{receiptKey(index): string(receipt)}
	maps.Copy(changes, c.Batch)
	c.Batch = nil
	return c.Disk.Write(changes)
}

func receiptKey(index uint64) string { return fmt.Sprintf("%s%020d", ReceiptPrefix, index) }

// Receipts implements consensus.Durable.
func (c *Counter) Receipts() (receipts [][]byte, err error) {
	stored := c.Disk.Read(ReceiptPrefix)
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		receipts = append(receipts, []byte(stored[key]))
	}
	return receipts, nil
}

// SyncBatches implements consensus.Durable.
func (c *Counter) SyncBatches(release uint64) error {
	return errors.Join(c.Disk.Write(c.Released(release)), c.Disk.Write(nil))
}

// Released returns the changes that delete the receipts below an index.
func (c *Counter) Released(below uint64) map[string]string {
	old := map[string]string{}
	for key := range c.Disk.Read(ReceiptPrefix) {
		if key < receiptKey(below) {
			old[key] = ""
		}
	}
	return old
}

// Query implements coterie.StateMachine.
func (c *Counter) Query(word []byte) ([]byte, error) {
	key := CountPrefix + string(word)
	return []byte(c.Disk.Read(key)[key]), nil
}

// Snapshot implements coterie.StateMachine.
func (c *Counter) Snapshot() (func(io.Writer) error, error) {
	c.Snapshots.Add(1)
	counts := c.Disk.Read(CountPrefix)
	return func(w io.Writer) error {
		c.Writes.Add(1)
		for _, key := range slices.Sorted(maps.Keys(counts)) {
			if _, err := fmt.Fprintln(w, key, counts[key]); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// Restore implements coterie.StateMachine. Each key is a write of its own.
func (c *Counter) Restore(r io.Reader) error {
	c.Restores.Add(1)
	for _, key := range slices.Sorted(maps.Keys(c.Disk.Read(CountPrefix))) {
		if err := c.Disk.Write(map[string]string{key: ""}); err != nil {
			return err
		}
	}
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		key, count, _ := strings.Cut(lines.Text(), " ")
		if err := c.Disk.Write(map[string]string{key: count}); err != nil {
			return err
		}
	}
	return lines.Err()
}
