package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coterie-go/coterie/replication/backup"
)

// source tells from which cluster a backup comes.
type source struct {
	origin   uint64 // 0 if a node or the command of release 3 has made the backup
	position uint64 // the index of the log
}

// lineage decides whether a cluster has the data of the backups in a directory. The zero value admits every cluster.
type lineage struct {
	dir    string
	newest source
	origin uint64 // of the newest backup that has one
}

// A backup of release 3 gives its restored cluster no origin. So empty files in the directory keep these verdicts on an origin.
const (
	related   = "related"
	unrelated = "unrelated"
)

// readLineage skips a backup that names no source, because its damage must not prevent the next backup.
func readLineage(ctx context.Context, set *backup.Set, dir string) (lineage, error) {
	l := lineage{dir: dir}
	ids, err := set.List()
	for _, id := range ids {
		if origin, position, damage := set.Origin(ctx, id, group); damage == nil || origin != 0 {
			l.newest = source{origin, position}
			l.origin = cmp.Or(origin, l.origin)
		}
	}
	return l, cmp.Or(err, ctx.Err())
}

func (l lineage) admit(s source) bool {
	switch {
	case l.newest == source{}, l.noted(s.origin, related):
		return true
	case l.newest.origin != 0, l.origin != 0 && s.origin != 0:
		return s.origin == l.origin
	case s.position < l.newest.position: // without origins, only a log that has gone back reveals a new cluster
		l.note(s.origin, unrelated) // its log will grow
		return false
	}
	return !l.noted(s.origin, unrelated)
}

func (l lineage) file(origin uint64, verdict string) string {
	return filepath.Join(l.dir, fmt.Sprintf("%016x.%s", origin, verdict))
}

func (l lineage) noted(origin uint64, verdict string) bool {
	_, err := os.Stat(l.file(origin, verdict))
	return err == nil
}

// note reports no error, because a directory on a read-only disk must stay restorable.
func (l lineage) note(origin uint64, verdict string) {
	if origin != 0 {
		_ = os.WriteFile(l.file(origin, verdict), nil, 0o600)
	}
}
