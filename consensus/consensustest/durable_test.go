package consensustest

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/durabletest"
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
	return f.Counter.EndBatch(index, receipt)
}

func (f faulty) Receipts() ([][]byte, error) {
	receipts, err := f.Counter.Receipts()
	if f.bug == "wrong order" {
		slices.Reverse(receipts)
	}
	return receipts, err
}

func (f faulty) SyncBatches(release uint64) error {
	switch f.bug {
	case "no sync":
		return nil
	case "releases nothing":
		release = 0
	case "releases too much":
		release++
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

func TestCheckFindsEachMistakeOfADurableMachine(t *testing.T) {
	commands := bytes.Fields([]byte("a a gone b a b -gone c a a b"))
	for _, c := range []struct {
		bug  string
		keep int // writes without a sync that survive a crash
		want string
	}{
		{"", 0, ""}, {"", 1, ""}, {"", 100, ""},
		{"blind to the batch", 0, "in one batch"},
		{"writes before the receipt", 100, "crashed after Apply"},
		{"wrong order", 0, "by index"},
		{"no sync", 0, "crashed after SyncBatches"},
		{"releases nothing", 0, "no older one"},
		{"releases too much", 0, "from index 4 on"},
		{"deletes the receipts", 0, "must not touch"},
		{"keeps the first receipt", 0, "replaced later"},
		{"hides an error", 0, "hides the error"},
		{"keeps old keys", 0, `query "gone"`},
	} {
		text := failure(func(t TB) {
			Check(t, Config{
				New: func() coterie.StateMachine { return faulty{&durabletest.Counter{Disk: new(durabletest.Disk)}, c.bug} },
				Crash: func(m coterie.StateMachine) coterie.StateMachine {
					return faulty{&durabletest.Counter{Disk: m.(faulty).Disk.Crash(c.keep)}, c.bug}
				},
				Commands: commands, Queries: bytes.Fields([]byte("a b c gone")),
			})
		})
		require.Equal(t, c.want == "", text == "", "%s: %s", c.bug, text)
		require.Contains(t, text, c.want, c.bug)
	}
	require.Contains(t, failure(func(t TB) {
		Check(t, Config{New: func() coterie.StateMachine { return new(durabletest.Counter) }, Commands: commands})
	}), "set Config.Crash")
}
