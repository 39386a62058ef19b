package mvcc

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/fakes"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
	"github.com/coterie-go/coterie/replication/consistency/consistencytest"
	"github.com/coterie-go/coterie/txn"
)

// An order reads the price, the price changes, and the order commits as a pivot. A report misses the order. The report
// fits no serial order only if it began after the change of the price and before the commit of the order.
func TestReaderFailsOnlyIfItSawTheCommitBehindThePivot(t *testing.T) {
	reads := map[string]func(tx *Tx, key string){
		"get":  func(tx *Tx, key string) { tx.Get(key) },
		"scan": func(tx *Tx, key string) { contentsOfRange(tx, key, key+"0") },
	}
	for how, read := range reads {
		for _, present := range []bool{false, true} {
			for _, later := range []int{0, 3, 100} { // 100 commits make the store thin out versions, and look ahead
				for begin := range 5 {
					t.Run(fmt.Sprintf("%s/present=%v/later=%d/begin=%d", how, present, later, begin), func(t *testing.T) {
						err := reportBesideAnOrder(t, read, present, later, begin)
						require.Equal(t, begin == 3, errors.Is(err, ErrConflict), "%v", err)
					})
				}
			}
		}
	}
}

func contentsOfRange(tx *Tx, from, to string) map[string][]int64 {
	lists := map[string][]int64{}
	for key, value := range tx.Scan(from, to) {
		lists[key] = parseList(value)
	}
	return lists
}

// reportBesideAnOrder begins a report before the step with the number begin, and returns the result of its commit.
func reportBesideAnOrder(t *testing.T, read func(*Tx, string), present bool, later, begin int) error {
	s := open(t, Config{})
	if present {
		put(t, s, "price", "1", "order", "none")
	}
	overwrite := func(key string) {
		for range later {
			put(t, s, key, "later")
		}
	}
	var order, report *Tx
	for i, step := range []func(){
		func() { order = s.Begin(); read(order, "price") },
		func() { put(t, s, "other", "") },
		func() { put(t, s, "price", "2") },
		func() {
			overwrite("price")
			require.NoError(t, order.Put("order", []byte("at 1")))
			require.NoError(t, order.Commit(ctx, ""))
		},
		func() { overwrite("order") },
	} {
		if i == begin {
			report = s.Begin()
			read(report, "price")
			read(report, "order")
		}
		step()
	}
	return report.Commit(ctx, "")
}

// A pivot that was open at the begin of a View matters only if the View has read one of its keys.
func TestLongViewRunsOnceAmongPivots(t *testing.T) {
	s := open(t, Config{})
	pivot := func(key string) (commit func()) {
		tx := s.Begin()
		tx.Get("price")
		put(t, s, "price", key)
		require.NoError(t, tx.Put(key, nil))
		return func() { require.NoError(t, tx.Commit(ctx, "")) }
	}
	unrelated := pivot("offer/1")
	runs := 0
	require.NoError(t, s.View(ctx, func(tx *Tx) error {
		runs++
		require.Equal(t, 1, runs)
		contentsOfRange(tx, "order/", "order0")
		unrelated()
		for i := range 100 {
			pivot(fmt.Sprint("order/", i%3))()
		}
		return nil
	}))
}

// Long readers run among writers, some of which are prepared. The dependency graph of the commits has no cycle.
func TestHistoriesWithLongReaders(t *testing.T) {
	for seed := range testsize.Seeds(t, 200, 20_000) {
		synctest.Test(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Logf("seed %d", seed)
				}
			}()
			var cfg Config
			if seed%2 == 0 {
				cfg = Config{Journal: &fakes.SlowJournal{Sync: time.Millisecond}, CheckpointBytes: 1000}
			}
			s := open(t, cfg)
			if seed/2%2 == 0 {
				s.mu.Lock()
				s.bounds = bounds{record: 1 << 30}
				s.mu.Unlock()
			}
			var rec consistency.Recorder[[]consistency.TxnOp, consistency.TxnOut]
			var all sync.WaitGroup
			for id := range 8 {
				c := listClient{s, rand.New(rand.NewPCG(seed, uint64(id))), id, &rec}
				all.Go(func() { c.run(t) })
			}
			all.Wait()
			consistencytest.RequireTxns(t, rec.History(), consistency.Serializable, consistency.ListAppend)
		})
	}
}

// listClient runs transactions on lists. The clients with an even id write, and the others read for a long time.
type listClient struct {
	store *Store
	rand  *rand.Rand
	id    int
	rec   *consistency.Recorder[[]consistency.TxnOp, consistency.TxnOut]
}

func (c listClient) pause(longest time.Duration) {
	time.Sleep(time.Duration(c.rand.Int64N(int64(longest))))
}

func (c listClient) run(t *testing.T) {
	keys := []string{"a", "b", "c", "d", "e", "f"}
	for i, end := 0, time.Now().Add(200*time.Millisecond); time.Now().Before(end); i++ {
		c.rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
		var ops []consistency.TxnOp
		for _, key := range keys[:1+c.rand.IntN(4)] {
			ops = append(ops, consistency.TxnOp{Kind: consistency.Read, Key: key})
		}
		length := 40 * time.Millisecond
		if c.id%2 == 0 {
			ops[0].Kind, ops[0].Value = consistency.Append, int64(1+8*i+c.id)
			length = 10 * time.Millisecond
		}
		op := c.rec.Invoke(c.id, slices.Clone(ops))
		switch err := c.transact(txn.ID(fmt.Sprint(c.id, "/", i)), ops, length); {
		case err == nil:
			c.rec.Return(op, consistency.TxnOut{Ops: ops})
		case errors.Is(err, ErrConflict):
			c.rec.Fail(op)
		default:
			t.Error(err)
			return
		}
	}
}

// transact runs the operations, and notes the lists that they read.
func (c listClient) transact(id txn.ID, ops []consistency.TxnOp, length time.Duration) error {
	tx, err := c.store.Join(id)
	if err != nil {
		return err
	}
	for i, op := range ops {
		c.pause(length / time.Duration(len(ops)))
		switch {
		case op.Kind == consistency.Append:
			old, _ := tx.Get(op.Key)
			if err := tx.Put(op.Key, fmt.Appendf(old, " %d", op.Value)); err != nil {
				return err
			}
		case c.rand.IntN(2) == 0:
			ops[i].List = list(tx, op.Key)
		default:
			ops[i].List = contentsOfRange(tx, op.Key, op.Key+"0")[op.Key]
		}
	}
	if c.rand.IntN(4) > 0 {
		return tx.Commit(ctx, id)
	}
	if vote, err := tx.Prepare(ctx, id); vote != txn.Yes {
		return err
	}
	c.pause(length / 2)
	return tx.Commit(ctx, id)
}
