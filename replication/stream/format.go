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
	kindBatch            // has the changes of each part, or is a receipt; see unsent.receipt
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

func (s section) isSink() bool { return strings.HasPrefix(s.shape, sinkShape) }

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

// restore loads a whole state. It returns the sections of that state.
func (all parts) restore(data []byte, task string, drop []string) ([]section, error) {
	f, err := decodeFrame(data, task)
	if err != nil {
		return nil, err
	}
	if f.kind != kindState || len(f.sections) == 0 {
		return nil, fmt.Errorf("%w: the data is not a whole state", ErrCorrupt)
	}
	return f.sections, all.load(f, drop)
}

// equal reports whether a state has exactly these parts and shapes.
func (all parts) equal(sections []section) bool {
	return slices.EqualFunc(all, sections, func(p namedPart, s section) bool { return p.name == s.name && strings.Join(p.shape, "\n") == s.shape })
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
		if err := all[i].adopt(s); err != nil {
			return err
		}
		r := wire.NewReader(s.data)
		all[i].load(&r)
		if err := r.Done(); err != nil {
			return fmt.Errorf("%w: %q: %w", ErrCorrupt, s.name, err)
		}
	}
	return nil
}

// adopt prepares a part for the shape of a section. A Sink may change its type, because its lasting state is only a number.
func (p namedPart) adopt(s section) error {
	for line := range strings.SplitSeq(s.shape, "\n") {
		if line == "" || slices.Contains(p.shape, line) {
			continue
		}
		sink, ok := p.Part.(sender)
		if !ok || !s.isSink() {
			return fmt.Errorf("%w: %q has changed; in the saved state %s", ErrMismatch, s.name, line)
		}
		sink.retype()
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
