package main

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/tidwall/btree"
	"github.com/tidwall/redcon"

	"github.com/coterie-go/coterie"
)

// These limits are rules of Apply, so all replicas of a log must have the same values.
const (
	maxReply      = 4 << 20
	maxShardBytes = 256 << 20
	keyOverhead   = 64
	buckets       = 256 // SCAN returns whole buckets, so its cursor stays valid while keys come and go
	positionBytes = 8
)

type item struct {
	value   string
	expires int64 // Unix milliseconds by the log's clock; 0 is never
}

type expiry struct {
	at  int64
	key string
}

// store is the state machine of one shard. An entry of the log is a sequence of commands in RESP.
type store struct {
	shards   int
	mu       sync.Mutex // READONLY connections read beside Apply
	index    uint64
	now      int64 // the time of the current entry
	size     int
	items    [buckets]map[string]item
	expiries *btree.BTreeG[expiry]
	args     [][]byte // a buffer of run
	scratch  []byte
}

func newStore(shards int) *store {
	return &store{shards: shards, expiries: btree.NewBTreeG(func(a, b expiry) bool { return a.at < b.at || a.at == b.at && a.key < b.key })}
}

func (s *store) get(key []byte) (item, bool) {
	it, ok := s.items[xxhash.Sum64(key)%buckets][string(key)]
	return it, ok
}

// put replaces the item of a key, or deletes the key if the item is nil. It reports whether the key existed.
func (s *store) put(key string, it *item) bool {
	bucket := &s.items[xxhash.Sum64String(key)%buckets]
	old, existed := (*bucket)[key]
	if existed {
		s.size -= keyOverhead + len(key) + len(old.value)
	}
	if old.expires != 0 {
		s.expiries.Delete(expiry{old.expires, key})
	}
	if it == nil {
		delete(*bucket, key)
		return existed
	}
	if *bucket == nil {
		*bucket = map[string]item{}
	}
	(*bucket)[key], s.size = *it, s.size+keyOverhead+len(key)+len(it.value)
	if it.expires != 0 {
		s.expiries.Set(expiry{it.expires, key})
	}
	return existed
}

// run appends the position, and then each reply behind its length. It stops early when the result has grown large.
func (s *store) run(out, commands []byte) []byte {
	limit := len(out) + maxReply/4
	out = binary.BigEndian.AppendUint64(out, s.index)
	for len(commands) > 0 && len(out) < limit {
		_, s.args, _, commands, _ = redcon.ReadNextCommand(commands, s.args) // the connection has checked them
		c, start := dataCommands[string(s.args[0])], len(out)+4
		if out = append(out, 0, 0, 0, 0); c.effect == grows && s.size > maxShardBytes {
			out = redcon.AppendError(out, "OOM the shard holds over 256 MiB; delete keys")
		} else if out = c.run(s, out, s.args[1:]); len(out)-start > maxReply {
			out = redcon.AppendError(out[:start], "ERR the reply is over 4 MiB; ask for fewer keys")
		}
		binary.BigEndian.PutUint32(out[start-4:], uint32(len(out)-start))
	}
	return out
}

// view runs commands that change nothing.
func (s *store) view(out, commands []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.run(out, commands)
}

// Apply removes the keys that have expired by the entry's time, and runs its commands.
func (s *store) Apply(e coterie.Entry) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index, s.now = e.Index, e.Time.UnixMilli()
	for first, ok := s.expiries.Min(); ok && first.at <= s.now; first, ok = s.expiries.Min() {
		s.put(first.key, nil)
	}
	s.scratch = s.run(s.scratch[:0], e.Command)
	return bytes.Clone(s.scratch)
}

// Query declines by an empty result while a key seems overdue. The reads then go through the log, whose clock decides.
func (s *store) Query(commands []byte) ([]byte, error) {
	if due := s.Deadline(); !due.IsZero() && time.Now().After(due) {
		return nil, nil
	}
	s.scratch = s.view(s.scratch[:0], commands)
	return bytes.Clone(s.scratch), nil
}

// Deadline makes the leader of an idle shard write an entry when the next key expires.
func (s *store) Deadline() time.Time {
	if first, ok := s.expiries.Min(); ok {
		return time.UnixMilli(first.at)
	}
	return time.Time{}
}

// Settings makes a node reject peers and directories with another number of shards.
func (s *store) Settings() map[string]string {
	return map[string]string{"-shards": strconv.Itoa(s.shards)}
}

// Snapshot writes the index, and then the items. They are sorted, because DEBUG DIGEST hashes these bytes.
func (s *store) Snapshot() (func(io.Writer) error, error) {
	index, frozen := s.index, s.items
	for i := range frozen {
		frozen[i] = maps.Clone(frozen[i])
	}
	return func(w io.Writer) error {
		out := redcon.NewWriter(w)
		out.WriteRaw(binary.BigEndian.AppendUint64([]byte{snapshotFormat}, index))
		for _, bucket := range frozen {
			for _, key := range slices.Sorted(maps.Keys(bucket)) {
				out.WriteAny([]string{key, bucket[key].value, strconv.FormatInt(bucket[key].expires, 10)})
			}
			if err := out.Flush(); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

const snapshotFormat = 1

// Restore reads a snapshot.
func (s *store) Restore(r io.Reader) error {
	data, err := io.ReadAll(r)
	if err != nil || len(data) < 1+positionBytes || data[0] != snapshotFormat {
		return cmp.Or(err, errors.New("db: the snapshot has an unknown format"))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index, s.size, data = binary.BigEndian.Uint64(data[1:]), 0, data[1+positionBytes:]
	clear(s.items[:])
	s.expiries.Clear()
	for fields := [][]byte(nil); len(data) > 0; {
		if _, fields, _, data, _ = redcon.ReadNextCommand(data, fields); len(fields) != 3 {
			return errors.New("db: the snapshot is cut off")
		}
		expires, _ := integer(fields[2])
		s.put(string(fields[0]), &item{string(fields[1]), expires})
	}
	return nil
}
