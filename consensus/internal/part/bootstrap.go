package part

import (
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/replica"
)

// ClusterExists is the problem of a new node that waits for a voter whose cluster does not list it.
func ClusterExists(voter coterie.NodeID) string {
	return fmt.Sprintf("this node is new, and %s already has a cluster: "+
		"to join it, set Config.Join, empty this node's directory, and call AddVoter there", voter)
}

// AwaitsVoters is the problem of a new node with Config.WaitForAllVoters.
func AwaitsVoters(voters []coterie.NodeID) string {
	return fmt.Sprintf("this node is new, and Config.WaitForAllVoters waits for %v to confirm that they are new too: "+
		"start them, or check their addresses and logs; to join a running cluster, set Config.Join", voters)
}

// LogLost is the problem of a node that must not bootstrap; see [replica.Facts.BarsBootstrap].
func LogLost(files []string) string {
	return fmt.Sprintf("the log of this node is empty, but the files %q show earlier use, so it waits for a leader and does not bootstrap: "+
		"mount or put back the log; if too few voters have theirs, call UnsafeRecover on one of those; "+
		"if all logs are lost for good, empty the data directories to begin again", files)
}

// SecondCluster is the event of a node that bootstraps although a voter has reported another cluster.
func SecondCluster(voter coterie.NodeID) replica.Warning {
	return replica.Warning{
		Text: "bootstrapping a new cluster, although a peer had another cluster before it fell silent", Peer: voter,
		Err: errors.New("if that peer returns, two clusters accept writes; Config.WaitForAllVoters prevents this"),
	}
}
