package raft

// A log that release 1 began has no identity. Releases 2 to 7 appended one only after all members had been up together.
// The next leader now appends it at once. Until then a node with such a log uses the first format, and so do its peers of release 7.
//
// The first format is formatModern without some fields, so both share one encoder and one decoder. A record of kindState always has
// the first format.

// modern reports whether this node writes and sends formatModern: its cluster has an identity, or is about to begin.
// Only formatModern names the cluster and marks a lost disk. Without it two histories could mix, or a wiped disk could help a
// deposed leader to commit.
func (id *identity) modern() bool {
	return id.group() != 0 || id.state.conf.Identity != 0 || id.directory.lost != 0 || id.state.log.last() == 0
}

// firstIdentity returns the configuration that gives a cluster its missing identity, or nil.
func (a *admission) firstIdentity(mayChangeMembers bool) *Membership {
	if a.state.conf.Identity != 0 || !mayChangeMembers { // see leadership.mayChangeMembers
		return nil
	}
	return a.withNewIdentity()
}
