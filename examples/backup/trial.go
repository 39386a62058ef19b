package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/clock"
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
