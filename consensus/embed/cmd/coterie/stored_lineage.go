package main

import (
	"fmt"
	"os"
	"path/filepath"
)

// A backup of release 3 gives its restored cluster no origin. So empty files in the directory keep these verdicts on an origin.
const (
	related   = "related"
	unrelated = "unrelated"
)

// admitByPosition judges a cluster if the newest backup names no origin, like each backup of release 3.
// Then only a log that has gone back reveals a new cluster.
func (l lineage) admitByPosition(s source) bool {
	if s.position < l.newest.position {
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
