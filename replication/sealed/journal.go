package sealed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
)

// A record is: header | nonce | ciphertext | tag. The nonce is a position within the seal, in 4 bytes, and the link.
const (
	forJournal = "journal"
	overhead   = headerSize + nonceSize + tagSize
	// sealBytes is the position from which a journal generates a new salt. It keeps a key far within the limits of GCM.
	sealBytes = 1 << 32
)

// link is the end of the previous record's tag. It is zero in a record that was appended to an empty journal.
type link [8]byte

func linkTo(record []byte) link { return link(record[len(record)-len(link{}):]) }

// Journal is a coterie.Journal that encrypts the records of another journal. Its methods are safe for concurrent use, but run one
// at a time. For group commit, wrap each stream of a wal.Log by itself.
type Journal struct {
	below coterie.Journal
	cfg   Config

	mu       sync.Mutex // guards the fields below
	replayed bool
	seal     seal   // never read from the disk, because a crash may have taken records of that seal back
	position uint64 // the bytes that the seal has covered
	last     link
	runs     []run // the records that a restart needs, by rising key
	batch    [][]byte
}

// run counts the records under one key that Keep has not released.
type run struct {
	key     uint32
	records int
}

// NewJournal wraps an empty or sealed journal. Close closes that journal.
func NewJournal(below coterie.Journal, cfg Config) (*Journal, error) {
	if err := cfg.validate(below); err != nil {
		return nil, err
	}
	return &Journal{below: below, cfg: cfg}, nil
}

// Replay implements coterie.Journal. A record that cannot be opened gives an [*Error], also at the end of the journal.
// The function f must not call the Journal, whose methods run one at a time.
func (j *Journal) Replay(f func(record []byte) error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.replay(f)
}

// replay skips the first records if their key is gone, because the journal below may still have released records. A later
// header must confirm that they were released.
func (j *Journal) replay(f func(record []byte) error) error {
	var s seal
	var skipped, number = uint32(0), 0
	var rejected error // the error of f, which may stem from the skipped records
	starts := map[string]bool{}
	j.replayed, j.seal, j.last, j.runs = false, seal{}, link{}, nil
	err := j.below.Replay(func(record []byte) (err error) {
		if number++; len(j.runs) == 0 || !bytes.HasPrefix(record, s.header) {
			s, err = j.cfg.readSeal(record, forJournal)
		}
		if errors.Is(err, ErrKey) && len(j.runs) == 0 {
			skipped, s = max(skipped, s.key), seal{}
			return nil
		}
		if err == nil {
			record, err = j.open(&s, record, starts)
		}
		if err != nil {
			return j.cfg.Keys.fail(fmt.Sprint("record ", number), s.key, err)
		}
		rejected = f(record)
		return rejected
	})
	if skipped > 0 && skipped >= s.oldest && (err == nil || rejected != nil) {
		return errors.Join(j.cfg.Keys.fail("the oldest records", skipped, ErrKey), err)
	}
	for key := range j.cfg.Keys.all() { // until a header confirms their release, a crash can bring older records back
		if key >= s.oldest && key < s.key {
			j.runs = append(j.runs, run{key: key})
		}
	}
	slices.SortStableFunc(j.runs, func(a, b run) int { return cmp.Compare(a.key, b.key) })
	j.replayed = err == nil
	return err
}

// open decrypts the next record. After Keep(0) a new chain may begin, but each chain only once.
func (j *Journal) open(s *seal, record []byte, starts map[string]bool) ([]byte, error) {
	if len(record) < overhead {
		return nil, ErrDamaged
	}
	nonce := record[headerSize:][:nonceSize]
	plain, err := s.Open(nil, nonce, record[headerSize+nonceSize:], nil)
	if before := link(nonce[4:]); len(j.runs) == 0 || before == (link{}) && !starts[string(s.header)] {
		starts[string(s.header)], j.last = true, before
	}
	if err != nil || link(nonce[4:]) != j.last {
		return nil, ErrDamaged
	}
	j.last = linkTo(record)
	j.count(s.key, s.oldest, 1)
	j.cfg.Keys.opened.Add(uint64(len(plain)))
	return plain, nil
}

// count notes durable records.
func (j *Journal) count(key, oldest uint32, records int) {
	if len(j.runs) == 0 || j.runs[len(j.runs)-1].key != key {
		j.runs = append(j.runs, run{key: key})
	}
	j.runs[len(j.runs)-1].records += records
	for len(j.runs) > 1 && j.runs[0].key < oldest {
		j.runs = j.runs[1:]
	}
}

// prepare replays the journal if the caller has not, so that no call changes a plain or foreign journal.
func (j *Journal) prepare() error {
	if j.replayed {
		return nil
	}
	return j.replay(func([]byte) error { return nil })
}

// Append implements coterie.Journal, by one Append of the journal below.
func (j *Journal) Append(records ...[]byte) (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.prepare(); err != nil {
		return err
	}
	key, size := j.cfg.Keys.newest.Load(), 0
	oldest := key
	if i := slices.IndexFunc(j.runs, func(r run) bool { return r.records > 0 }); i >= 0 {
		oldest = j.runs[i].key
	}
	for _, record := range records {
		size += len(record)
	}
	free, last, batch := make([]byte, size+len(records)*overhead), j.last, j.batch[:0] // the journal below may keep the bytes
	for _, record := range records {
		if j.seal.AEAD == nil || j.seal.key != key || j.seal.oldest != oldest || j.position >= sealBytes {
			if j.seal, err = j.cfg.newSeal(key, oldest, forJournal); err != nil {
				return err
			}
			j.position = 0
		}
		b := append(binary.BigEndian.AppendUint32(append(free[:0], j.seal.header...), uint32(j.position)), last[:]...)
		b = slices.Clip(j.seal.Seal(b, b[headerSize:], record, nil))
		free, last, batch, j.position = free[len(b):], linkTo(b), append(batch, b), j.position+uint64(len(b))
	}
	j.cfg.Keys.sealed.Add(uint64(size))
	if err = j.below.Append(batch...); err == nil && len(batch) > 0 {
		j.last = last
		j.count(key, oldest, len(batch))
	} else {
		j.count(key, 0, 0) // the records may be durable
	}
	clear(batch)
	j.batch = batch
	return err
}

// Keep implements coterie.Journal.
func (j *Journal) Keep(newest int) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	err := j.prepare()
	if err == nil {
		err = j.below.Keep(newest)
	}
	for i := len(j.runs) - 1; i >= 0 && err == nil && newest >= 0; i-- {
		j.runs[i].records = min(j.runs[i].records, newest)
		newest -= j.runs[i].records
	}
	return err
}

// KeysInUse lists the keys that a restart needs and the newest key, sorted. A key leaves the list at the first Append after Keep
// has released its records. Destroy unused keys from the lowest number on: Replay skips released records only at its start.
func (j *Journal) KeysInUse() ([]uint32, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.prepare(); err != nil {
		return nil, err
	}
	keys := []uint32{j.cfg.Keys.newest.Load()}
	for _, r := range j.runs {
		keys = append(keys, r.key)
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

// Verify calls the method Verify of the journal below, such as wal.Log.Verify. Without that method it returns
// errors.ErrUnsupported. It decrypts nothing, and runs beside the other methods.
func (j *Journal) Verify(ctx context.Context) error { return disk.Verify(ctx, j.below) }

// Unwrap returns the journal below, so that [coterie.As] finds its optional methods. Records that you append to it are not sealed.
func (j *Journal) Unwrap() coterie.Journal { return j.below }

// Close closes the journal below.
func (j *Journal) Close() error { return j.below.Close() }
