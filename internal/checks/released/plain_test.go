package released

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
)

// TestUpgradeUnderLoad upgrades a cluster node by node, and takes it back. The other nodes write during each restart.
func TestUpgradeUnderLoad(t *testing.T) {
	older, newer := buildBoth(t, lastRelease, "node/plain")
	for _, kind := range []string{
		"raft", "paxos", "raft-own", "paxos-own", "raft-mux", "paxos-mux", "raft-wrapped", "raftcore-own", "paxoscore-own", "vsr-own",
	} {
		t.Run(kind, func(t *testing.T) {
			c := &counterCluster{cluster: newCluster(t)}
			c.upgradeAndGoBack(linkAs(t, older, kind), linkAs(t, newer, kind))
		})
	}
}

// Release 7 gives such a cluster no identity, and its nodes send the first formats.
func TestUpgradeWhileAVoterHasNeverStarted(t *testing.T) {
	older, newer := buildBoth(t, lastRelease, "node/plain")
	for _, kind := range []string{"raft", "paxos"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel() // the new cluster waits for the absent voter
			c := &counterCluster{cluster: newCluster(t)}
			c.peers += ",d=" + testkit.Address(t)
			c.upgradeAndGoBack(linkAs(t, older, kind), linkAs(t, newer, kind))
		})
	}
}

func (c *counterCluster) upgradeAndGoBack(older, newer string) {
	c.startAll(older)
	for _, binary := range []string{newer, older} {
		for _, replaced := range three {
			c.restartUnderLoad(replaced, binary)
			for _, id := range three {
				c.acknowledge(c.ask(id, "propose"))
			}
		}
	}
}

// rejection matches the reason for which a node rejects a peer of rejectedRelease.
const rejection = "[bc] runs release 6.*upgrade all nodes to release 7 first, or stop all nodes and upgrade them together"

// The node is rejected until all nodes are upgraded together. The cluster then has all its writes.
func TestTooOldNodeIsRejected(t *testing.T) {
	tooOld, current := buildBoth(t, rejectedRelease, "node/plain")
	for _, kind := range []string{"raft", "paxos"} {
		t.Run(kind, func(t *testing.T) {
			c := &counterCluster{cluster: newCluster(t)}
			newer := linkAs(t, current, kind)
			c.startAll(linkAs(t, tooOld, kind))
			c.stop("a")
			c.start("a", newer)
			c.awaitResponse("a", "write", rejection)
			require.Regexp(t, rejection, string(readFile(t, c.dir, "a.log")))

			for _, id := range three {
				c.stop(id)
			}
			c.startAll(newer)
		})
	}
}

func linkAs(t *testing.T, binary, name string) string {
	link := filepath.Join(filepath.Dir(binary), name)
	require.NoError(t, os.Link(binary, link))
	return link
}

// startAll returns when all nodes vote, and have a new write.
func (c *counterCluster) startAll(binary string) {
	for _, id := range three {
		c.start(id, binary)
	}
	c.writeAndRead()
	for _, id := range three {
		c.awaitResponse(id, "metrics", "votes:true")
	}
}

// restartUnderLoad demands that each write of the other nodes is applied exactly once.
func (c *counterCluster) restartUnderLoad(replaced coterie.NodeID, binary string) {
	others := slices.DeleteFunc(slices.Clone(three), func(id coterie.NodeID) bool { return id == replaced })
	before := c.read(replaced)
	for _, id := range others {
		require.Equal(c.t, "writing", c.ask(id, "load"))
	}
	c.stop(replaced)
	c.start(replaced, binary)
	c.read(replaced)
	written := 0
	for _, id := range others {
		n, err := strconv.Atoi(c.ask(id, "unload"))
		require.NoError(c.t, err)
		written += n
	}
	for _, id := range three {
		require.Equal(c.t, before+written, c.read(id))
	}
}

func (c *counterCluster) read(id coterie.NodeID) int {
	count, err := strconv.Atoi(c.atOneOf("read", id))
	require.NoError(c.t, err)
	return count
}

// writeAndRead returns when all nodes have a new write.
func (c *counterCluster) writeAndRead() {
	c.write()
	for _, id := range three {
		require.GreaterOrEqual(c.t, c.read(id), c.count)
	}
}
