package main

import (
	"cmp"
	"context"

	"github.com/coterie-go/coterie/replication/backup"
)

// source tells from which cluster a backup comes.
type source struct {
	origin   uint64 // 0 if the backup names none
	position uint64 // the index of the log
}

// lineage decides whether a cluster has the data of the backups in a directory. The zero value admits every cluster.
type lineage struct {
	dir    string
	newest source
	origin uint64 // of the newest backup that has one
}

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
	}
	return l.admitByPosition(s)
}
