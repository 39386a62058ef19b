package embed

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/replication/wal"
)

const (
	verifyEvery = 24 * time.Hour
	// A snapshot replaces the damaged files in time, and a read can fail for a passing reason. The warning should then end soon.
	verifyAgain = 10 * time.Minute
)

const damagePrefix = "a file is damaged, missing or unreadable, so this node may not restart; make a backup now, and check the disk: "

// damageWarning returns "" if the files seem intact. A moved directory shows at once, because it can stop the node before the daily check.
func (n *Node) damageWarning() string {
	if err := n.raft.CheckPlace(); err != nil {
		return damagePrefix + err.Error()
	}
	if warning := n.damage.Load(); warning != nil {
		return *warning
	}
	return ""
}

// verifyDaily looks for damage to the directory while the state in memory can still be saved. Start has made the first check.
func (n *Node) verifyDaily() {
	for pause := verifyEvery; backoff.Sleep(n.running, pause) == nil; {
		err := n.raft.VerifyFiles(n.running)
		switch {
		case n.running.Err() != nil, errors.Is(err, coterie.ErrClosed):
			return
		case err == nil, errors.Is(err, errors.ErrUnsupported): // Config.Raft has set a journal that cannot be checked
			if n.damage.Swap(nil) != nil {
				n.cfg.Log.Info("embed: the files of this node are intact again", "node", n.cfg.ID)
			}
			pause = verifyEvery
		default:
			warning := damagePrefix + err.Error()
			if n.damage.Swap(&warning) == nil {
				n.cfg.Log.Error("embed: "+warning, "node", n.cfg.ID)
			}
			pause = verifyAgain
		}
	}
}

// checkLostLog returns an error if the log is empty, but the files beside the snapshots show that this node has applied entries.
// Such a node may get its state from a cluster, but must not bootstrap an empty one.
func (n *Node) checkLostLog(rc raft.Config) error {
	if n.raft.Metrics().LastIndex > 0 {
		return nil
	}
	files := rc.Snapshots
	if files == nil {
		files = wal.InspectSnapshots(filepath.Join(rc.Dir, "snapshots"))
	}
	names, _ := files.Names() // raft.Start has read them
	labels := slices.DeleteFunc(names, func(name string) bool { return !replica.IsLabel(name) })
	if len(labels) == 0 {
		return nil
	}
	return fmt.Errorf("embed: %s: %w", rc.Dir, replica.UsedBefore(consensus.ErrLogMissing, labels))
}
