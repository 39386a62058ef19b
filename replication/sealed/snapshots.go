package sealed

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/disk"
)

// Snapshots is a coterie.Snapshots that encrypts the contents of other Snapshots. Its methods are safe for concurrent use.
type Snapshots struct {
	below coterie.Snapshots
	cfg   Config

	resealing sync.RWMutex // keeps Reseal from bringing back a snapshot that was just removed or replaced

	mu      sync.Mutex
	writing map[*writer]uint32 // the keys of the unfinished snapshots
}

// NewSnapshots wraps empty or sealed snapshots.
func NewSnapshots(below coterie.Snapshots, cfg Config) (*Snapshots, error) {
	if err := cfg.validate(below); err != nil {
		return nil, err
	}
	return &Snapshots{below: below, cfg: cfg, writing: map[*writer]uint32{}}, nil
}

// Names implements coterie.Snapshots.
func (s *Snapshots) Names() ([]string, error) { return s.below.Names() }

// Remove implements coterie.Snapshots.
func (s *Snapshots) Remove(name string) error {
	s.resealing.RLock()
	defer s.resealing.RUnlock()
	return s.below.Remove(name)
}

// Create implements coterie.Snapshots. The writer has Abort if the writer below has it.
func (s *Snapshots) Create(name string) (io.WriteCloser, error) {
	w, err := s.create(name)
	if err != nil {
		return nil, err
	}
	if w.aborter != nil {
		return abortable{w}, nil
	}
	return w, nil
}

func (s *Snapshots) create(name string) (*writer, error) {
	file, err := s.below.Create(name)
	if err != nil {
		return nil, err
	}
	w := &writer{store: s, file: file, aborter: disk.AborterOf(file), buf: chunks.Get().(*[storedSize]byte)[:0]}
	s.mu.Lock()
	w.seal, w.err = s.cfg.newSeal(s.cfg.Keys.newest.Load(), 0, "snapshot "+name)
	s.writing[w] = w.seal.key
	s.mu.Unlock()
	if w.err == nil {
		_, w.err = file.Write(w.seal.header)
	}
	return w, nil
}

// Open implements coterie.Snapshots. The reader is an io.Seeker if the reader below is one. Open, Read and Seek return an
// [*Error] for data that cannot be opened.
func (s *Snapshots) Open(name string) (io.ReadCloser, error) {
	r, err := s.open(name)
	if err != nil {
		return nil, err
	}
	if _, ok := r.file.(io.Seeker); ok {
		return seekable{r}, nil
	}
	return r, nil
}

func (s *Snapshots) open(name string) (*reader, error) {
	file, err := s.below.Open(name)
	if err != nil {
		return nil, err
	}
	r := &reader{keys: s.cfg.Keys, file: file, what: "snapshot " + name}
	header, err := io.ReadAll(io.LimitReader(file, headerSize))
	if err == nil {
		if r.seal, err = s.cfg.readSeal(header, r.what); err == nil {
			return r, nil
		}
		err = r.keys.fail(r.what, r.seal.key, err)
	}
	return nil, errors.Join(err, file.Close())
}

// KeysInUse lists the keys of all snapshots and the newest key, sorted. Unfinished snapshots count too. It reads the header of
// each snapshot, and fails if one cannot be opened.
func (s *Snapshots) KeysInUse() ([]uint32, error) {
	s.mu.Lock() // before Names, or else a snapshot that ends now would be in neither list
	keys := slices.AppendSeq([]uint32{s.cfg.Keys.newest.Load()}, maps.Values(s.writing))
	s.mu.Unlock()
	names, err := s.Names()
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if r, err := s.open(name); err == nil {
			keys, _ = append(keys, r.seal.key), r.Close() // read only: nothing is lost
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

// Reseal writes each snapshot of an older key again, under the newest key. A node never rewrites some small files, so they would
// keep an old key in use. Remove and the Close of writers wait while one snapshot is copied. It checks ctx between snapshots.
func (s *Snapshots) Reseal(ctx context.Context) error {
	names, err := s.Names()
	for i := 0; i < len(names) && err == nil; i++ {
		if err = ctx.Err(); err == nil {
			err = s.reseal(names[i])
		}
	}
	return err
}

func (s *Snapshots) reseal(name string) error {
	s.resealing.Lock()
	defer s.resealing.Unlock()
	r, err := s.open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if r.seal.key == s.cfg.Keys.newest.Load() {
		return r.Close()
	}
	w, err := s.create(name)
	if err != nil {
		return errors.Join(err, r.Close())
	}
	_, err = io.Copy(w, r)
	w.err, w.replaces = cmp.Or(w.err, err, r.Close()), true
	return w.finish()
}
