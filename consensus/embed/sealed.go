package embed

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/coterie-go/coterie/consensus/raft"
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
		n.snapshots, err = sealed.NewSnapshots(rc.Snapshots, cfg)
	}
	rc.Journal, rc.Snapshots = n.journal, n.snapshots
	return errors.Join(err, metrics.Add(&n.metrics, "sealed", nil, cfg.Keys.Metrics))
}

// KeysInUse lists the numbers of the keys in Config.Keys that this node's folder needs, sorted.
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

// Reseal takes a snapshot, and writes all files beside the journal under the newest key. The journal keeps the last entries
// before a snapshot, 4,096 by default. So an old key leaves [Node.KeysInUse] only if more writes have followed the new key.
func (n *Node) Reseal(ctx context.Context) error {
	if n.journal == nil {
		return errNoKeys
	}
	return n.shortenLog(ctx)
}
