package released

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

const paxosProgram = nodeProgram + "/paxos"

// TestPaxosJoin adds a node of today to a Paxos cluster of each release, and the reverse.
// Beside release 4 and later, it also wipes a member that has Config.Join.
func TestPaxosJoin(t *testing.T) {
	sources := checkoutsSince(t, 1)
	t.Parallel()
	newer := build(t, today, paxosProgram)
	for _, source := range sources {
		t.Run(filepath.Base(source.dir), func(t *testing.T) {
			program := filepath.Join(source.dir, paxosProgram)
			require.NoError(t, os.MkdirAll(program, 0o755))
			writeFile(t, program, "main.go", readFile(t, filepath.Join(today, paxosProgram), "main.go"))
			older := build(t, source.dir, paxosProgram)

			c := growPaxos(t, older, newer)
			if source.release >= 4 {
				wipePaxosMember(c, older, newer)
			}
			if source.release >= 2 { // release 1 cannot read the identity of a newer cluster
				growPaxos(t, newer, older)
			}
		})
	}
}

// counterCluster is a cluster of a program that counts its writes.
type counterCluster struct {
	*cluster
	count int // the result of the last acknowledged write
}

// growPaxos adds b to the cluster of a. The second write needs the vote of b.
func growPaxos(t *testing.T, first, added string) *counterCluster {
	c := &counterCluster{cluster: newCluster(t)}
	c.start("a", first)
	c.start("b", added)
	c.write()
	c.atLeader("members a b")
	c.write()
	return c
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
	c.awaitMetric("b", "Unsure:true") // no peer has told it so

	c.start("a", older)
	c.start("c", older)
	c.awaitMetric("b", "Unsure:false")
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

func (c *counterCluster) awaitMetric(id coterie.NodeID, text string) {
	retry := time.Tick(10 * time.Millisecond)
	for begun := time.Now(); !strings.Contains(c.ask(id, "metrics"), text); <-retry {
		require.Less(c.t, time.Since(begun), time.Minute, "node %s does not report %s", id, text)
	}
}
