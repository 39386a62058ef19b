package hashicorp

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	hraft "github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"
)

// boltLog is the log of a stopped node, opened for reading.
type boltLog struct {
	path  string
	store *raftboltdb.BoltStore
}

func openLog(path string) (*boltLog, error) {
	if info, err := os.Stat(path); err == nil && info.Size() == 0 { // bbolt would try to write a new database
		return nil, fmt.Errorf("%s is empty; check Source.LogFile, or copy the file again", path)
	}
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, BoltOptions: &bbolt.Options{ReadOnly: true, Timeout: 100 * time.Millisecond}})
	switch {
	case errors.Is(err, bolterrors.ErrTimeout):
		return nil, fmt.Errorf("%s is in use; stop its node, and close its BoltStore", path)
	case err != nil:
		return nil, fmt.Errorf("cannot read %s as a log of raft-boltdb; check Source.LogFile: %w", path, err)
	}
	return &boltLog{path: path, store: store}, nil
}

func (l *boltLog) close() { _ = l.store.Close() } // read only: nothing is lost

// check returns an error unless the log belongs to the snapshot, and has no command after the barrier. It returns the last index.
func (l *boltLog) check(snapshot *hraft.SnapshotMeta, barrier uint64) (last uint64, err error) {
	// bbolt maps the file and trusts it. A damaged page makes it panic, and a truncated file makes it fault.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%s is damaged, or is not a log of raft-boltdb (%v)", l.path, r)
		}
	}()
	first, firstErr := l.store.FirstIndex()
	last, err = l.store.LastIndex()
	switch err = cmp.Or(firstErr, err); {
	case err != nil:
		return 0, fmt.Errorf("%s: %w", l.path, err)
	// The file may be the StableStore, or an older copy. The true log could have acknowledged commands after the snapshot.
	case last < snapshot.Index:
		return 0, fmt.Errorf("%s ends at entry %d, before the snapshot at %d; check Source.LogFile, and keep TrailingLogs above 0",
			l.path, last, snapshot.Index)
	// The compacted entries may have been commands. If their snapshot is gone, the import would lose them.
	case first > barrier+1:
		return 0, fmt.Errorf("%s begins at entry %d, so the log has gone on after the index %d", l.path, first, barrier)
	}
	for index := max(first, barrier); index <= last; index++ {
		var entry hraft.Log
		switch err := l.store.GetLog(index, &entry); {
		case err != nil:
			return 0, fmt.Errorf("%s: entry %d: %w", l.path, index, err)
		// The writes had not ended. A later command may be acknowledged, and missing from the snapshot.
		case entry.Type == hraft.LogCommand && index > barrier:
			return 0, fmt.Errorf("entry %d is a command after the index %d", index, barrier)
		// The log of another cluster says nothing about the commands after this snapshot.
		case index == snapshot.Index && entry.Term != snapshot.Term:
			return 0, fmt.Errorf("entry %d has the term %d in %s, and %d in the snapshot", index, entry.Term, l.path, snapshot.Term)
		}
	}
	return last, nil
}
