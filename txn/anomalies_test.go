package txn_test

import (
	"cmp"
	"errors"
	"fmt"
	"go/parser"
	"go/token"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/ordering"
	"github.com/coterie-go/coterie/txn/percolator"
)

// anomaly is a few transactions on a store with x=0 and y=0, and the definition of the bad result.
// The steps of a program are "x" (read), "x=1" (write), "scan", "commit" and "abort".
type anomaly struct {
	name     string
	programs []string
	occurs   func(r result) bool // if all programs came to their ends
}

// result holds the reads of each program, and the final values.
type result struct {
	reads [][]string
	x, y  string
}

// The definitions are from Adya, "Weak Consistency", 1999; Berenson et al., 1995 (P4); and Bailis et al., 2014 (OTV, PMP).
var anomalies = []anomaly{
	{"G0", []string{"x=1 y=1 commit", "x=2 y=2 commit"}, func(r result) bool { return r.x != r.y }},
	{"G1a", []string{"x=1 abort", "x commit"}, func(r result) bool { return r.reads[1][0] == "1" }},
	{"G1b", []string{"x=1 x=2 commit", "x commit"}, func(r result) bool { return r.reads[1][0] == "1" }},
	{"G1c", []string{"x=1 y commit", "y=2 x commit"}, func(r result) bool { return r.reads[0][0] == "2" && r.reads[1][0] == "1" }},
	{"OTV", []string{"x=1 y=1 commit", "x=2 y=2 commit", "x y commit"}, func(r result) bool {
		x, y := r.reads[2][0], r.reads[2][1] // the writer of x has vanished if y is the first version, or x is the last
		return x != y && (y == "0" || x == r.y)
	}},
	{"PMP", []string{"scan scan commit", "z=1 commit"}, func(r result) bool { return r.reads[0][0] != r.reads[0][1] }},
	{"P4", []string{"x x=1 commit", "x x=2 commit"}, readTheSame},
	{"G-single", []string{"x y commit", "x=1 y=1 commit"}, func(r result) bool { return r.reads[0][0] != r.reads[0][1] }},
	{"G2-item", []string{"x y=1 commit", "y x=2 commit"}, readTheSame},
	{"G2", []string{"scan a=1 commit", "scan b=2 commit"}, readTheSame},
}

// readTheSame reports whether two programs read the initial state, so that each missed the write of the other.
func readTheSame(r result) bool { return r.reads[0][0] == r.reads[1][0] }

// store opens an empty store, and returns the function that begins a transaction.
type store func(t *testing.T) (begin func() transaction)

func mvccAt(level mvcc.Level) store {
	return func(t *testing.T) func() transaction {
		s, err := mvcc.Open(mvcc.Config{Level: level})
		require.NoError(t, err)
		return func() transaction { return ofMVCC(t.Context(), s.Begin()) }
	}
}

func lockingWith(policy locking.Policy) store {
	return func(t *testing.T) func() transaction {
		s, err := locking.Open(locking.Config{Policy: policy})
		require.NoError(t, err)
		return func() transaction { return ofLocking(t.Context(), s.Begin()) }
	}
}

func timestampOrdering(*testing.T) func() transaction {
	s := new(ordering.Store)
	return func() transaction {
		tx := s.Begin()
		get := func(key string) ([]byte, error) { value, _, err := tx.Get(key); return value, err }
		return transaction{get: get, put: tx.Put, commit: tx.Commit, abort: tx.Abort}
	}
}

func percolatorAt(level percolator.Level) store {
	return func(t *testing.T) func() transaction {
		db, err := percolator.Open(percolator.Config{Store: new(percolator.MemoryStore), Oracle: new(percolator.MemoryOracle), Level: level})
		require.NoError(t, err)
		t.Cleanup(func() { db.Close() })
		return func() transaction {
			tx, err := db.Begin(t.Context())
			assert.NoError(t, err)
			get := func(key string) ([]byte, error) { return tx.Get(t.Context(), key) }
			return transaction{get: get, put: tx.Put, commit: func() error { return tx.Commit(t.Context()) }, abort: tx.Abort}
		}
	}
}

// noIsolation reads and writes a map at once. The steps of a schedule do not overlap, because none blocks.
func noIsolation(*testing.T) func() transaction {
	values := map[string][]byte{}
	return func() transaction {
		return transaction{
			get: func(key string) ([]byte, error) { return values[key], nil },
			put: func(key string, value []byte) error { values[key] = value; return nil },
			scan: func(_, _ string) (iter.Seq2[string, []byte], error) {
				return func(yield func(string, []byte) bool) {
					for _, key := range slices.Sorted(maps.Keys(values)) {
						yield(key, values[key])
					}
				}, nil
			},
			commit: func() error { return nil }, abort: func() {},
		}
	}
}

// interleavings returns all orders of the steps, as numbers of programs.
func interleavings(left []int) (all [][]int) {
	for i := range left {
		if left[i] > 0 {
			left[i]--
			for _, rest := range interleavings(left) {
				all = append(all, append(rest, i))
			}
			left[i]++
		}
	}
	if all == nil {
		return [][]int{nil}
	}
	return all
}

// perform runs a program in one transaction, one step for each turn.
func perform(begin func() transaction, program string, turns <-chan struct{}) (reads []string, err error) {
	var tx transaction
	for i, step := range strings.Fields(program) {
		if <-turns; i == 0 {
			tx = begin()
		}
		switch key, value, writes := strings.Cut(step, "="); {
		case writes:
			err = tx.put(key, []byte(value))
		case step == "commit":
			err = tx.commit()
		case step == "abort":
			tx.abort()
		case step == "scan":
			var seen string
			seen, err = scanAll(tx)
			reads = append(reads, seen)
		default:
			var seen []byte
			seen, err = tx.get(key)
			reads = append(reads, string(seen))
		}
		if err != nil {
			tx.abort()
			break
		}
	}
	return reads, err
}

// play runs one schedule, and reports whether all programs came to their ends. A blocked program takes its turns later.
func play(t *testing.T, begin func() transaction, programs []string, schedule []int) (r result, whole bool) {
	atOnce := make(chan struct{})
	close(atOnce)
	_, err := perform(begin, "x=0 y=0 commit", atOnce)
	require.NoError(t, err)
	r.reads = make([][]string, len(programs))
	errs, turns := make([]error, len(programs)), make([]chan struct{}, len(programs))
	var running sync.WaitGroup
	for i, program := range programs {
		turns[i] = make(chan struct{}, len(schedule))
		running.Go(func() { r.reads[i], errs[i] = perform(begin, program, turns[i]) })
	}
	for _, i := range schedule {
		turns[i] <- struct{}{}
		time.Sleep(time.Millisecond) // virtual time passes when the step has ended or blocks
		synctest.Wait()
	}
	running.Wait()
	for _, err := range errs {
		require.True(t, err == nil || errors.Is(err, txn.ErrAborted), "%v", err)
	}
	final, err := perform(begin, "x y commit", atOnce)
	require.NoError(t, err)
	r.x, r.y = final[0], final[1]
	return r, errors.Join(errs...) == nil
}

// measure returns a cell of the table.
func measure(t *testing.T, open store, a anomaly) (cell string) {
	if strings.Contains(a.programs[0], "scan") {
		synctest.Test(t, func(t *testing.T) {
			tx := open(t)()
			if tx.abort(); tx.scan == nil {
				cell = "-"
			}
		})
	}
	var steps []int
	for _, program := range a.programs {
		steps = append(steps, len(strings.Fields(program)))
	}
	schedules, stride := interleavings(steps), 1
	if len(a.programs) > 2 {
		stride = testsize.Stride(5)
	}
	ended := false
	for i := 0; i < len(schedules) && cell == ""; i += stride {
		synctest.Test(t, func(t *testing.T) {
			r, whole := play(t, open(t), a.programs, schedules[i])
			if ended = ended || whole; whole && a.occurs(r) {
				cell = "yes"
			}
		})
	}
	require.True(t, ended || cell == "-", "%s: no schedule lets all programs end", a.name)
	return cmp.Or(cell, "no")
}

func TestEachAnomalyOccursWithoutIsolation(t *testing.T) {
	for _, a := range anomalies {
		require.Equal(t, "yes", measure(t, noIsolation, a), a.name)
	}
}

func TestPackageCommentShowsTheMeasuredAnomalies(t *testing.T) {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprint(w, "store")
	for _, a := range anomalies {
		fmt.Fprint(w, "\t", a.name)
	}
	for _, row := range []struct {
		name string
		open store
	}{
		{"mvcc Serializable", mvccAt(mvcc.Serializable)},
		{"mvcc Snapshot", mvccAt(mvcc.Snapshot)},
		{"locking WoundWait", lockingWith(locking.WoundWait)},
		{"locking WaitDie", lockingWith(locking.WaitDie)},
		{"locking Detect", lockingWith(locking.Detect)},
		{"percolator Serializable", percolatorAt(percolator.Serializable)},
		{"percolator Snapshot", percolatorAt(percolator.Snapshot)},
		{"ordering", timestampOrdering},
	} {
		fmt.Fprint(w, "\n", row.name)
		for _, a := range anomalies {
			fmt.Fprint(w, "\t", measure(t, row.open, a))
		}
	}
	require.NoError(t, w.Flush())
	file, err := parser.ParseFile(token.NewFileSet(), "doc.go", nil, parser.ParseComments)
	require.NoError(t, err)
	want := "\n\n\t" + strings.ReplaceAll(table.String(), "\n", "\n\t") + "\n\n"
	require.True(t, strings.Contains(file.Doc.Text(), want), "doc.go must show this table:%s", want)
}
