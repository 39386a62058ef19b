package consistencytest

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/transport/host"
)

// errCrashed is the error of a disk or a call whose node has crashed.
var errCrashed = errors.New("consistencytest: the node has crashed")

// power lets one incarnation change its disk until the incarnation crashes.
type power struct {
	on context.Context
}

// write makes a change durable, unless the node crashes first.
//
// Package live ends a slow sync at the moment of a crash, and then calls the crash. Without the wait, that write would
// nearly always survive. A node that acknowledges before its sync would then pass.
func (p power) write(change func() error) error {
	time.Sleep(time.Microsecond)
	if p.on.Err() != nil {
		return errCrashed
	}
	return change()
}

// journal is the Journal of one incarnation.
type journal struct {
	power
	below      *host.MemoryJournal // not embedded, because the records outlive the incarnation: the journal is not Volatile
	logEntries int
}

// LogEntries makes Raft and Paxos take and send snapshots after so many entries.
func (j journal) LogEntries() int { return j.logEntries }

func (j journal) Replay(f func(record []byte) error) error { return j.below.Replay(f) }

func (j journal) Append(records ...[]byte) error {
	return j.write(func() error { return j.below.Append(records...) })
}

func (j journal) Keep(newest int) error {
	return j.write(func() error { return j.below.Keep(newest) })
}

// Close keeps the records for the next incarnation.
func (journal) Close() error { return nil }

// snapshots is the Snapshots of one incarnation.
type snapshots struct {
	power
	below  *host.MemorySnapshots
	opened func()
}

func (s snapshots) Create(name string) (io.WriteCloser, error) {
	w, err := s.below.Create(name)
	if err != nil {
		return nil, err
	}
	return snapshotWriter{w, disk.AborterOf(w), s.power}, nil
}

func (s snapshots) Open(name string) (io.ReadCloser, error) {
	r, err := s.below.Open(name)
	if err == nil && !replica.IsLabel(name) {
		s.opened()
	}
	return r, err
}

func (s snapshots) Remove(name string) error {
	return s.write(func() error { return s.below.Remove(name) })
}

func (s snapshots) Names() ([]string, error) { return s.below.Names() }

type snapshotWriter struct {
	io.WriteCloser
	disk.Aborter
	power
}

func (w snapshotWriter) Close() error { return w.write(w.WriteCloser.Close) }
