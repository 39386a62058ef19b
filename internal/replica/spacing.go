package replica

// Spacing says how much of the log lies between two snapshots.
type Spacing struct {
	// Bytes rises to the size of the last snapshot, so that snapshots cost no more writes than the log does. If it is
	// not positive, bytes do not count.
	Bytes   int64
	Most    int64 // the limit of that rise; 0 is none
	Entries int   // if positive, so many entries make a snapshot due too
}

// After returns the bytes of log that follow a snapshot of a size, until the next snapshot is due.
func (s Spacing) After(size int64) int64 {
	if s.Most > 0 {
		size = min(size, s.Most)
	}
	return max(s.Bytes, size)
}

// growth measures the log that was applied since the last snapshot.
type growth struct {
	bytes   int64
	entries int
}

func (g *growth) addEntry(size int) {
	g.entries++
	g.addBytes(size)
}

func (g *growth) addBytes(n int) { g.bytes += int64(n) }

// reaches reports whether the next snapshot is due, after a snapshot of a size.
func (g *growth) reaches(s *Spacing, size int64) bool {
	if s.Entries > 0 && g.entries >= s.Entries {
		return true
	}
	return s.Bytes > 0 && g.bytes >= s.After(size)
}

// limitSource says whether the application has decided its commands by limits from the log, or by this node's configuration.
type limitSource struct {
	logged     bool // the state has had the limits of this node from the log
	configUsed bool // commands came before that, and no snapshot has followed
}

// applied follows each command until the limits are logged.
// Without configUsed no snapshot would follow, and a replay could reject an acknowledged write; see needsSnapshot.
func (l *limitSource) applied(logged bool) {
	l.logged = logged
	if !logged {
		l.configUsed = true
	}
}

// needsSnapshot reports whether a snapshot should keep the commands before the limits from being replayed.
//
// Suppose that a write was accepted by the configured limit, and the node restarts with a lower limit.
// A replay would reject the acknowledged write.
func (l *limitSource) needsSnapshot() bool { return l.logged && l.configUsed }

func (l *limitSource) captured() {
	if l.logged {
		l.configUsed = false
	}
}
