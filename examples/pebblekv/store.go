package main

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"io"
	"strconv"

	"github.com/cockroachdb/pebble/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
)

// The first byte of a key in Pebble. The state is all below receiptPrefix.
const countKey, valuePrefix, receiptPrefix, end = "c", "k", "r", "s"

// store is a state machine in a Pebble database. The command "key=value" sets a key, and returns the number of puts so far.
// A query is a key. The empty query asks for the number of puts.
type store struct {
	db    *pebble.DB
	batch *pebble.Batch // indexed, so that Apply reads its own writes
	err   error         // the first failure of Apply, for EndBatch
}

var _ consensus.Durable = (*store)(nil)

func openStore(dir string, options *pebble.Options) (*store, error) {
	db, err := pebble.Open(dir, options)
	if err != nil {
		return nil, err
	}
	return &store{db: db, batch: db.NewIndexedBatch()}, nil
}

func (s *store) Apply(e coterie.Entry) []byte {
	key, value, ok := bytes.Cut(e.Command, []byte("="))
	if !ok || len(key) == 0 {
		return []byte("refused: a command is key=value") // the same on each replica, so it is not a failure
	}
	count, err := get(s.batch, countKey)
	n, _ := strconv.ParseInt(string(count), 10, 64) // 0 before the first put
	count = strconv.AppendInt(nil, n+1, 10)
	s.err = cmp.Or(s.err, err, s.batch.Set([]byte(countKey), count, nil), s.batch.Set(append([]byte(valuePrefix), key...), value, nil))
	return count
}

func (s *store) Query(key []byte) ([]byte, error) {
	if len(key) == 0 {
		return get(s.db, countKey)
	}
	return get(s.db, valuePrefix+string(key))
}

// EndBatch does not sync, because Raft's log has the entries until SyncBatches.
func (s *store) EndBatch(index uint64, receipt []byte) error {
	if err := cmp.Or(s.err, s.batch.Set(receiptKey(index), receipt, nil)); err != nil {
		return err
	}
	defer s.batch.Reset()
	return s.batch.Commit(pebble.NoSync)
}

func (s *store) SyncBatches(release uint64) error {
	if release == 0 {
		return s.db.LogData(nil, pebble.Sync)
	}
	return s.db.DeleteRange(receiptKey(0), receiptKey(release), pebble.Sync) // syncs all earlier writes too
}

func (s *store) Receipts() (receipts [][]byte, err error) {
	err = scan(s.db, receiptPrefix, end, func(_, value []byte) error {
		receipts = append(receipts, bytes.Clone(value))
		return nil
	})
	return receipts, err
}

// pair is a record of a snapshot.
type pair struct{ Key, Value []byte }

func (s *store) Snapshot() (func(io.Writer) error, error) {
	view := s.db.NewSnapshot()
	return func(w io.Writer) error {
		out := gob.NewEncoder(w)
		err := scan(view, countKey, receiptPrefix, func(key, value []byte) error { return out.Encode(pair{key, value}) })
		return errors.Join(err, view.Close())
	}, nil
}

// Restore writes key by key, so it needs little memory. After a crash the node calls it again.
func (s *store) Restore(r io.Reader) error {
	err := s.db.DeleteRange([]byte(countKey), []byte(receiptPrefix), pebble.NoSync)
	for in := gob.NewDecoder(bufio.NewReaderSize(r, 1<<20)); err == nil; {
		var p pair
		if err = in.Decode(&p); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = s.db.Set(p.Key, p.Value, pebble.NoSync)
		}
	}
	return err
}

func receiptKey(index uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(receiptPrefix), index)
}

// get returns nil for a missing key.
func get(from pebble.Reader, key string) ([]byte, error) {
	value, closer, err := from.Get([]byte(key))
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return bytes.Clone(value), closer.Close()
}

func scan(from pebble.Reader, lower, upper string, f func(key, value []byte) error) error {
	it, err := from.NewIter(&pebble.IterOptions{LowerBound: []byte(lower), UpperBound: []byte(upper)})
	if err != nil {
		return err
	}
	for it.First(); it.Valid() && err == nil; it.Next() {
		err = f(it.Key(), it.Value())
	}
	return errors.Join(err, it.Close())
}

// quiet drops Pebble's routine messages.
type quiet struct{ pebble.Logger }

func (quiet) Infof(string, ...any) {}
