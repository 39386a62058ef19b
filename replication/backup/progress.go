package backup

import "sync"

// Stage names the work that a [Progress] counts.
type Stage string

// The stages of a group.
const (
	Checking  Stage = "checking"  // reading files to find damage, in Take, Verify, Prune and Restore
	Writing   Stage = "writing"   // in Take; it starts again from 0 if the changes turn out to need a full backup
	Restoring Stage = "restoring" // the target reads the files; it may work on after the last byte
)

// Progress says how far the work on one group has come.
type Progress struct {
	Group string
	Stage Stage
	Bytes int64 // the bytes of the group's files that this stage has read or written
	Total int64 // the Bytes at the end of the stage; 0 while Writing, because the size is unknown
}

// WithProgress returns a Set of the same backups, whose calls report to f after each block of at most 64 KiB.
// The calls of f do not overlap, and the work waits for them. So f must not call the Set, apart from List, Info and Origin.
// A nil f gets no reports.
func (s *Set) WithProgress(f func(Progress)) *Set {
	with := &Set{files: s.files, locks: s.locks}
	if f != nil {
		with.reporter = &reporter{report: f}
	}
	return with
}

type reporter struct {
	mu     sync.Mutex // held during report
	report func(Progress)
}

// tally counts one stage of one group. A nil tally counts nothing.
type tally struct {
	*reporter
	Progress
}

func (s *Set) tally(group string, stage Stage, total int64) *tally {
	if s.reporter == nil {
		return nil
	}
	return &tally{s.reporter, Progress{Group: group, Stage: stage, Total: total}}
}

func (t *tally) add(bytes int) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.Bytes += int64(bytes)
	t.report(t.Progress)
}
