package stream

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/snap"
)

// store owns the journal and the snapshots of a Task, and sends its outputs.
//
// Invariant: the outputs of all recorded batches leave before the next append or snapshot. So a snapshot needs no outputs.
type store struct {
	task      string
	journal   coterie.Journal
	directory snap.Directory
	parts     parts
	head      head
	batch     uint64  // the number of the last recorded batch
	unsent    []frame // recorded batches whose outputs may not have left
	sent      bool    // the journal does not know yet that outputs have left
}

// head is the first record of a journal. A new head follows each checkpoint.
type head struct {
	From       string // Config.From of the first start
	Checkpoint string // empty before the first checkpoint
	Checksum   uint64
	Count      uint64 // the number of checkpoints so far
}

func (h head) asPart() (*Value[head], parts) {
	v := new(Value[head])
	_, _ = v.reset() // a head can be saved
	v.Set(h)
	return v, parts{{Part: v}}
}

func (s *store) checkpointPrefix() string         { return s.task + ".checkpoint." }
func (s *store) savepointFile(name string) string { return s.task + ".savepoint." + name }

// recovery describes the data that a start has found.
type recovery struct {
	same                     bool // the checkpoint has the parts and shapes of this program
	stateBytes, journalBytes int
	droppedSinks             []string
}

// recover loads the parts. It writes nothing.
func (s *store) recover(from string, drop []string) (found recovery, err error) {
	var frames []frame
	err = s.journal.Replay(func(record []byte) error {
		f, err := decodeFrame(record, s.task)
		if f.kind == kindHead {
			frames, found.journalBytes = nil, 0
		}
		frames, found.journalBytes = append(frames, f), found.journalBytes+len(record)
		return err
	})
	if err == nil {
		err = s.findHead(frames, from)
	}
	if err == nil && (s.head.Checkpoint != "" || s.head.From != "") {
		err = s.loadSnapshot(drop, &found)
	}
	for i := 1; i < len(frames) && err == nil; i++ {
		switch f := frames[i]; {
		case f.kind == kindSent && f.batch == s.batch:
			s.unsent = nil
		case f.kind == kindBatch && f.batch == s.batch+1:
			s.batch, s.unsent, err = f.batch, append(s.unsent, f), s.parts.load(f, drop)
		default:
			err = fmt.Errorf("%w: the journal has a wrong record after batch %d", ErrCorrupt, s.batch)
		}
	}
	if err != nil {
		return found, err
	}
	return found, errors.Join(s.checkUnsent(), s.parts.loaded())
}

func (s *store) findHead(frames []frame, from string) error {
	if len(frames) == 0 {
		names, err := s.checkpoints()
		if s.head.From = from; len(names) > 0 {
			return fmt.Errorf("%w: the journal is empty, but the snapshot %s exists; to give up that state, remove the file", ErrCorrupt, names[0])
		}
		return err
	}
	v, asParts := head{}.asPart()
	if frames[0].kind != kindHead || asParts.load(frames[0], nil) != nil {
		return fmt.Errorf("%w: the journal lacks its first records", ErrCorrupt)
	}
	if s.head, s.batch = v.Get(), frames[0].batch; from != "" && from != s.head.From {
		return fmt.Errorf("%w: Config.From is %q, but the journal did not begin there; use an empty journal", ErrMismatch, from)
	}
	return nil
}

func (s *store) loadSnapshot(drop []string, found *recovery) error {
	name, isCheckpoint := cmp.Or(s.head.Checkpoint, s.savepointFile(s.head.From)), s.head.Checkpoint != ""
	var data []byte
	var sections []section
	r, err := s.directory.Files.Open(name)
	if err == nil {
		data, err = io.ReadAll(r)
		_ = r.Close() // read only: nothing is lost
	}
	if err == nil {
		sections, err = s.parts.restore(data, s.task, drop)
	}
	if isCheckpoint && (errors.Is(err, fs.ErrNotExist) || err == nil && xxhash.Sum64(data) != s.head.Checksum) {
		err = fmt.Errorf("%w: the file is missing, or belongs to another copy of the journal", ErrCorrupt)
	}
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", name, err)
	}
	found.same = isCheckpoint && s.parts.equal(sections)
	found.stateBytes = len(data)
	for _, saved := range sections {
		if saved.isSink() && slices.Contains(drop, saved.name) {
			found.droppedSinks = append(found.droppedSinks, saved.name)
		}
	}
	return nil
}

func (s *store) checkpoints() ([]string, error) {
	names, err := s.directory.Files.Names()
	return slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, s.checkpointPrefix()) }), err
}

func (s *store) appendHead() error {
	_, asParts := s.head.asPart()
	record, _ := asParts.encode(frame{kind: kindHead, task: s.task, batch: s.batch}, 0) // a head can be saved
	s.sent = false
	return s.journal.Append(record)
}

// append records batches, and the news that the earlier outputs have left.
func (s *store) append(batches [][]byte) error {
	var records [][]byte
	if s.sent {
		record, _ := parts{}.encode(frame{kind: kindSent, task: s.task, batch: s.batch}, 0) // only a part can fail
		records, s.sent = append(records, record), false
	}
	for _, record := range batches {
		f, err := decodeFrame(record, s.task)
		if err != nil {
			return err
		}
		records, s.batch, s.unsent = append(records, record), f.batch, append(s.unsent, f)
	}
	if len(records) == 0 {
		return nil
	}
	return s.journal.Append(records...)
}

func (s *store) write(name string, state []byte) (snap.File, error) {
	return s.directory.Save(name, func(w io.Writer) error { _, err := w.Write(state); return err }, nil)
}

// checkpoint replaces the journal by a snapshot of the state after the last batch.
func (s *store) checkpoint(state []byte) error {
	if s.head.Count == 0 { // a head comes first, because a checkpoint beside an empty journal means a lost journal
		if err := s.appendHead(); err != nil {
			return err
		}
	}
	file, err := s.write(fmt.Sprintf("%s%d", s.checkpointPrefix(), s.head.Count+1), state)
	if err != nil {
		return err
	}
	s.head.Checkpoint, s.head.Checksum, s.head.Count = file.Name, file.Checksum, s.head.Count+1
	if err := s.appendHead(); err != nil {
		return err
	}
	names, err := s.checkpoints()
	return errors.Join(err, s.journal.Keep(1), s.directory.RemoveOrphans(names, file.Name))
}

func (s *store) savepoint(name string, state []byte) error {
	names, err := s.directory.Files.Names()
	if slices.Contains(names, s.savepointFile(name)) {
		return fmt.Errorf("stream: savepoint %q: %w", name, fs.ErrExist)
	}
	if err == nil {
		_, err = s.write(s.savepointFile(name), state)
	}
	return err
}
