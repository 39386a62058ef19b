package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/dump"
)

// note describes the restore that has raised a group's numbers highest. It is the name of an empty file.
//
// A store has several counters, and a restore adds one gap to all of them. A backup shows only one counter, its
// position. Each default gap lifts every counter above the store of the note, so one note stands for all earlier restores.
type note struct {
	group    uint64 // a hash of the name
	position uint64 // the backup's position
	gap      uint64

	// The times are Unix microseconds. A store gives out at most one number in each.
	taken    int64 // when the backup was taken
	restored int64
	root     int64 // when the oldest restored backup was taken; before that time all stores of the group were one
}

const noteName = "%x-%d-%d-%d-%d-%d.restored"

func (n note) file() string {
	return fmt.Sprintf(noteName, n.group, n.position, n.gap, n.taken, n.restored, n.root)
}

// start returns the position at which the restored store began.
func (n note) start() uint64 { return n.position + n.gap }

// fits reports whether a store accepts the gap.
func (n note) fits() bool {
	_, err := dump.Skip(n.position, n.gap)
	return err == nil
}

func between(from, to int64) uint64 { return uint64(max(0, to-from)) }

// gapAbove returns the gap that lifts the backup of n above the store of an earlier restore.
func (n note) gapAbove(earlier note) uint64 {
	if n.position >= earlier.start() { // the backup has that gap already
		return 0
	}
	// The other counters of the two backups may differ by more than their positions do.
	doubt := between(n.root, n.taken) + between(n.root, earlier.taken)
	if max(n.position, earlier.position)-min(n.position, earlier.position) < DefaultGap/2 { // no restore lies between them
		doubt = DefaultGap + between(n.taken, earlier.taken)
	}
	return earlier.start() - n.position + between(earlier.restored, n.restored) + doubt + DefaultGap
}

// plan is the restore of one group.
type plan struct {
	note
	replaces []note
	highest  bool // the restore needs a note
}

// plan chooses the gap of a group, unless the caller has given one.
func (s *Set) plan(ctx context.Context, m manifest, group string, target Target, gap uint64) (p plan, err error) {
	p.note = note{group: xxhash.Sum64String(group), taken: m.taken.UnixMicro(), restored: time.Now().UnixMicro()}
	p.root, p.gap = p.taken, DefaultGap+between(p.taken, p.restored)
	if p.position, err = s.position(ctx, group, m.groups[group]); err != nil {
		return p, err
	}
	// The clock keeps a timed store above all others. A greater gap would only put the store ahead of its clock.
	// A wrapper can hide the methods, but not that the position is a time.
	_, timed := target.(TimedSource)
	if timed = timed || time.Unix(0, int64(p.position)).Sub(m.taken).Abs() < 24*time.Hour; !timed {
		if p.replaces, err = s.notes(p.group); err != nil {
			return p, err
		}
	}
	for _, n := range p.replaces {
		p.root = min(p.root, n.root)
		if p.gap = max(p.gap, p.gapAbove(n)); gap == 0 && (!n.fits() || !p.fits()) {
			return p, &FileError{File: n.file(), Err: fmt.Errorf("a gap above this earlier restore is %w; remove the file if no store "+
				"of a restore is in use", coterie.ErrTooLarge)}
		}
	}
	p.gap = cmp.Or(gap, p.gap)
	p.highest = !timed && p.fits() && !slices.ContainsFunc(p.replaces, func(n note) bool { return n.start() >= p.start() })
	return p, nil
}

// position returns the through of a chain. A store without incremental backups has it only in the header of its dump.
func (s *Set) position(ctx context.Context, group string, c chain) (position uint64, err error) {
	if c.through > 0 {
		return c.through, nil
	}
	err = s.read(ctx, group, c, nil, func(r io.Reader) (err error) {
		position, err = dump.Through(r)
		return err
	})
	return position, err
}

// notes returns the notes of a group. A crash, or two restores at once, can leave more than one.
func (s *Set) notes(group uint64) (notes []note, err error) {
	names, err := s.files.Names()
	if err != nil {
		return nil, fmt.Errorf("backup: %w", err)
	}
	for _, name := range names {
		var n note
		_, _ = fmt.Sscanf(name, noteName, &n.group, &n.position, &n.gap, &n.taken, &n.restored, &n.root)
		if n.group == group && name == n.file() {
			notes = append(notes, n)
		}
	}
	return notes, nil
}

// leaveNote reports no error, because a set on a read-only or full disk must stay restorable.
func (s *Set) leaveNote(n note) (left bool) {
	file, err := s.files.Create(n.file())
	return err == nil && file.Close() == nil
}
