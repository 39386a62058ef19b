package replica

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
