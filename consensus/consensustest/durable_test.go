package consensustest

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/durabletest"
)

// faulty is a Counter with one of the mistakes that Check looks for.
type faulty struct {
	*durabletest.Counter
	bug string
}

func (f faulty) Apply(e coterie.Entry) []byte {
	if f.bug == "blind to the batch" {
		f.Batch = nil
	}
	result := f.Counter.Apply(e)
	if f.bug == "writes before the receipt" {
		_ = f.Disk.Write(f.Batch)
		f.Batch = nil
	}
	return result
}

func (f faulty) EndBatch(index uint64, receipt []byte) error {
	if f.bug == "keeps the first receipt" && len(f.Batch) == 0 && bytes.HasPrefix(receipt, receiptOf(index)) {
		return nil
	}
	if f.bug == "two writes" && len(f.Batch) > 0 {
		_ = f.Disk.Write(f.Batch)
		f.Batch = nil
	}
	return f.Counter.EndBatch(index, receipt)
}

func (f faulty) Receipts() ([][]byte, error) {
	receipts, err := f.Counter.Receipts()
	if f.bug == "wrong order" {
		slices.SortFunc(receipts, func(a, b []byte) int { return cmp.Compare(lowByte(a), lowByte(b)) })
	}
	return receipts, err
}

func lowByte(receipt []byte) byte {
	index, _ := strconv.Atoi(string(bytes.Fields(receipt)[1]))
	return byte(index)
}

func (f faulty) Snapshot() (func(io.Writer) error, error) {
	write, err := f.Counter.Snapshot()
	if f.bug == "hides the writer's error" {
		return func(w io.Writer) error { _ = write(w); return nil }, nil
	}
	return write, err
}

func (f faulty) SyncBatches(release uint64) error {
	switch f.bug {
	case "no sync":
		return nil
	case "releases nothing":
		release = 0
	case "releases too much":
		release++
	case "syncs the open batch":
		_ = f.Disk.Write(maps.Clone(f.Batch))
	case "deletes after the sync":
		return errors.Join(f.Disk.Write(nil), f.Disk.Write(f.Released(release)))
	}
	return f.Counter.SyncBatches(release)
}

func (f faulty) Restore(r io.Reader) error {
	switch f.bug {
	case "deletes the receipts":
		for key := range f.Disk.Read(durabletest.ReceiptPrefix) {
			_ = f.Disk.Write(map[string]string{key: ""})
		}
	case "hides an error":
		_ = f.Counter.Restore(r)
		return nil
	case "keeps old keys":
		old := f.Disk.Read(durabletest.CountPrefix + "gone")
		defer func() { _ = f.Disk.Write(old) }()
	}
	return f.Counter.Restore(r)
}

// onDisk returns the Config of a faulty Counter. A crash keeps at most a number of writes without a sync.
func onDisk(keep int) func(bug string) Config {
	return func(bug string) Config {
		return Config{
			New: func() coterie.StateMachine { return faulty{&durabletest.Counter{Disk: new(durabletest.Disk)}, bug} },
			Crash: func(m coterie.StateMachine) coterie.StateMachine {
				return faulty{&durabletest.Counter{Disk: m.(faulty).Disk.Crash(keep)}, bug}
			},
			Commands: bytes.Fields([]byte("a a gone b a b -gone c a a b c")),
			Queries:  bytes.Fields([]byte("a b c gone")),
		}
	}
}
