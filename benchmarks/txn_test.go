package benchmarks

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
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

// txnDisk writes records of 64 bytes into a file whose blocks are there, and syncs once for all that wait.
type txnDisk struct{ requests chan chan error }

func txnNewDisk(b *testing.B, name string) *txnDisk {
	b.Helper()
	const size = 8 << 20
	f, err := os.Create(name)
	if err == nil {
		_, err = f.Write(make([]byte, size))
	}
	if err == nil {
		err = f.Sync()
	}
	if err != nil {
		b.Fatal(err)
	}
	d := &txnDisk{make(chan chan error, 1024)}
	done := make(chan struct{})
	go func() {
		defer close(done)
		var batch []chan error
		at := int64(0)
		for first := range d.requests {
			batch = append(batch[:0], first)
			for len(d.requests) > 0 {
				batch = append(batch, <-d.requests)
			}
			out := make([]byte, 64*len(batch))
			if at+int64(len(out)) > size {
				at = 0
			}
			_, err := f.WriteAt(out, at)
			at += int64(len(out))
			if err == nil {
				err = f.Sync()
			}
			for _, reply := range batch {
				reply <- err
			}
		}
	}()
	b.Cleanup(func() {
		close(d.requests)
		<-done
		_ = f.Close()
	})
	return d
}

// txnFloor is what any two-phase commit must do and nothing else: a message to each of four participants, each of which
// syncs and answers, then a sync at the coordinator. Nothing is checked, nothing can be recovered.
func txnFloor(b *testing.B) func(client int) error {
	dir := b.TempDir()
	disks := make([]*txnDisk, txnload.Participants+1)
	for i := range disks {
		disks[i] = txnNewDisk(b, filepath.Join(dir, strconv.Itoa(i)))
	}
	return func(int) error {
		votes := make(chan error, txnload.Participants)
		for _, d := range disks[1:] {
			d.requests <- votes
		}
		for range txnload.Participants {
			if err := <-votes; err != nil {
				return err
			}
		}
		decided := make(chan error, 1)
		disks[0].requests <- decided
		return <-decided
	}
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

// BenchmarkTwoPhase commits transactions over four participants and a coordinator, each with a synced log of its own:
// "coterie" is the protocol with resources in memory, as "floor" is, "coterie-redo" has each resource note its writes too;
// "badger" is one store on one node, and "badger-default" does not sync.
// "paxoscommit" has F = 1: the coordinator and two participants are the acceptors.
func BenchmarkTwoPhase(b *testing.B) {
	impls := []struct {
		name  string
		start func(b *testing.B) func(client int) error
	}{
		{"coterie", txnload.Commits(txnload.TwoPhase, false)}, {"coterie-redo", txnload.Commits(txnload.TwoPhase, true)},
		{"paxoscommit", txnload.Commits(txnPaxos, false)}, {"floor", txnFloor},
		{"badger", func(b *testing.B) func(int) error { return txnBadger(b, true) }},
		{"badger-default", func(b *testing.B) func(int) error { return txnBadger(b, false) }},
	}
	for _, clients := range []int{1, 16, 512} {
		for _, impl := range impls {
			b.Run(fmt.Sprintf("clients=%d/impl=%s", clients, impl.name), func(b *testing.B) {
				commit := impl.start(b)
				txnRun(b, clients, "commits/s", 1, func(client, _ int) error { return commit(client) })
			})
		}
	}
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
