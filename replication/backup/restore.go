package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/eof"
	"github.com/coterie-go/coterie/internal/wire"
)

// DefaultGap is the least gap of [Set.Restore].
const DefaultGap = 1_000_000_000

// Verify reads every file that a backup needs, and checks its label and its checksums. It returns a [*FileError]
// for each bad group, joined.
func (s *Set) Verify(ctx context.Context, id ID) error {
	unlock, err := s.locks.take(ctx, reading)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := s.readManifest(ctx, id)
	for _, group := range sortedNames(m.groups) {
		err = errors.Join(err, s.verify(ctx, group, m.groups[group]))
	}
	return err
}

func (s *Set) verify(ctx context.Context, group string, c chain) error {
	return s.read(ctx, group, c, s.tally(group, Checking, c.size()), func(r io.Reader) error {
		_, err := io.Copy(io.Discard, r)
		return err
	})
}

// Restore verifies the named groups of a backup, and restores them in the order of their names. Restore groups that
// share transactions from the same backup. If a target fails, the earlier groups stay restored: call Restore for the rest.
//
// The gap is at least [DefaultGap], plus one for each microsecond since the backup. It covers a store that gives out a
// million numbers a second. Restore rejects a backup that is over a minute ahead of this machine's clock, because its
// age is then unknown.
//
// The gap also covers the stores of earlier restores from this set, whichever backups they took. For that the set keeps
// one empty file *.restored for each group. A read-only or full disk gets no such file, and a copy of the set lacks the
// later ones. After a restore from there, give [Set.RestoreWithGap] a gap that exceeds the lost store's numbers.
// Do the same if two stores of one group have worked side by side, and the previous one gave out over 500 million numbers.
func (s *Set) Restore(ctx context.Context, id ID, into Into) error {
	return s.RestoreWithGap(ctx, id, into, 0)
}

// RestoreWithGap is [Set.Restore] with a gap of your own. Choose more than the count of numbers that a store may have
// given out since the backup. A gap of 0 means the default.
func (s *Set) RestoreWithGap(ctx context.Context, id ID, into Into, gap uint64) error {
	if err := checkGroups(into); err != nil {
		return err
	}
	unlock, err := s.locks.take(ctx, reading)
	if err != nil {
		return err
	}
	defer unlock()
	m, err := s.readManifest(ctx, id)
	if err != nil {
		return err
	}
	if ahead := time.Until(m.taken); gap == 0 && ahead > time.Minute {
		return fmt.Errorf("backup: this clock is %v behind backup %d; set the clock, or give RestoreWithGap a gap", ahead, id)
	}
	for _, group := range sortedNames(into) {
		if _, ok := m.groups[group]; !ok {
			return &FileError{File: id.file(), Err: fmt.Errorf("%w: it has %q, but not %q", ErrForeign, sortedNames(m.groups), group)}
		}
		if err := s.check(ctx, group, m.groups[group], into[group]); err != nil {
			return err
		}
	}
	for _, group := range sortedNames(into) {
		if err := s.restore(ctx, m, group, into[group], gap); err != nil {
			return err
		}
	}
	return nil
}

// restore leaves its note first, because a target that fails or crashes may have taken the backup.
func (s *Set) restore(ctx context.Context, m manifest, group string, target Target, gap uint64) error {
	p, err := s.plan(ctx, m, group, target, gap)
	if err != nil {
		return err
	}
	noted := p.highest && s.leaveNote(p.note)
	c := m.groups[group]
	err = s.read(ctx, group, c, s.tally(group, Restoring, c.size()), func(r io.Reader) error { return target.Restore(ctx, r, p.gap) })
	if noted {
		if errors.Is(err, ErrNotEmpty) || errors.Is(err, coterie.ErrTooLarge) { // the target has rejected the backup
			p.replaces = []note{p.note}
		}
		for _, n := range p.replaces {
			_ = s.files.Remove(n.file()) // a note that stays only makes later gaps larger
		}
	}
	return err
}

func (s *Set) check(ctx context.Context, group string, c chain, target Target) error {
	checker, ok := target.(Checker)
	if err := s.verify(ctx, group, c); err != nil || !ok {
		return err
	}
	return s.read(ctx, group, c, nil, func(r io.Reader) error {
		err := checker.CheckRestore(ctx, r)
		if errors.Is(err, wire.ErrMalformed) {
			err = fmt.Errorf("%w: %w", ErrForeign, err)
		} else if _, newer := errors.AsType[*coterie.FormatError](err); !newer {
			return err
		}
		return &FileError{File: c.parts[0].file(), Err: err}
	})
}

// read passes the data of a group's chain to use. It fails after a failed read, also if use has taken that for the end.
func (s *Set) read(ctx context.Context, group string, c chain, t *tally, use func(io.Reader) error) error {
	var files []io.Reader
	var contents []*eof.Reader
	for _, p := range c.parts {
		file := &fileReader{ctx: ctx, files: s.files, name: p.file(), label: p.label(group), tally: t}
		defer file.close()
		content := eof.NewStrictReader(file)
		files, contents = append(files, content), append(contents, content)
	}
	err := use(dump.NewChain(files))
	for _, content := range contents {
		err = cmp.Or(err, content.Err())
	}
	return groupError(group, err)
}
