package embed

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// A snapshot is: format | whether Config.StateMachine follows | the onceTable | keys | queues | Config.StateMachine.
// Each of the last four is a section. A section is a row of chunks, each after its length of 4 bytes. An empty chunk ends it.
// Under the second rules the format is 2, and their settings stand before the first section.
const (
	snapshotFormat = 2
	chunkBytes     = 64 << 10
)

// Snapshot freezes all parts at one entry.
func (m *machine) Snapshot() (func(io.Writer) error, error) {
	header := wire.AppendBool([]byte{1}, m.used)
	if m.upgraded() {
		header[0] = 2
		header = settings{m.origin.Load(), m.once.limit.Load()}.append(header)
	}
	sections := []func(io.Writer) error{m.once.snapshot()}
	for _, p := range m.active() {
		write, err := replica.SnapshotOf(p)
		if err != nil {
			return nil, err
		}
		sections = append(sections, write)
	}
	return func(w io.Writer) error {
		out := &sectionWriter{w: w, chunk: make([]byte, 4, 4+chunkBytes)}
		_, out.err = w.Write(header)
		for _, write := range sections {
			if err := write(out); err != nil {
				return err
			}
			if len(out.chunk) > 4 {
				out.flush()
			}
			out.flush()
		}
		return out.err
	}, nil
}

type snapshotHeader struct {
	used     bool // the snapshot has Config.StateMachine
	settings      // zero under the first rules
}

// readHeader rejects a snapshot that this machine cannot take. Any goroutine may call it.
func (m *machine) readHeader(from io.Reader) (h snapshotHeader, err error) {
	b := make([]byte, settingsBytes)
	_, err = io.ReadFull(from, b[:2])
	r := wire.NewReader(b[:2])
	format, newer := r.Format(snapshotFormat, "embed snapshot")
	h.used = r.Bool()
	if err = cmp.Or(err, newer, r.Done()); err == nil && format == 2 {
		if _, err = io.ReadFull(from, b); err == nil {
			h.settings, err = readSettings(b)
		}
	}
	if err != nil {
		return h, fmt.Errorf("embed: snapshot: %w", err)
	}
	if h.used && m.parts[kindCustom].StateMachine == nil {
		err = fmt.Errorf("embed: the data %w: it needs a Config.StateMachine, and this node has none; run the program that has it", backup.ErrForeign)
	}
	return h, err
}

// Restore replaces the state of all parts. A backup without Config.StateMachine leaves that part as it is, and a backup
// of the first rules leaves the rules.
func (m *machine) Restore(from io.Reader) error {
	in := bufio.NewReader(from)
	h, err := m.readHeader(in)
	if err != nil {
		return err
	}
	grace := m.keys.Metrics().LeaseGrace
	sections := []func(io.Reader) error{m.once.restore, m.keys.Restore, m.queues.Restore}
	if h.origin != 0 {
		m.origin.Store(h.origin)
		m.once.limit.Store(h.onceBytes)
	}
	if h.used {
		m.used, sections = true, append(sections, m.parts[kindCustom].Restore)
	}
	for _, restore := range sections {
		section := &sectionReader{r: in}
		if err := restore(section); err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, section); err != nil { // a state machine need not read to the end
			return fmt.Errorf("embed: snapshot: %w", err)
		}
	}
	if h.origin == 0 && grace > 0 { // this is a backup, so Restored sets the clock next
		m.keys.Apply(coterie.Entry{Command: graceCommand(grace)})
	}
	return nil
}

// sectionWriter cuts chunks of one size, so that equal states give equal bytes, however the parts write them.
type sectionWriter struct {
	w     io.Writer
	chunk []byte // begins with space for the length
	err   error
}

func (s *sectionWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0 && s.err == nil; {
		n := min(len(rest), cap(s.chunk)-len(s.chunk))
		if s.chunk, rest = append(s.chunk, rest[:n]...), rest[n:]; len(s.chunk) == cap(s.chunk) {
			s.flush()
		}
	}
	return len(b), s.err
}

func (s *sectionWriter) flush() {
	if binary.BigEndian.PutUint32(s.chunk, uint32(len(s.chunk)-4)); s.err == nil {
		_, s.err = s.w.Write(s.chunk)
	}
	s.chunk = s.chunk[:4]
}

type sectionReader struct {
	r     io.Reader
	left  uint32 // bytes of the chunk
	ended bool
}

func (s *sectionReader) Read(b []byte) (n int, err error) {
	if s.left == 0 && !s.ended {
		err = binary.Read(s.r, binary.BigEndian, &s.left)
		s.ended = err == nil && s.left == 0
	}
	if s.ended {
		return 0, io.EOF
	}
	if err == nil {
		n, err = s.r.Read(b[:min(uint64(len(b)), uint64(s.left))])
		s.left -= uint32(n)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}

func (t *onceTable) snapshot() func(io.Writer) error {
	records := t.records
	return func(w io.Writer) (err error) {
		var b []byte
		for _, r := range records {
			b = wire.AppendVarint(wire.AppendUint64(append(b[:0], r.key[:]...), r.command), r.at)
			if _, err = w.Write(wire.AppendBytes(b, r.response)); err != nil {
				break
			}
		}
		return err
	}
}

func (t *onceTable) restore(from io.Reader) error {
	t.records, t.byKey, t.large = nil, nil, 0
	t.bytes.Store(0)
	in := wire.NewStream(nil, from)
	for in.More() && in.Err() == nil {
		r := new(onceRecord)
		copy(r.key[:], in.Fixed(len(r.key)))
		r.command, r.at, r.response = in.Uint64(), in.Varint(), []byte(in.String())
		t.add(r)
	}
	return in.Done()
}
