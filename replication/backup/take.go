package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/internal/catch"
	"github.com/coterie-go/coterie/replication/sealed"
)

// Take freezes all sources, writes a backup, and returns when it is durable. It works on all groups at the same time.
// For each group it writes the changes since the newest backup. It writes a group's whole state in these cases:
//   - The newest backup lacks the group, or is of another store.
//   - A file of the group's chain is missing, damaged or unreadable. Take reads the whole chain to find out.
//   - The store no longer knows its changes.
//   - The chain has 256 files, or its changes exceed its full backup by 1 MiB.
//
// Take waits for the decisions of prepared transactions, as long as ctx allows. Its error then names them.
func (s *Set) Take(ctx context.Context, sources map[string]Source) (ID, error) {
	return s.take(ctx, sources, incremental)
}

// TakeFull is like [Set.Take], but needs no earlier backup.
func (s *Set) TakeFull(ctx context.Context, sources map[string]Source) (ID, error) {
	return s.take(ctx, sources, full)
}

// TakeDifferential is like [Set.Take], but writes each group's changes since the group's last full backup.
// It writes the whole state if that backup's data is missing, damaged or of another store, or if the store
// cannot give the changes. The size of the changes does not matter: call [Set.TakeFull] to get a new parent.
// Do so when the changes grow large. A restore needs only two data files for each group.
func (s *Set) TakeDifferential(ctx context.Context, sources map[string]Source) (ID, error) {
	return s.take(ctx, sources, differential)
}

type kind int

const (
	full kind = iota
	incremental
	differential
)

func (s *Set) take(ctx context.Context, sources map[string]Source, k kind) (ID, error) {
	if err := checkGroups(sources); err != nil {
		return 0, err
	}
	unlock, err := s.locks.take(ctx, writing)
	if err != nil {
		return 0, err
	}
	defer unlock()
	id, parents, err := s.next(ctx, sources, k)
	if err != nil {
		return 0, err
	}
	m := manifest{taken: time.Now()}
	if m.groups, err = s.writeGroups(ctx, id, sources, parents); err == nil {
		err = s.publish(ctx, id, m)
	}
	if err == nil {
		return id, nil
	}
	for _, c := range m.groups {
		err = errors.Join(err, s.files.Remove(c.last().file()))
	}
	return 0, err
}

func checkGroups[Store comparable](groups map[string]Store) error {
	if len(groups) == 0 || len(groups) > maxGroups {
		return fmt.Errorf("backup: %d groups; give 1 to %d", len(groups), maxGroups)
	}
	var none Store
	for name, store := range groups {
		if name == "" || len(name) > maxNameBytes || store == none {
			return fmt.Errorf("backup: group %.40q needs a store, and a name of 1 to %d bytes", name, maxNameBytes)
		}
	}
	return nil
}

// next returns the next ID, and the chains that it may continue.
func (s *Set) next(ctx context.Context, sources map[string]Source, k kind) (ID, map[string]chain, error) {
	ids, _, err := s.scan()
	if err != nil || len(ids) == 0 {
		return 1, nil, err
	}
	newest := ids[len(ids)-1]
	m, err := s.readManifest(ctx, newest)
	switch wrong := s.checkSealing(ctx, ids[:len(ids)-1], err); {
	case wrong != nil: // no Prune could read a mixed set, and a plain backup would reveal the data
		return 0, nil, fmt.Errorf("%w; or begin a new set of backups", wrong)
	case k == full:
		return newest + 1, nil, nil
	case err != nil:
		return 0, nil, fmt.Errorf("%w; start a new chain by TakeFull", err)
	case k == differential:
		return newest + 1, s.lastFull(ctx, ids, sources), ctx.Err()
	}
	for group, c := range m.groups {
		long := len(c.parts) == maxChain || c.size() > 2*c.parts[0].size+1<<20
		if long || sources[group] == nil || c.through == 0 || s.verify(ctx, group, c) != nil {
			delete(m.groups, group)
		}
	}
	return newest + 1, m.groups, ctx.Err()
}

// lastFull returns each group's last full backup, as far as the readable manifests tell.
func (s *Set) lastFull(ctx context.Context, ids []ID, sources map[string]Source) map[string]chain {
	parents := map[string]chain{}
	for i := len(ids) - 1; i >= 0 && len(parents) < len(sources); i-- {
		m, _ := s.readManifest(ctx, ids[i])
		for group, c := range m.groups {
			if _, seen := parents[group]; !seen && sources[group] != nil {
				parents[group] = s.base(ctx, group, c)
			}
		}
	}
	return parents
}

// base cuts a chain back to its full backup. It returns the empty chain if changes cannot build on that backup.
func (s *Set) base(ctx context.Context, group string, c chain) chain {
	first := chain{origin: c.origin, parts: c.parts[:1]}
	if c.through == 0 || s.verify(ctx, group, first) != nil {
		return chain{}
	}
	if m, _ := s.readManifest(ctx, first.last().id); slices.Equal(m.groups[group].parts, first.parts) {
		return m.groups[group]
	}
	if first.through, _ = s.position(ctx, group, first); first.through == 0 { // Prune keeps the data without its manifest
		return chain{}
	}
	return first
}

// checkSealing returns an error if the backups are not sealed as the storage would seal the next one. It takes the result of
// reading the newest manifest. The older manifests decide if it is inconclusive.
func (s *Set) checkSealing(ctx context.Context, older []ID, err error) error {
	for i := len(older) - 1; i >= 0 && inconclusive(err); i-- {
		_, err = s.readManifest(ctx, older[i])
	}
	if sealed.Mismatch(err) {
		return err
	}
	return nil
}

// inconclusive reports whether the error of a manifest leaves open how the set is sealed. A damaged manifest can look plain.
func inconclusive(err error) bool {
	broken := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	return broken || errors.Is(err, ErrCorrupt) || errors.Is(err, sealed.ErrPlain)
}

// writeGroups writes one file for each group. No View waits for another group, because a store may drop an unused View.
// After an error writeGroups returns the chains that have got their file.
func (s *Set) writeGroups(ctx context.Context, id ID, sources map[string]Source, parents map[string]chain) (map[string]chain, error) {
	groups := sortedNames(sources)
	timed := slices.DeleteFunc(slices.Clone(groups), func(group string) bool {
		_, ok := sources[group].(TimedSource)
		return !ok
	})
	if len(timed) == 1 {
		timed = nil
	}
	at, err := commonTime(ctx, timed, sources)
	if err != nil {
		return nil, err
	}
	var mu sync.Mutex
	chains, common := map[string]chain{}, newMoment()
	return chains, eachGroup(ctx, groups, func(ctx context.Context, i int, group string) (err error) {
		var view View
		moment := common
		if slices.Contains(timed, group) {
			view, err = sources[group].(TimedSource).FreezeAt(ctx, at)
		} else {
			moment = newMoment()
			view, err = sources[group].Freeze(ctx)
		}
		if err != nil {
			return err
		}
		c, err := s.extend(ctx, parents[group], part{id: id, identity: moment | uint64(i)}, group, view)
		if err == nil {
			mu.Lock()
			chains[group] = c
			mu.Unlock()
		}
		return errors.Join(err, view.Close())
	})
}

// commonTime returns a time above all acknowledged commits of the groups. Now alone is not enough: a decision that is
// still on its way can bring a later time, from a store that is not in the backup. Freeze waits for such decisions.
func commonTime(ctx context.Context, groups []string, sources map[string]Source) (at clock.Timestamp, err error) {
	times := make([]clock.Timestamp, len(groups))
	err = eachGroup(ctx, groups, func(ctx context.Context, _ int, group string) error {
		view, err := sources[group].Freeze(ctx)
		if err != nil {
			return err
		}
		return view.Close()
	})
	if err != nil {
		return at, err
	}
	err = eachGroup(ctx, groups, func(ctx context.Context, i int, group string) (err error) {
		times[i], err = sources[group].(TimedSource).Now(ctx)
		return err
	})
	for _, t := range times {
		at.Time = max(at.Time, t.Time)
	}
	return at, err
}

// eachGroup runs f for all groups at once, and stops the others when one fails. It joins the errors, except those that
// the stop has caused.
func eachGroup(ctx context.Context, groups []string, f func(ctx context.Context, i int, group string) error) error {
	running, stop := context.WithCancel(ctx)
	defer stop()
	errs := make([]error, len(groups))
	var wg sync.WaitGroup
	for i, group := range groups {
		wg.Go(func() {
			err := catch.ErrGoexit // a group that never returns must not pass for a success
			defer func() {
				if stopped := running.Err() != nil && ctx.Err() == nil; err != nil && (!stopped || !errors.Is(err, context.Canceled)) {
					errs[i] = groupError(group, err)
					stop()
				}
			}()
			err = f(running, i, group)
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// extend writes p as the next file of a chain, or starts a new chain with it.
func (s *Set) extend(ctx context.Context, c chain, p part, group string, view View) (_ chain, err error) {
	var origin uint64
	if v, ok := view.(interface{ Origin() uint64 }); ok {
		origin = v.Origin()
	}
	if c.origin != origin {
		c = chain{origin: origin}
	}
	since := c.through
	p.size, err = s.writeFile(ctx, p.file(), p.label(group), s.tally(group, Writing, 0), func(w io.Writer) (err error) {
		if c.through, err = view.Write(ctx, since, w); err == nil && c.through < since {
			return ErrNeedFull
		}
		return err
	})
	if errors.Is(err, ErrNeedFull) && since > 0 {
		return s.extend(ctx, chain{}, p, group, view)
	}
	c.parts = append(c.parts, p)
	return c, err
}

// publish writes the manifest. It first looks for the traces of a writer that the lock does not hold back, such as
// a second Set on the storage of [New].
func (s *Set) publish(ctx context.Context, id ID, m manifest) error {
	ids, present, err := s.scan()
	if err != nil {
		return err
	}
	if slices.Contains(ids, id) {
		return &FileError{File: id.file(), Err: fmt.Errorf("%w: another writer has made it; take the backup again", fs.ErrExist)}
	}
	for _, c := range m.groups {
		for _, p := range c.parts {
			if !present[p.file()] {
				return &FileError{File: p.file(), Err: fmt.Errorf("%w: another writer has removed it; take the backup again", fs.ErrNotExist)}
			}
		}
	}
	_, err = s.writeFile(ctx, id.file(), id.file(), nil, m.write)
	return err
}

func groupError(group string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("backup: group %q: %w", group, err)
}
