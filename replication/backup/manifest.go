package backup

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie/internal/wire"
)

const (
	maxGroups        = 1024
	maxNameBytes     = 1024
	maxChain         = 256
	maxManifestBytes = 16 << 20
)

// manifest names all files that a backup needs. It is written last.
type manifest struct {
	taken  time.Time
	groups map[string]chain
}

// chain is the full backup of one group, and the changes after it. A differential backup has a chain of two files.
type chain struct {
	origin, through uint64
	parts           []part
}

// part is one file of a chain.
type part struct {
	id       ID
	identity uint64 // 48 random bits that name the moment of the freeze, and 16 bits for the number of the group
	size     int64
}

const groupBits = 16

func newMoment() uint64 { return rand.Uint64() << groupBits }

func (c chain) last() part { return c.parts[len(c.parts)-1] }

func (c chain) size() (bytes int64) {
	for _, p := range c.parts {
		bytes += p.size
	}
	return bytes
}

func (id ID) file() string               { return fmt.Sprintf("%08d.manifest", id) }
func (p part) file() string              { return fmt.Sprintf("%08d-%016x.data", p.id, p.identity) }
func (p part) label(group string) string { return p.file() + " of " + group }

func sortedNames[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (m manifest) write(w io.Writer) error {
	b := wire.AppendVarint(nil, m.taken.UnixNano())
	for _, group := range sortedNames(m.groups) {
		c := m.groups[group]
		b = wire.AppendUvarint(wire.AppendUint64(wire.AppendString(b, group), c.origin), c.through)
		b = wire.AppendUvarint(b, uint64(len(c.parts)))
		for _, p := range c.parts {
			b = wire.AppendVarint(wire.AppendUint64(wire.AppendUvarint(b, uint64(p.id)), p.identity), p.size)
		}
	}
	_, err := w.Write(b)
	return err
}

func (s *Set) readManifest(ctx context.Context, id ID) (manifest, error) {
	file := &fileReader{ctx: ctx, files: s.files, name: id.file(), label: id.file()}
	defer file.close()
	b, err := io.ReadAll(io.LimitReader(file, maxManifestBytes))
	if err != nil {
		return manifest{}, err
	}
	r := wire.NewReader(b)
	if len(b) == maxManifestBytes {
		r.Fail("the manifest is over %d bytes", maxManifestBytes)
	}
	m := manifest{time.Unix(0, r.Varint()), map[string]chain{}}
	for r.Len() > 0 {
		group, c := r.String(), chain{origin: r.Uint64(), through: r.Uvarint()}
		for range r.Int(maxChain) {
			c.parts = append(c.parts, part{ID(r.Uvarint()), r.Uint64(), r.Varint()})
		}
		if m.groups[group] = c; len(c.parts) == 0 {
			r.Fail("group %q has no file", group)
		}
	}
	if r.Err() != nil {
		return manifest{}, &FileError{File: id.file(), Err: fmt.Errorf("%w: %w", ErrCorrupt, r.Err())}
	}
	return m, nil
}
