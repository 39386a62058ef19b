// Package txnload holds the shared benchmark work of the transactions.
package txnload

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/locking"
	"github.com/coterie-go/coterie/txn/mvcc"
	"github.com/coterie-go/coterie/txn/saga"
	"github.com/coterie-go/coterie/txn/twophase"
)

// Participants is how many nodes take part in each transaction.
const Participants = 4

// Work is the work of a resource beside its counters in memory. The zero value is none.
type Work struct {
	Redo  bool          // Prepare saves its writes, and waits for the sync
	Sleep time.Duration // Prepare and Commit each take this long, as on a database that serves any number of calls at once
}

// Cell is a resource in memory: each transaction reads and writes one counter of its client's.
type Cell struct {
	work Work
	save func(records ...[]byte) error

	mu      sync.Mutex
	values  map[int]uint64
	pending map[txn.ID]int
}

// NewCell returns an empty Cell. With Work.Redo, it calls save to make its writes durable.
func NewCell(work Work, save func(records ...[]byte) error) *Cell {
	return &Cell{work: work, save: save, values: map[int]uint64{}, pending: map[txn.ID]int{}}
}

// Add stages the write of a transaction.
func (c *Cell) Add(id txn.ID, key int) {
	c.mu.Lock()
	c.pending[id] = key
	c.mu.Unlock()
}

// Prepare implements txn.Participant.
func (c *Cell) Prepare(_ context.Context, id txn.ID) (txn.Vote, error) {
	time.Sleep(c.work.Sleep)
	c.mu.Lock()
	key, ok := c.pending[id]
	value := c.values[key] + 1
	c.mu.Unlock()
	if !ok {
		return txn.No, txn.ErrUnknown
	}
	if c.work.Redo {
		record := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte(id), uint64(key)), value)
		if err := c.save(record); err != nil {
			return txn.No, err
		}
	}
	return txn.Yes, nil
}

// Commit implements txn.Participant.
func (c *Cell) Commit(_ context.Context, id txn.ID) error {
	time.Sleep(c.work.Sleep)
	c.mu.Lock()
	defer c.mu.Unlock()
	if key, ok := c.pending[id]; ok {
		c.values[key]++
		delete(c.pending, id)
	}
	return nil
}

// Abort implements txn.Participant.
func (c *Cell) Abort(_ context.Context, id txn.ID) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pending, id)
	return nil
}

// TxnLog opens a log of its own for a node.
func TxnLog(b *testing.B, dir string) *wal.Log {
	b.Helper()
	log, err := wal.Open(wal.Config{Dir: dir})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = log.Close() })
	return log
}

// CommitNode is a node of either commit protocol.
type CommitNode interface {
	Run(ctx context.Context, participants []coterie.NodeID, work func(context.Context, txn.ID) error) error
	Close() error
}

// CommitProtocol starts a node.
type CommitProtocol func(coterie.Transport, coterie.Journal, txn.Participant) (CommitNode, error)

// TwoPhase is the CommitProtocol of txn/twophase.
func TwoPhase(t coterie.Transport, j coterie.Journal, r txn.Participant) (CommitNode, error) {
	return twophase.Start(twophase.Config{ID: t.LocalID(), Transport: t, Journal: j, Resource: r})
}

// Commits is a coordinator and four participants, each with a log of its own. With Work.Redo the resources save their writes
// in a stream of their node's log before they vote. Otherwise only votes and decisions are durable.
func Commits(start CommitProtocol, work Work) func(b *testing.B) func(client int) error {
	return func(b *testing.B) func(client int) error {
		b.Helper()
		net := transport.NewNetwork(transport.NetworkConfig{Direct: true})
		dir := b.TempDir()
		var members []coterie.NodeID
		var cells []*Cell
		for i := range Participants {
			id := coterie.NodeID("p" + strconv.Itoa(i))
			log := TxnLog(b, filepath.Join(dir, string(id)))
			cell := NewCell(work, log.Stream("redo").Append)
			n, err := start(net.Join(id), log.Stream("votes"), cell)
			if err != nil {
				b.Fatal(err)
			}
			b.Cleanup(func() { _ = n.Close() })
			members, cells = append(members, id), append(cells, cell)
		}
		c, err := start(net.Join("c"), TxnLog(b, filepath.Join(dir, "c")), nil)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = c.Close() })
		return func(client int) error {
			return c.Run(context.Background(), members, func(_ context.Context, id txn.ID) error {
				for _, cell := range cells {
					cell.Add(id, client)
				}
				return nil
			})
		}
	}
}

// ReadWrite is a transaction that reads each key, does some work, and writes the key.
type ReadWrite func(work func(), keys ...string) error

// OnMVCC runs the transaction on txn/mvcc.
func OnMVCC(b *testing.B) ReadWrite {
	b.Helper()
	s, value := MVCC(b, true), make([]byte, 16)
	return func(work func(), keys ...string) error {
		return s.Update(context.Background(), func(tx *mvcc.Tx) (err error) {
			for _, key := range keys {
				tx.Get(key)
				work()
				err = errors.Join(err, tx.Put(key, value))
			}
			return err
		})
	}
}

// OnLocking runs the transaction on txn/locking.
func OnLocking(policy locking.Policy) func(*testing.B) ReadWrite {
	return func(b *testing.B) ReadWrite {
		b.Helper()
		ctx, value := context.Background(), make([]byte, 16)
		s, err := locking.Open(locking.Config{Policy: policy})
		if err != nil {
			b.Fatal(err)
		}
		return func(work func(), keys ...string) error {
			return s.Update(ctx, func(tx *locking.Tx) (err error) {
				for _, key := range keys {
					if _, _, err := tx.GetForUpdate(ctx, key); err != nil {
						return err
					}
					work()
					err = errors.Join(err, tx.Put(ctx, key, value))
				}
				return err
			})
		}
	}
}

// StoreCallers is the number of callers of a transactional store.
const StoreCallers = 16

// StoreKey is one of a caller's own keys, or one of those that all share.
func StoreKey(disjoint bool, caller, i int) string {
	if disjoint {
		return fmt.Sprintf("key-%02d-%03d", caller, i%500)
	}
	return fmt.Sprintf("key-%03d", i%500)
}

// StoreKeys returns all values of StoreKey.
func StoreKeys(disjoint bool) (keys []string) {
	callers := 1
	if disjoint {
		callers = StoreCallers
	}
	for c := range callers {
		for i := range 500 {
			keys = append(keys, StoreKey(disjoint, c, i))
		}
	}
	return keys
}

// MVCC opens a store that has the StoreKeys.
func MVCC(b *testing.B, disjoint bool) *mvcc.Store {
	b.Helper()
	s, err := mvcc.Open(mvcc.Config{})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = s.Close() })
	err = s.Update(context.Background(), func(tx *mvcc.Tx) error {
		for _, key := range StoreKeys(disjoint) {
			if err := tx.Put(key, make([]byte, 16)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		b.Fatal(err)
	}
	return s
}

// Saga returns the definition "bench", whose steps do nothing.
func Saga(steps int) saga.Definition {
	definition := saga.Definition{Name: "bench"}
	for i := range steps {
		definition.Steps = append(definition.Steps, saga.Step{
			Name: strconv.Itoa(i),
			Do:   func(context.Context, saga.Call) ([]byte, error) { return nil, nil },
			Undo: func(context.Context, saga.Call) error { return nil },
		})
	}
	return definition
}
