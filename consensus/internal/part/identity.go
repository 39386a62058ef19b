package part

import "github.com/coterie-go/coterie/internal/greeting"

// OfCluster reports whether a node of the cluster own takes a message that names a cluster, or 0 for none.
// The argument directs says that the receiver would follow the message: it would vote, promise or change its log.
//
// Suppose that two clusters each have a node b, and a wrong address leads a leader to the other b. If that b followed, its log
// would mix two histories. A sender without an identity may be such a leader too. It may also be a member that has yet to learn
// the identity, so its responses and questions pass.
//
// own must not be 0. Each protocol has its own rule for a node without an identity.
func OfCluster(own, named greeting.ID, directs bool) bool {
	if named == 0 {
		return !directs
	}
	return named == own
}

// Reportable reports whether a Core emits the report of a handshake. A response without news still proves that the peer is reachable.
func Reportable(r greeting.Report) bool { return r.News || r.Foreign || r.Answers }
