package part

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
)

// WaitsToJoin is the problem of a node with Config.Join that is not a member yet.
const WaitsToJoin = "no leader reaches this node, which waits to join; add it with AddVoter, or check the other voters if it is a member"

// ClusterExists is the problem of a new node that waits for a voter whose cluster does not list it.
func ClusterExists(voter coterie.NodeID) string {
	return fmt.Sprintf("this node is new, and %s already has a cluster: "+
		"to join it, set Config.Join, empty this node's directory, and call AddVoter there", voter)
}

// AwaitsVoters is the problem of a new node that lacks the response of a voter.
func AwaitsVoters(voters []coterie.NodeID) string {
	return fmt.Sprintf("this node is new, and waits for %v to confirm that they are new too: "+
		"start them, or check their addresses and logs; to join a running cluster, set Config.Join", voters)
}

// LogLost is the problem of a node that must not bootstrap; see [replica.Facts.BarsBootstrap].
func LogLost(files []string) string {
	return fmt.Sprintf("the log of this node is empty, but the files %q show earlier use, so it waits for a leader and does not bootstrap: "+
		"mount or put back the log; if too few voters have theirs, call UnsafeRecover on one of those; "+
		"if all logs are lost for good, empty the data directories to begin again", files)
}

// ErrAlone rejects a second member beside a node whose Config names only that node.
//
// Suppose that a cluster has grown from a, and a is wiped. With that Config it has no peer to ask, and would bootstrap a second cluster.
var ErrAlone = errors.New("Config.Voters names only this node, which would bootstrap a second cluster after the loss of its disk; " +
	"restart it on its directory with Config.Join, and keep that setting")
