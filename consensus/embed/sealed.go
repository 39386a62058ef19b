package embed

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/disk"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/transport/metrics"
)

var errNoKeys = errors.New("embed: the node has no Config.Keys")

// seal wraps the journal and the snapshots of the Raft node. It opens them where raft.Start would.
func (n *Node) seal(rc *raft.Config) (err error) {
	if rc.Dir == "" && (rc.Journal == nil || rc.Snapshots == nil) {
		return errors.New("embed: Config.Keys needs Config.Dir")
	}
	if err := n.openJournal(rc); err != nil {
		return err
	}
	if rc.Snapshots == nil {
		if rc.Snapshots, err = wal.OpenSnapshots(filepath.Join(rc.Dir, "snapshots")); err != nil {
			return err
		}
	}
	cfg := sealed.Config{Keys: n.cfg.Keys, Owner: rc.ID}
	if n.journal, err = sealed.NewJournal(rc.Journal, cfg); err == nil {
		n.snapshots, err = sealed.NewSnapshots(disk.Beside(rc.Journal, rc.Snapshots), cfg) // Reseal bypasses the Raft node
	}
	rc.Journal, rc.Snapshots = n.journal, n.snapshots
	return errors.Join(err, metrics.Add(&n.metrics, "sealed", nil, cfg.Keys.Metrics))
}

// KeysInUse lists the numbers of the keys in Config.Keys that this node's directory needs, sorted.
func (n *Node) KeysInUse() ([]uint32, error) {
	if n.journal == nil {
		return nil, errNoKeys
	}
	keys, err := n.journal.KeysInUse()
	more, err2 := n.snapshots.KeysInUse()
	if err := errors.Join(err, err2); err != nil {
		return nil, err
	}
	return slices.Compact(slices.Sorted(slices.Values(append(keys, more...)))), nil
}

// Reseal takes a snapshot, writes all files beside the journal under the newest key, and logs [Node.KeysInUse].
//
// The journal keeps the last entries before a snapshot, 4,096 by default. If it has an old key, Reseal first writes so many empty
// transactions. The old key can still stay in use, with more raft.Config.TrailingEntries or while a follower lags. Call it again then.
func (n *Node) Reseal(ctx context.Context) error {
	if n.journal == nil {
		return errNoKeys
	}
	if err := n.displaceOldKeys(ctx); err != nil {
		return err
	}
	if err := n.shortenLog(ctx); err != nil {
		return err
	}
	if err := n.snapshots.Reseal(ctx); err != nil {
		return err
	}
	keys, err := n.KeysInUse()
	if err == nil {
		n.cfg.Log.Info("embed: resealed", "keys_in_use", keys)
	}
	return err
}

// displaceOldKeys fills the end of the journal with entries under the newest key. A quiet cluster would keep an old key forever.
func (n *Node) displaceOldKeys(ctx context.Context) error {
	keys, err := n.journal.KeysInUse()
	if err != nil || len(keys) == 1 {
		return err
	}
	const writers, writesEach = 256, 17 // together over 4,096; the writers share their syncs
	var all errgroup.Group
	for range writers {
		all.Go(func() error {
			for range writesEach {
				if _, err := n.keys.Txn(ctx, kv.Txn{}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	_, err = n.keys.Status(ctx) // a follower has applied the entries afterwards
	return err
}
