// Command backup takes one full and three incremental backups of three shards, while transfers run by two-phase commit.
// It then deletes all nodes with their disks, and restores the last backup. It exits with status 1 if the sum of the
// accounts has changed, or if a fencing token from before the loss still works.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/replication/backup"
)

const about = "Backs up three shards under transfers, loses all nodes and disks, and restores them. Exits 1 if the sums differ."

func main() {
	flag.Usage = func() { fmt.Fprintln(os.Stderr, about); flag.PrintDefaults() }
	flag.Parse()
	dir, err := os.MkdirTemp("", "coterie-backup")
	if err == nil {
		err = errors.Join(run(dir), os.RemoveAll(dir))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "backup:", err)
		os.Exit(1)
	}
}

func run(dir string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	set, err := backup.Open(filepath.Join(dir, "backups"))
	if err != nil {
		return err
	}
	var id backup.ID
	var before audit
	err = withBank(filepath.Join(dir, "old"), func(b *bank) (err error) {
		if err = b.openAccounts(ctx); err != nil {
			return err
		}
		if id, err = backUpUnderLoad(ctx, set, b); err != nil {
			return err
		}
		before, err = b.audit(ctx)
		return err
	})
	if err != nil {
		return err
	}
	fmt.Println("all nodes and disks are lost")
	return withBank(filepath.Join(dir, "new"), func(b *bank) error { return restore(ctx, set, id, b, before) })
}

func backUpUnderLoad(ctx context.Context, set *backup.Set, b *bank) (id backup.ID, err error) {
	sources := map[string]backup.Source{"tokens": b.tokens}
	for name, store := range b.stores {
		sources[string(name)] = store
	}
	for round := 0; round < 4 && err == nil; round++ {
		var running errgroup.Group
		for i := 0; i < 40 && err == nil; i++ {
			if err = b.transfer(ctx); i == 20 {
				running.Go(func() (err error) { id, err = backUp(ctx, set, sources); return err })
			}
		}
		err = errors.Join(err, running.Wait())
	}
	return id, err
}

func backUp(ctx context.Context, set *backup.Set, sources map[string]backup.Source) (backup.ID, error) {
	start := time.Now()
	id, err := set.Take(ctx, sources)
	if err != nil {
		return 0, err
	}
	info, err := set.Info(ctx, id)
	if err != nil {
		return 0, err
	}
	kind := "incremental"
	if info.Full {
		kind = "full"
	}
	fmt.Printf("backup %d: %-11s %7d bytes in %v\n", id, kind, info.Bytes, time.Since(start).Round(10*time.Microsecond))
	return id, set.Verify(ctx, id)
}

func restore(ctx context.Context, set *backup.Set, id backup.ID, b *bank, before audit) error {
	into := backup.Into{"tokens": b.tokens}
	for name, store := range b.stores {
		into[string(name)] = store
	}
	if err := errors.Join(set.Restore(ctx, id, into), b.transfer(ctx)); err != nil {
		return err
	}
	after, err := b.audit(ctx)
	if err != nil {
		return err
	}
	fence, err := lock.NewFence(lock.FenceConfig{})
	if err != nil {
		return err
	}
	if err := fence.Check("report", after.token); err != nil {
		return err
	}
	refusal := fence.Check("report", before.token)
	if refusal == nil {
		return fmt.Errorf("token %d from before the loss still works", before.token)
	}
	fmt.Printf("restored backup %d\na token from before the loss is refused: %v\n", id, refusal)
	fmt.Printf("sum before %d, sum after %d\n", before.sum, after.sum)
	if before.sum != after.sum {
		return errors.New("the sums differ")
	}
	return nil
}
