package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/internal/snap"
)

// VerifyFiles reads the snapshots and the settings again, and returns the error that they would cause at the next start.
// Any goroutine but the applying one may call it.
func (a *Applier) VerifyFiles(ctx context.Context) error {
	if _, err := LoadSettings(a.cfg.Directory.Files); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: the file %q beside the snapshots: %w", a.cfg.Directory.Package, settingsFile, err)
	}
	files, err := a.keptSnapshots(ctx)
	if err != nil {
		return err
	}
	pace := disk.NewPace(ctx)
	for _, file := range files {
		damage := a.cfg.Directory.Verify(file, pace)
		if damage == nil {
			continue
		}
		kept, err := a.keptSnapshots(ctx)
		if err != nil {
			return err
		}
		if slices.Contains(kept, file) { // else a later snapshot has replaced the file meanwhile
			return damage
		}
	}
	return nil
}

// keptSnapshots asks the applying goroutine for the snapshots that the journal may name.
func (a *Applier) keptSnapshots(ctx context.Context) ([]snap.File, error) {
	answer := make(chan []snap.File, 1)
	a.Put(func() { answer <- a.keeper.catalog.described() })
	select {
	case files := <-answer:
		return files, ctx.Err()
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-a.Done():
		return nil, a.Cause()
	}
}
