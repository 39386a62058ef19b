package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie/replication/sealed"
)

// Prune removes old backups, and the data files that no remaining backup needs. The newest keep backups remain, and
// the newest backup of each group. Prune removes nothing unless the newest files of each group pass [Set.Verify].
// If a read fails, Prune removes nothing and returns that error.
//
// If the error names a damaged file, take a new backup by [Set.TakeFull]. If that file is a *.manifest, replace it by a good
// copy, or delete it.
//
// To give up a group for good, delete the files *.manifest of the backups that have it. The next Prune removes its data.
func (s *Set) Prune(ctx context.Context, keep int) error {
	return s.prune(ctx, keep, func(time.Time) bool { return true })
}

// PruneOlder is [Set.Prune], but also keeps each backup that is at most age old by this machine's clock.
func (s *Set) PruneOlder(ctx context.Context, age time.Duration, keep int) error {
	if age < 0 {
		return fmt.Errorf("backup: the age %v for PruneOlder is negative", age)
	}
	return s.prune(ctx, keep, func(taken time.Time) bool { return time.Since(taken) > age })
}

func (s *Set) prune(ctx context.Context, keep int, old func(taken time.Time) bool) error {
	if keep < 1 {
		return fmt.Errorf("backup: Prune must keep at least 1 backup, not %d", keep)
	}
	unlock, err := s.locks.take(ctx, writing)
	if err != nil {
		return err
	}
	defer unlock()
	names, err := s.obsolete(ctx, keep, old)
	if err != nil || len(names) == 0 {
		return err
	}
	unlockReaders, err := s.locks.take(ctx, removing)
	if err != nil {
		return err
	}
	defer unlockReaders()
	for _, name := range names {
		if err := s.files.Remove(name); err != nil {
			return err
		}
	}
	return nil
}

// obsolete returns the files to remove. Manifests come first, so that a crash leaves no backup without its data.
func (s *Set) obsolete(ctx context.Context, keep int, old func(taken time.Time) bool) (names []string, err error) {
	ids, unused, err := s.scan()
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	seen := map[string]bool{}
	for i, id := range slices.Backward(ids) {
		needed := i >= len(ids)-keep
		m, err := s.readManifest(ctx, id)
		if !needed && (errors.Is(err, ErrCorrupt) || errors.Is(err, ErrForeign)) { // nothing can be restored from it
			names = append(names, id.file())
			continue
		}
		if !needed && sealed.Mismatch(err) {
			return nil, fmt.Errorf("%w; to give that backup up, delete this file", err)
		}
		for _, group := range sortedNames(m.groups) {
			if !seen[group] {
				seen[group], needed = true, true
				err = errors.Join(err, s.verify(ctx, group, m.groups[group]))
			}
		}
		if err != nil {
			return nil, err
		}
		if !needed && old(m.taken) {
			names = append(names, id.file())
			continue
		}
		for _, c := range m.groups {
			for _, p := range c.parts {
				delete(unused, p.file())
			}
		}
	}
	slices.Reverse(names)
	return append(names, sortedNames(unused)...), nil
}
