package released

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// TestPlainTransportBesideRelease5 upgrades a cluster node by node, and takes it back. Followers forward only while all nodes are new.
func TestPlainTransportBesideRelease5(t *testing.T) {
	program, err := filepath.Abs("testdata/node/plain/main.go")
	require.NoError(t, err)
	previous, current := build(t, sourceOf(t, 5), program), build(t, today, program)
	for _, protocol := range []string{"raft", "paxos"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			older, newer := linkAs(t, previous, protocol), linkAs(t, current, protocol)
			c := &counterCluster{cluster: newCluster(t)}
			for _, id := range three {
				c.start(id, older)
			}
			c.writeAndRead()
			for _, id := range three {
				c.awaitMetric(id, "votes:true")
			}
			for _, id := range three {
				c.awaitNoForwarding()
				c.restart(id, newer)
			}
			for _, id := range three {
				c.acknowledge(c.ask(id, "propose"))
			}

			leader := coterie.NodeID(strings.TrimPrefix(c.atLeader("session"), "leader "))
			for _, id := range three {
				if id != leader {
					c.restart(id, older)
					c.awaitNoForwarding()
				}
			}
			for _, id := range three { // the older nodes get the new leader's step-down notice
				c.restart(id, older)
			}
			for _, id := range three {
				require.NotRegexp(t, "malformed|newer|ERROR", string(readFile(t, c.dir, string(id)+".log")))
			}
		})
	}
}

// TestForwardingDuringAnUpgrade writes at each node, after each step of an upgrade and of the way back.
// Releases 2 to 5 forward only on their own transport.
func TestForwardingDuringAnUpgrade(t *testing.T) {
	program, err := filepath.Abs("testdata/node/plain/main.go")
	require.NoError(t, err)
	sources := checkoutsSince(t, 2)
	t.Parallel()
	for _, source := range sources {
		previous, current := build(t, source.dir, program), build(t, today, program)
		kinds := []string{"raft-own", "paxos-own", "raftcore-own", "paxoscore-own", "vsr-own"}
		if source.release >= 6 {
			kinds = append(kinds, "raft", "paxos")
		}
		upgraded := three
		if source.release == 2 { // after the last upgrade, no node can go back to it
			upgraded = three[:2]
		}
		for _, kind := range kinds {
			t.Run(filepath.Base(source.dir)+"/"+kind, func(t *testing.T) {
				forwardDuringUpgrade(t, linkAs(t, previous, kind), linkAs(t, current, kind), upgraded)
			})
		}
	}
}

func forwardDuringUpgrade(t *testing.T, older, newer string, upgraded []coterie.NodeID) {
	c := &counterCluster{cluster: newCluster(t)}
	for _, id := range three {
		c.start(id, older)
	}
	c.writeAndRead()
	for _, id := range three {
		c.awaitMetric(id, "votes:true")
	}
	for _, binary := range []string{newer, older} {
		for _, replaced := range upgraded {
			c.restart(replaced, binary)
			for _, id := range three {
				c.acknowledge(c.ask(id, "propose"))
			}
		}
	}
}

func linkAs(t *testing.T, binary, name string) string {
	link := filepath.Join(filepath.Dir(binary), name)
	require.NoError(t, os.Link(binary, link))
	return link
}

func (c *counterCluster) restart(id coterie.NodeID, binary string) {
	c.stop(id)
	c.start(id, binary)
	c.writeAndRead()
}

// writeAndRead returns when all nodes have a new write.
func (c *counterCluster) writeAndRead() {
	c.write()
	for _, id := range three {
		count, err := strconv.Atoi(c.atOneOf("read", id))
		require.NoError(c.t, err)
		require.GreaterOrEqual(c.t, count, c.count)
	}
}

// awaitNoForwarding waits until both followers reject a session at once, as all followers of release 5 do.
func (c *counterCluster) awaitNoForwarding() {
	retry := time.Tick(10 * time.Millisecond)
	for begun := time.Now(); ; <-retry {
		var responses string
		for _, id := range three {
			responses += c.ask(id, "session")
		}
		if strings.Count(responses, "cannot forward") == 2 {
			return
		}
		require.Less(c.t, time.Since(begun), time.Minute, responses)
	}
}
