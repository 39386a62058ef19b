package stream

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/stream/internal/codec"
)

const format = 1

// The kinds of frames. The first three are records of the journal.
const (
	kindHead  = iota + 1 // replaces all earlier records; its one section is a head
	kindBatch            // has the changes of each part
	kindSent             // says that the outputs of all earlier batches have left
	kindState            // has each part with its shape: a checkpoint, a savepoint, or the state of an Operator
)

// frame is a record or a snapshot. It is encoded as the format byte, its fields, and the xxhash64 of these bytes.
type frame struct {
	kind     byte
	task     string
	batch    uint64 // the number of batches up to and including this frame
	sections []section
}

type section struct {
	name, shape string
	data        []byte
}

type namedPart struct {
	name  string
	shape []string
	Part
}

type parts []namedPart

// encode returns a frame with a section for each part. The size is a guess.
func (all parts) encode(f frame, size int) ([]byte, error) {
	w := &codec.Writer{Bytes: append(make([]byte, 0, size), format, f.kind)}
	w.Bytes = wire.AppendUvarint(wire.AppendString(w.Bytes, f.task), f.batch)
	w.Int(int64(len(all)))
	for _, p := range all {
		shape := ""
		if f.kind == kindState {
			shape = strings.Join(p.shape, "\n")
		}
		w.Bytes = wire.AppendUint64(wire.AppendString(wire.AppendString(w.Bytes, p.name), shape), 0)
		start := len(w.Bytes)
		if p.save(w, f.kind != kindBatch); w.Err != nil {
			return nil, fmt.Errorf("stream: save %q: %w", p.name, w.Err)
		}
		binary.BigEndian.PutUint64(w.Bytes[start-8:], uint64(len(w.Bytes)-start))
	}
	return wire.AppendUint64(w.Bytes, xxhash.Sum64(w.Bytes)), nil
}

func decodeFrame(data []byte, task string) (f frame, err error) {
	r := wire.NewReader(data)
	if _, err := r.Format(format, "the state of a stream"); err != nil {
		return f, err
	}
	f = frame{kind: r.Byte(), task: r.String(), batch: r.Uvarint()}
	for range r.Count(10) {
		f.sections = append(f.sections, section{r.String(), r.String(), r.Fixed(int(min(r.Uint64(), uint64(len(data)))))})
	}
	if sum := xxhash.Sum64(data[:len(data)-r.Len()]); r.Uint64() != sum {
		r.Fail("wrong checksum")
	}
	if err := r.Done(); err != nil {
		return f, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if f.task != task {
		return f, fmt.Errorf("%w: to %q, not to %q", ErrOtherTask, f.task, task)
	}
	return f, nil
}

// restore loads a whole state. It reports whether the state has exactly these parts and shapes.
func (all parts) restore(data []byte, task string, drop []string) (same bool, err error) {
	f, err := decodeFrame(data, task)
	if err != nil {
		return false, err
	}
	if f.kind != kindState || len(f.sections) == 0 {
		return false, fmt.Errorf("%w: the data is no whole state", ErrCorrupt)
	}
	same = slices.EqualFunc(all, f.sections, func(p namedPart, s section) bool { return p.name == s.name && strings.Join(p.shape, "\n") == s.shape })
	return same, all.load(f, drop)
}

func (all parts) load(f frame, drop []string) error {
	for _, s := range f.sections {
		i := slices.IndexFunc(all, func(p namedPart) bool { return p.name == s.name })
		if i < 0 {
			if slices.Contains(drop, s.name) {
				continue
			}
			return fmt.Errorf("%w: no operator or part has the name %q; Config.Drop can delete that state", ErrMismatch, s.name)
		}
		for line := range strings.SplitSeq(s.shape, "\n") {
			if line != "" && !slices.Contains(all[i].shape, line) {
				return fmt.Errorf("%w: %q has changed; in the saved state %s", ErrMismatch, s.name, line)
			}
		}
		r := wire.NewReader(s.data)
		all[i].load(&r)
		if err := r.Done(); err != nil {
			return fmt.Errorf("%w: %q: %w", ErrCorrupt, s.name, err)
		}
	}
	return nil
}

func (all parts) loaded() error {
	for _, p := range all {
		if err := p.loaded(); err != nil {
			return fmt.Errorf("%w: %q: %w", ErrCorrupt, p.name, err)
		}
	}
	return nil
}
