package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/replication/backup"
)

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
	return withBank(filepath.Join(dir, "new"), func(b *bank) error { return restoreAndCheck(ctx, set, id, b, before) })
}

// withBank starts empty nodes and runs f. It then stops the nodes and deletes their disks.
func withBank(dir string, f func(*bank) error) error {
	b, err := openBank(dir)
	if err != nil {
		return err
	}
	return errors.Join(f(b), b.close(), os.RemoveAll(dir))
}

func backUpUnderLoad(ctx context.Context, set *backup.Set, b *bank) (id backup.ID, err error) {
	for round := 0; round < 4 && err == nil; round++ {
		var running errgroup.Group
		for i := 0; i < 40 && err == nil; i++ {
			if err = b.transfer(ctx); i == 20 {
				running.Go(func() (err error) { id, err = b.backUp(ctx, set); return err })
			}
		}
		err = errors.Join(err, running.Wait())
	}
	return id, err
}

func restoreAndCheck(ctx context.Context, set *backup.Set, id backup.ID, b *bank, before audit) error {
	if err := errors.Join(b.restore(ctx, set, id), b.transfer(ctx)); err != nil {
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
	rejection := fence.Check("report", before.token)
	if rejection == nil {
		return fmt.Errorf("token %d from before the loss still works", before.token)
	}
	fmt.Printf("restored backup %d\na token from before the loss is rejected: %v\n", id, rejection)
	fmt.Printf("sum before %d, sum after %d\n", before.sum, after.sum)
	if before.sum != after.sum {
		return errors.New("the sums differ")
	}
	return nil
}

// audit is the sum of all accounts, with the fencing token of its auditor.
type audit struct {
	sum   int64
	token uint64
}

func (b *bank) audit(ctx context.Context) (a audit, err error) {
	a.token, err = b.tokens.Put(ctx, "auditor", nil)
	var at clock.Timestamp
	for _, store := range b.stores {
		now, failure := store.Now(ctx)
		at.Time, err = max(at.Time, now.Time), errors.Join(err, failure)
	}
	for _, store := range b.stores {
		tx, failure := store.ReadAt(ctx, at)
		if failure != nil {
			return a, failure
		}
		for _, value := range tx.Scan("", "") {
			balance, _ := binary.Varint(value)
			a.sum += balance
		}
		err = errors.Join(err, tx.Abort(ctx, tx.ID()))
	}
	return a, err
}
