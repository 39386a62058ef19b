package hashicorp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

// Source names the files of a stopped node of hashicorp/raft.
type Source struct {
	Dir     string // required: the directory that NewFileSnapshotStore got; it has the directory "snapshots"
	LogFile string // the path of the log in raft-boltdb; default "raft.db" in Dir
	Index   uint64 // required: the index of the Barrier that followed the last write
}

const (
	defaultLogFile = "raft.db"

	remedy = "start the old cluster, end all writes, call Barrier and then Snapshot on its leader, " +
		"stop it, and import the directory of that leader with the index of that Barrier"
)

// Import gives a new cluster the state of a stopped node of hashicorp/raft. Call it on the leader, before the first command.
// Each later Log.Index is above the last index of that node. Members and the keys of the StableStore are not imported.
//
// The log of hashicorp/raft does not say which entries are committed, so the snapshot must have all writes. On the old leader:
//  1. End all writes.
//  2. Call Barrier. Its future is an IndexFuture, which gives [Source].Index.
//  3. Call Snapshot, and stop all old nodes for good. Import cannot see a write that the other nodes accept later.
//
// Import only reads the source. It rejects a directory in use, a snapshot that is damaged, unfinished or older than the index, and a
// command after the index. Such an error names the remedy, and leaves the new cluster unchanged.
//
// The other errors and the limits are the same as for ImportState. Each node holds the snapshot in memory. After a change of leader, call
// Import on the new leader. It returns consensus.ErrImported if the first call has succeeded.
func (n *Node) Import(ctx context.Context, from Source) error {
	if from.Dir == "" || from.Index == 0 {
		return errors.New("hashicorp: Source.Dir and Source.Index are required")
	}
	if err := n.importFrom(ctx, from); err != nil {
		return fmt.Errorf("hashicorp: import of %s: %w", from.Dir, err)
	}
	return nil
}

func (n *Node) importFrom(ctx context.Context, from Source) error {
	log, err := openLog(cmp.Or(from.LogFile, filepath.Join(from.Dir, defaultLogFile)))
	if err != nil {
		return err
	}
	defer log.close() // until then its lock keeps the old node from starting
	snapshot, err := findSnapshot(from.Dir, from.Index)
	if err != nil {
		return fmt.Errorf("%w; %s", err, remedy)
	}
	last, err := log.check(&snapshot.SnapshotMeta, from.Index)
	if err != nil {
		return fmt.Errorf("%w; %s", err, remedy)
	}
	state, err := snapshot.open(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // read only: nothing is lost
	return n.ImportState(ctx, state, last)
}
