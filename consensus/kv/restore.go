package kv

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// CheckRestore implements [backup.Checker].
func (c *Client) CheckRestore(ctx context.Context, r io.Reader) error {
	if c.backend != nil {
		return errNoBackup
	}
	if err := dump.Check(r, dumpKind); err != nil {
		return err
	}
	status, err := c.Status(ctx)
	return cmp.Or(err, checkEmpty(status.Keys, status.Leases))
}

func checkEmpty(keys, leases int) error {
	if keys+leases > 0 {
		return fmt.Errorf("kv: the store has %d keys and %d leases: %w", keys, leases, backup.ErrNotEmpty)
	}
	return nil
}

// Restore implements [backup.Target]. The backup travels through the log, and its last command installs all keys at once.
// Every replica must run a version with Restore. Config.Validate is not called. See [Store.Restored] for the numbers.
// The error is ErrFull if the keys are over Config.MaxBytes. A backup.Set sends only the final state of a chain.
// Any other reader may have four times that size, plus 64 MiB.
func (c *Client) Restore(ctx context.Context, r io.Reader, gap uint64) error {
	return dump.Send(dump.Merge(r, dumpKind, readItem), rand.Uint64(), gap, func(p dump.Chunk) error {
		_, _, err := c.do(ctx, p.Append(start(cmdRestore)))
		return err
	})
}

func readItem(r *wire.Reader) (key []byte, is dump.Item) {
	numbers := 0
	switch tag := r.Byte(); tag {
	case tagSequence:
		is, numbers = dump.Other, 1
	case tagLease:
		is, numbers = dump.Other, 2
	case tagDeletion:
		key, is = r.Bytes(), dump.Deletion
	case tagKV:
		key, _, is, numbers = r.Bytes(), r.Bytes(), dump.Value, 4
	default:
		r.Fail("tag %d", tag)
	}
	for range numbers {
		r.Uvarint()
	}
	return key, is
}

// Empty reports whether the store has no key and no lease: see consensus.Restorable.
func (s *Store) Empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return checkEmpty(s.root.len(), len(s.leases.byID)) == nil
}

// Restored ends the restore of a backup: see consensus.Restorable. Revisions and sequential keys continue after the gap.
// Reads and watches of earlier revisions get a [*CompactedError]. Each lease gets its full TTL again.
func (s *Store) Restored(now time.Time, gap uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now = now
	s.skip(gap)
}

func (s *Store) skip(gap uint64) {
	s.revision, s.sequence = s.revision+gap, s.sequence+gap
	s.history = newHistory(s.revision)
	s.forgotten, s.late, s.origin = forgotten{floor: s.revision}, nil, 0
	for id := range s.leases.byID {
		s.leases.renew(id, s.now)
	}
	s.news.AllChanged()
}

func (s *Store) applyChunk(p dump.Chunk) error {
	if err := checkEmpty(s.root.len(), len(s.leases.byID)); err != nil {
		return err
	}
	whole, err := s.upload.Add(p, 4*min(uint64(s.bounds.maxBytes), 1<<60)+64<<20)
	if whole == nil {
		return err
	}
	l := loader{state: emptyState(), nextLeases: newLeases()}
	h, err := dump.Read(whole, dumpKind, l.add)
	revision, sequence := max(s.revision, h.Through), max(s.sequence, l.sequence)
	_, overflow := dump.Skip(max(revision, sequence), p.Gap)
	if err = cmp.Or(err, overflow, l.attachKeys()); err != nil {
		return fmt.Errorf("kv: restore: %w", err)
	}
	if l.root.size() > s.bounds.maxBytes {
		return fmt.Errorf("%w: the backup has %d bytes, and Config.MaxBytes is %d", ErrFull, l.root.size(), s.bounds.maxBytes)
	}
	s.root, s.leases, s.revision, s.sequence = l.root, l.leases, revision, sequence
	s.skip(max(p.Gap, 1))
	return nil
}

// loader builds the state of a chain of backups.
type loader struct {
	state
	sorted     []*item // the keys of the full backup
	nextLeases leases
}

func (l *loader) add(h dump.Header, r *wire.Reader) {
	if r.Len() == 0 {
		if l.leases, l.nextLeases = l.nextLeases, newLeases(); h.Since == 0 {
			l.root, l.sorted = build(l.sorted), nil
		}
	}
	for r.Len() > 0 {
		switch tag := r.Byte(); tag {
		case tagSequence:
			l.sequence = r.Uvarint()
		case tagLease:
			x := &lease{id: r.Uvarint(), ttl: time.Duration(r.Varint())}
			if x.id == 0 || x.ttl <= 0 || x.ttl > MaxTTL || l.nextLeases.has(x.id) {
				r.Fail("lease %d of %v", x.id, x.ttl)
			}
			l.nextLeases.add(x)
		case tagDeletion:
			if it := l.root.get(r.String()); it != nil {
				l.root = loading.remove(l.root, it)
			}
		case tagKV:
			l.addKey(h, r)
		default:
			r.Fail("tag %d", tag)
		}
	}
}

func (l *loader) addKey(h dump.Header, r *wire.Reader) {
	switch k := readKV(r); {
	case k.Version == 0 || k.Mod <= h.Since || k.Mod > h.Through:
		r.Fail("key %.40q has version %d at revision %d", k.Key, k.Version, k.Mod)
	case h.Since > 0:
		l.root, _ = loading.put(l.root, newItem(&k))
	case !follows(l.sorted, k.Key):
		r.Fail("key %.40q is out of order", k.Key)
	default:
		l.sorted = append(l.sorted, newItem(&k))
	}
}
