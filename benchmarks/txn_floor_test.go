package benchmarks

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/client/pkg/v3/fileutil"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/txnload"
	"github.com/coterie-go/coterie/txn"
)

const (
	txnRecordBytes = 64
	txnDiskBytes   = 8 << 20
)

// txnDisk writes records into a file whose blocks exist, and syncs once for all that wait.
type txnDisk struct {
	requests chan chan error // each asks for one durable record, and gets the result
	unforced atomic.Int64    // the records that go with the next write
}

func txnNewDisk(b *testing.B, name string) *txnDisk {
	b.Helper()
	f, err := os.Create(name)
	workload.Check(b, err)
	workload.Cleanup(b, f.Close)
	_, err = f.Write(make([]byte, txnDiskBytes))
	workload.Check(b, err)
	workload.Check(b, f.Sync())
	d := &txnDisk{requests: make(chan chan error, 1024)}
	var writer sync.WaitGroup
	writer.Go(func() { d.write(f) })
	b.Cleanup(func() {
		close(d.requests)
		writer.Wait()
	})
	return d
}

func (d *txnDisk) write(f *os.File) {
	var batch []chan error
	var at int64
	for first := range d.requests {
		runtime.Gosched() // the runnable goroutines share this sync, as in package wal
		batch = append(batch[:0], first)
		for len(d.requests) > 0 {
			batch = append(batch, <-d.requests)
		}
		out := make([]byte, txnRecordBytes*(len(batch)+int(d.unforced.Swap(0))))
		if at+int64(len(out)) > txnDiskBytes {
			at = 0
		}
		_, err := f.WriteAt(out, at)
		at += int64(len(out))
		if err == nil {
			err = fileutil.Fdatasync(f)
		}
		for _, reply := range batch {
			reply <- err
		}
	}
}

// force returns when one more record is durable.
func (d *txnDisk) force(...[]byte) error {
	synced := make(chan error, 1)
	d.requests <- synced
	return <-synced
}

// txnFloorParticipant has the same resource as a participant of coterie.
type txnFloorParticipant struct {
	resource *txnload.Cell
	disk     *txnDisk
}

func (p txnFloorParticipant) prepare(id txn.ID, votes chan error) {
	if _, err := p.resource.Prepare(context.Background(), id); err != nil {
		votes <- err
		return
	}
	p.disk.requests <- votes
}

func (p txnFloorParticipant) commit(id txn.ID) {
	_ = p.resource.Commit(context.Background(), id) // it never fails
	p.disk.unforced.Add(1)
}

// txnFloor does the work that every two-phase commit must do, and no more. It encodes no message, and can recover nothing.
//
//  1. Each participant calls Prepare, and syncs its vote.
//  2. The coordinator syncs the decision.
//  3. Each participant calls Commit. As with coterie's Run, the client does not wait for a Commit that takes time.
//  4. Each node adds an end record to its next write.
func txnFloor(work txnload.Work) func(*testing.B) func(client int) error {
	return func(b *testing.B) func(client int) error {
		dir := b.TempDir()
		coordinator := txnNewDisk(b, filepath.Join(dir, "coordinator"))
		var participants []txnFloorParticipant
		for i := range txnload.Participants {
			disk := txnNewDisk(b, filepath.Join(dir, strconv.Itoa(i)))
			participants = append(participants, txnFloorParticipant{txnload.NewCell(work, disk.force), disk})
		}
		var background sync.WaitGroup
		b.Cleanup(background.Wait)
		prepareBlocks, commitBlocks := work.Redo || work.Sleep > 0, work.Sleep > 0
		var last atomic.Int64
		return func(client int) error {
			id := txn.ID(strconv.FormatInt(last.Add(1), 10))
			votes := make(chan error, len(participants))
			for _, p := range participants {
				p.resource.Add(id, client)
				if prepareBlocks {
					background.Go(func() { p.prepare(id, votes) })
				} else {
					p.prepare(id, votes)
				}
			}
			for range participants {
				if err := <-votes; err != nil {
					return err
				}
			}
			if err := coordinator.force(); err != nil {
				return err
			}
			for _, p := range participants {
				if commitBlocks {
					background.Go(func() { p.commit(id) })
				} else {
					p.commit(id)
				}
			}
			coordinator.unforced.Add(1)
			return nil
		}
	}
}
