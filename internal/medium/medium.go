// Package medium tells a node where its journal keeps the records: in memory, in a directory that an operator can move, or on
// the small disk of a test.
//
// A journal of this library embeds [Memory] or a [Medium] under an unexported alias, which adds nothing to its API.
// Any other journal counts as durable, and as never moved.
package medium

import (
	"io"

	"github.com/coterie-go/coterie"
)

// Medium describes the storage of a journal. It has no exported methods, because the journal would inherit them.
type Medium struct {
	volatile  bool
	directory Directory // may be nil
	entries   int       // the length of the log that a small disk is made for; otherwise 0
}

func (m Medium) medium() Medium { return m }

// Memory marks a journal whose records end with the process.
type Memory struct{}

func (Memory) medium() Medium { return Medium{volatile: true} }

// Directory is the place of a journal's files. It is safe for concurrent use.
type Directory interface {
	// CheckPlace returns an error if the directory's path no longer leads to the journal's files.
	CheckPlace() error
}

// In returns the Medium of a journal in a directory.
func In(d Directory) Medium { return Medium{directory: d} }

// Small returns the Medium of a test's durable journal that is made for a log of so many entries. With the usual defaults
// a short test would never take a snapshot, or send one.
func Small(entries int) Medium { return Medium{entries: entries} }

// Of returns the Medium of a journal, which may be nil. A wrapper or an owner of a journal stands for it by embedding its Medium.
func Of(journal any) Medium {
	if j, ok := journal.(interface{ medium() Medium }); ok {
		return j.medium()
	}
	return Medium{}
}

// Volatile reports whether a journal is meant to be empty in each new process.
func Volatile(journal coterie.Journal) bool { return Of(journal).volatile }

// Entries returns the default number of log entries between two snapshots, and behind a snapshot. It is 0 unless the
// journal is [Small].
func Entries(journal coterie.Journal) int { return Of(journal).entries }

// CheckPlace returns an error if the directory of a journal was renamed, removed or replaced.
func CheckPlace(journal any) error {
	if d := Of(journal).directory; d != nil {
		return d.CheckPlace()
	}
	return nil
}

// Beside returns snapshots that reject each change while [CheckPlace] fails for their journal.
//
// Suppose that an operator puts a copy in the place of a running node's directory.
// After its next snapshot, the node would remove the previous snapshot, which the log of the copy needs.
func Beside(journal coterie.Journal, files coterie.Snapshots) coterie.Snapshots {
	if Of(journal).directory == nil {
		return files
	}
	return guarded{files, journal}
}

type guarded struct {
	coterie.Snapshots
	journal coterie.Journal
}

func (g guarded) Create(name string) (io.WriteCloser, error) {
	if err := CheckPlace(g.journal); err != nil {
		return nil, err
	}
	w, err := g.Snapshots.Create(name)
	if a, ok := w.(abortable); ok && err == nil {
		return guardedWriter{a, g.journal}, nil
	}
	return w, err
}

func (g guarded) Remove(name string) error {
	if err := CheckPlace(g.journal); err != nil {
		return err
	}
	return g.Snapshots.Remove(name)
}

type abortable interface {
	io.WriteCloser
	Abort()
}

type guardedWriter struct {
	abortable
	journal coterie.Journal
}

// Close fails if the directory has moved since Create.
//
// Suppose that a copy has taken its place, with a part of the unfinished file. Close would publish that part in the copy.
// The moved log would then name a snapshot that its own directory lacks.
func (w guardedWriter) Close() error {
	if err := CheckPlace(w.journal); err != nil {
		w.Abort()
		return err
	}
	if err := w.abortable.Close(); err != nil {
		return err
	}
	return CheckPlace(w.journal) // the sync may have taken long
}
