package released

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

// TestPaxosJoin adds a node of today to a Paxos cluster of the last release, and the reverse. It also wipes a member that has Config.Join.
func TestPaxosJoin(t *testing.T) {
	older, newer := buildBoth(t, lastRelease, "node/paxos")
	grown := &counterCluster{cluster: newCluster(t)}
	grown.growPaxos(older, newer) // release 7 grows without Join
	wipePaxosMember(grown, older, newer)
	grown.setJoin() // the changelog's step for the first node
	for _, binary := range []string{newer, older} {
		grown.start("a", binary)
		grown.stop("c")
		grown.write()
		grown.start("c", binary)
		grown.stop("a")
	}

	c := &counterCluster{cluster: newCluster(t)}
	c.start("a", newer)
	c.write()
	c.stop("a")
	c.setJoin()
	c.growPaxos(newer, older)
}

// counterCluster is a cluster of a program that counts its writes.
type counterCluster struct {
	*cluster
	count int // the result of the last acknowledged write
}

// growPaxos adds b to the cluster of a. The second write needs the vote of b.
func (c *counterCluster) growPaxos(first, added string) {
	c.start("a", first)
	c.start("b", added)
	c.write()
	c.atLeader("members a b")
	c.write()
}

// setJoin gives node a Config.Join from its next start.
func (c *counterCluster) setJoin() {
	require.NoError(c.t, os.WriteFile(filepath.Join(c.dir, "join"), nil, 0o600))
}

// wipePaxosMember wipes b, whose new disk is renewed by a leader of the release. Then b goes back to that release.
func wipePaxosMember(c *counterCluster, older, newer string) {
	c.start("c", older)
	c.atLeader("members a b c")
	c.write()
	for _, id := range three {
		c.stop(id)
	}
	require.NoError(c.t, os.RemoveAll(filepath.Join(c.dir, "b")))
	c.start("b", newer)
	c.awaitResponse("b", "metrics", "Unsure:true") // no peer has told it so

	c.start("a", older)
	c.start("c", older)
	c.awaitResponse("b", "metrics", "Unsure:false")
	c.write()
	c.stop("a")
	c.write()
	c.stop("b")
	c.start("b", older)
	c.write()
}

func (c *counterCluster) write() { c.acknowledge(c.atLeader("write")) }

// acknowledge takes the result of a write. It fails the test if an earlier write is missing.
func (c *counterCluster) acknowledge(result string) {
	count, err := strconv.Atoi(result)
	require.NoError(c.t, err)
	require.Greater(c.t, count, c.count)
	c.count = count
}

// atLeader repeats a command until a node performs it.
func (c *counterCluster) atLeader(command string) string {
	return c.atOneOf(command, slices.Collect(maps.Keys(c.running))...)
}

func (c *counterCluster) atOneOf(command string, ids ...coterie.NodeID) string {
	retry := time.Tick(10 * time.Millisecond)
	for begun := time.Now(); ; <-retry {
		for _, id := range ids {
			response := c.ask(id, command)
			if !strings.HasPrefix(response, "error") {
				return response
			}
			require.Less(c.t, time.Since(begun), time.Minute, "%q at node %s: %s", command, id, response)
		}
	}
}

// awaitResponse repeats a command until the response matches a pattern.
func (c *counterCluster) awaitResponse(id coterie.NodeID, command, pattern string) {
	retry := time.Tick(10 * time.Millisecond)
	for begun := time.Now(); ; <-retry {
		response := c.ask(id, command)
		if regexp.MustCompile(pattern).MatchString(response) {
			return
		}
		require.Less(c.t, time.Since(begun), time.Minute, "node %s does not report %s, but: %s", id, pattern, response)
	}
}
