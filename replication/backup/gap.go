package backup

import (
	"fmt"
	"time"
)

// note is an empty file that a restore of an older backup leaves. The backups up to newest may be of the lost store, so
// their gaps must count from the same time. The oldest backup in the set cannot serve as that time, because Prune moves it.
type note struct {
	newest ID
	since  int64 // Unix nanoseconds
}

const noteName = "%08d-%d.restored"

func (n note) file() string { return fmt.Sprintf(noteName, n.newest, n.since) }

func (s *Set) notes() (notes []note, err error) {
	names, err := s.files.Names()
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	for _, name := range names {
		var n note
		if _, _ = fmt.Sscanf(name, "%d-%d", &n.newest, &n.since); name == n.file() {
			notes = append(notes, n)
		}
	}
	return notes, nil
}

// gapStart returns the time from which the default gap of a backup counts.
func (s *Set) gapStart(id ID, taken time.Time) (time.Time, error) {
	if ahead := time.Until(taken); ahead > time.Minute {
		return taken, fmt.Errorf("backup: this clock is %v behind backup %d; set the clock, or give RestoreWithGap a gap", ahead, id)
	}
	notes, err := s.notes()
	since := taken.UnixNano()
	for _, n := range notes {
		if id <= n.newest {
			since = min(since, n.since)
		}
	}
	return time.Unix(0, since), err
}

// leaveNote ignores errors, because a set on a read-only or full disk must stay restorable.
func (s *Set) leaveNote(id ID, since time.Time) {
	ids, _ := s.List()
	if len(ids) == 0 || ids[len(ids)-1] <= id {
		return
	}
	if file, err := s.files.Create(note{ids[len(ids)-1], since.UnixNano()}.file()); err == nil {
		_ = file.Close()
	}
}
