package embed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/replication/wal"
)

// The default and the least Config.LogBytes.
const (
	defaultLogBytes = 64 << 20
	leastLogBytes   = 1 << 20
)

// openJournal opens the journal where raft.Start would, unless Config.Raft has set one.
func (n *Node) openJournal(rc *raft.Config) error {
	if rc.Journal != nil || rc.Dir == "" {
		return nil
	}
	log, err := wal.Open(wal.Config{
		Dir: filepath.Join(rc.Dir, "log"), Owner: rc.ID, Log: rc.Log, SegmentSize: min(n.cfg.LogBytes, defaultLogBytes),
	})
	if err != nil {
		return err
	}
	rc.Journal = log
	n.own = append(n.own, log)
	return nil
}

// compact makes each member take a snapshot. One member follows the other, so that a majority keeps its speed.
func (n *Node) compact(ctx context.Context, keepHistory bool) error {
	store, err := n.keys.Status(ctx)
	if err == nil && !keepHistory {
		err = n.keys.Compact(ctx, store.Revision)
	}
	if err != nil {
		return err
	}
	own, err := n.report(ctx)
	reports := n.survey(ctx, own.Members)
	for _, id := range own.Members {
		failure := errors.New("no answer")
		if id == n.cfg.ID {
			failure = n.compactOwn(ctx)
		} else if _, answered := reports[id]; answered {
			_, failure = ask[string](ctx, n, id, methodCompact, change{})
		}
		if failure != nil { // it is not wrapped, because its status would say that nothing has changed
			err = errors.Join(err, fmt.Errorf("embed: node %s was not compacted: %s; start, upgrade or repair it, and repeat the call", id, failure.Error()))
		}
	}
	return err
}

func (n *Node) compactOwn(ctx context.Context) error {
	if n.cfg.Keys != nil {
		return n.Reseal(ctx)
	}
	return n.shortenLog(ctx)
}

// shortenLog takes a snapshot of all acknowledged writes.
func (n *Node) shortenLog(ctx context.Context) error {
	if _, err := n.keys.Status(ctx); err != nil {
		return err
	}
	err := n.raft.Snapshot(ctx)
	for try := 0; errors.Is(err, coterie.ErrOverloaded) && pauses.Wait(ctx, try) == nil; try++ { // another snapshot is being written
		err = n.raft.Snapshot(ctx)
	}
	if err == nil {
		_, err = n.keys.Txn(ctx, kv.Txn{}) // the next record of the journal confirms the release of the old records
	}
	if err == nil {
		_, err = n.keys.Status(ctx) // a follower has that record afterwards
	}
	return withContextError(ctx, err)
}

// directoryBytes adds up the files of the log and of the snapshots. It skips a file that goes away meanwhile.
func directoryBytes(dir string) (bytes int64) {
	for _, part := range []string{"log", "snapshots"} {
		files, _ := os.ReadDir(filepath.Join(dir, part)) // Config.Raft may keep them elsewhere
		for _, file := range files {
			if info, err := file.Info(); err == nil {
				bytes += info.Size()
			}
		}
	}
	return bytes
}
