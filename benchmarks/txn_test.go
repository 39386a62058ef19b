package benchmarks

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/saga"
)

func txnPaxos(t coterie.Transport, j coterie.Journal, r txn.Participant) (txnload.CommitNode, error) {
	acceptors := []coterie.NodeID{"c", "p0", "p1"}
	return paxoscommit.Start(paxoscommit.Config{ID: t.LocalID(), Acceptors: acceptors, Transport: t, Journal: j, Resource: r})
}

// txnBadger is one store on one disk: two reads and two writes in a transaction.
func txnBadger(b *testing.B, syncWrites bool) func(client int) error {
	db, err := badger.Open(badger.DefaultOptions(b.TempDir()).WithSyncWrites(syncWrites).WithLogger(nil))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = db.Close() })
	return func(client int) error {
		return db.Update(func(tx *badger.Txn) error {
			for k := range 2 {
				key := binary.BigEndian.AppendUint64(nil, uint64(2*client+k))
				if _, err := tx.Get(key); err != nil && err != badger.ErrKeyNotFound {
					return err
				}
				if err := tx.Set(key, make([]byte, 8)); err != nil {
					return err
				}
			}
			return nil
		})
	}
}

// txnRun makes b.N calls from so many clients, and reports how many a second and how long the median took.
func txnRun(b *testing.B, clients int, unit string, each int, call func(client, n int) error) {
	b.Helper()
	took := make([][]time.Duration, clients)
	workload.Run(b, clients, func(client, n int) error {
		at := time.Now()
		err := call(client, n)
		took[client] = append(took[client], time.Since(at))
		return err
	})
	all := slices.Concat(took...)
	slices.Sort(all)
	b.ReportMetric(float64(b.N*each)/b.Elapsed().Seconds(), unit)
	b.ReportMetric(float64(all[len(all)/2].Nanoseconds())/1e3, "p50-us")
}

// BenchmarkTwoPhase commits transactions over four participants and a coordinator, each with a synced log of its own.
//
//   - "coterie" and "floor" have resources in memory. In the row resource=400us, each Prepare and each Commit sleeps that long.
//   - "coterie-redo" and "floor-redo" have resources that sync their writes before they vote.
//   - "paxoscommit" has F = 1: the coordinator and two participants are the acceptors.
//   - "badger" is one store on one node, and "badger-default" does not sync.
func BenchmarkTwoPhase(b *testing.B) {
	run := func(row string, clients int, impl string, start func(*testing.B) func(client int) error) {
		b.Run(fmt.Sprintf("%sclients=%d/impl=%s", row, clients, impl), func(b *testing.B) {
			commit := start(b)
			txnRun(b, clients, "commits/s", 1, func(client, _ int) error { return commit(client) })
		})
	}
	protocols := func(row string, clients int, work txnload.Work) {
		run(row, clients, "coterie", txnload.Commits(txnload.TwoPhase, work))
		run(row, clients, "paxoscommit", txnload.Commits(txnPaxos, work))
		run(row, clients, "floor", txnFloor(work))
	}
	for _, clients := range []int{1, 16, 512} {
		protocols("", clients, txnload.Work{})
		run("", clients, "coterie-redo", txnload.Commits(txnload.TwoPhase, txnload.Work{Redo: true}))
		run("", clients, "floor-redo", txnFloor(txnload.Work{Redo: true}))
		run("", clients, "badger", func(b *testing.B) func(int) error { return txnBadger(b, true) })
		run("", clients, "badger-default", func(b *testing.B) func(int) error { return txnBadger(b, false) })
	}
	wakeForTimers(b)
	protocols("resource=400us/", 64, txnload.Work{Sleep: 400 * time.Microsecond})
}

// BenchmarkSaga runs sagas of four steps that do nothing, each step durable before the next begins: five forced writes a
// saga, shared by the sagas that run at the same time.
func BenchmarkSaga(b *testing.B) {
	const steps = 4
	definition := txnload.Saga(steps)
	for _, clients := range []int{1, 16, 512} {
		b.Run(fmt.Sprintf("clients=%d/impl=coterie", clients), func(b *testing.B) {
			e, err := saga.Start(saga.Config{Journal: txnload.TxnLog(b, b.TempDir()), Definitions: []saga.Definition{definition}})
			if err != nil {
				b.Fatal(err)
			}
			b.Cleanup(func() { _ = e.Close() })
			txnRun(b, clients, "steps/s", steps, func(_, n int) error {
				return e.Run(context.Background(), "bench", strconv.Itoa(n), nil)
			})
			b.ReportMetric(float64(e.Metrics().Syncs)/float64(b.N), "syncs/op")
		})
	}
}
