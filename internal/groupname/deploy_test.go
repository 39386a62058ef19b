package groupname_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// naming is Config.Group and Config.UnsafeAcceptUnnamed.
type naming struct {
	group         string
	acceptUnnamed bool
}

var (
	firstDeploy = naming{"shop", true}
	named       = naming{"shop", false}
)

// spread is the virtual time in which a write reaches all nodes.
const spread = 15 * time.Second

// cluster runs the nodes of one protocol.
type cluster struct {
	protocol
	t        *testing.T
	unnamed  naming // has the opt-out only if the protocol needs it
	ids      []coterie.NodeID
	links    map[coterie.NodeID]coterie.Transport
	journals map[coterie.NodeID]coterie.Journal
	nodes    map[coterie.NodeID]node
	logged   testkit.Log
	writes   int
}

// inClusters runs a test on a cluster of each protocol. No node runs yet.
func inClusters(t *testing.T, ids []coterie.NodeID, test func(t *testing.T, c *cluster)) {
	for _, p := range protocols {
		t.Run(p.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &cluster{
					protocol: p, t: t, unnamed: naming{acceptUnnamed: p.needsName}, ids: ids, nodes: map[coterie.NodeID]node{},
					links: map[coterie.NodeID]coterie.Transport{}, journals: map[coterie.NodeID]coterie.Journal{},
				}
				network := transport.NewNetwork(transport.NetworkConfig{})
				for _, id := range ids {
					c.links[id] = network.Join(id)
					c.journals[id] = new(host.MemoryJournal)
					t.Cleanup(func() {
						c.stop(id)
						require.NoError(t, c.links[id].Close())
					})
				}
				test(t, c)
			})
		})
	}
}

func (c *cluster) stop(id coterie.NodeID) {
	if n, ok := c.nodes[id]; ok {
		require.NoError(c.t, n.close())
		delete(c.nodes, id)
	}
}

// restart starts a node, and first stops it if it runs.
func (c *cluster) restart(id coterie.NodeID, as naming) error {
	c.stop(id)
	peers := slices.DeleteFunc(slices.Clone(c.ids), func(peer coterie.NodeID) bool { return peer == id })
	n, err := c.start(settings{naming: as, id: id, peers: peers, link: c.links[id], journal: c.journals[id], log: c.logged.Logger()})
	if err == nil {
		c.nodes[id] = n
	}
	return err
}

// write makes each node write a new value, and gives the values time to spread.
func (c *cluster) write() map[coterie.NodeID]string {
	values := map[coterie.NodeID]string{}
	for _, id := range c.ids {
		c.writes++
		values[id] = fmt.Sprint("value ", c.writes)
		require.NoError(c.t, c.nodes[id].write(c.t.Context(), values[id]))
	}
	time.Sleep(spread)
	return values
}

func (c *cluster) has(reader, writer coterie.NodeID, values map[coterie.NodeID]string) bool {
	return c.nodes[reader].has(c.t.Context(), writer, values[writer])
}

func (c *cluster) requireEverywhere(values map[coterie.NodeID]string) {
	c.t.Helper()
	for _, reader := range c.ids {
		for _, writer := range c.ids {
			require.True(c.t, reader == writer || c.has(reader, writer, values), "%s lacks %q of %s", reader, values[writer], writer)
		}
	}
}

func TestOpenGroupsNeedAName(t *testing.T) {
	inClusters(t, []coterie.NodeID{"a", "b"}, func(t *testing.T, c *cluster) {
		err := c.restart("a", naming{})
		if !c.needsName {
			require.NoError(t, err)
			return
		}
		require.ErrorContains(t, err, "Config.Group is required")
		require.ErrorContains(t, err, "UnsafeAcceptUnnamed")
	})
}

// The first deploy is rolled back once.
func TestTwoRollingDeploysNameAGroup(t *testing.T) {
	inClusters(t, []coterie.NodeID{"a", "b", "c"}, func(t *testing.T, c *cluster) {
		for _, id := range c.ids {
			require.NoError(t, c.restart(id, c.unnamed))
		}
		var history []map[coterie.NodeID]string
		for _, deploy := range []naming{firstDeploy, c.unnamed, firstDeploy, named} {
			for _, id := range c.ids {
				require.NoError(t, c.restart(id, deploy))
				values := c.write()
				c.requireEverywhere(values)
				history = append(history, values)
			}
		}
		require.NotContains(t, c.logged.String(), "level=WARN")
		if !c.journaled {
			return
		}
		for _, id := range c.ids {
			c.stop(id)
		}
		for _, id := range c.ids { // alone, so that only the journal has the values
			require.NoError(t, c.restart(id, named))
			for _, values := range history {
				for writer := range values {
					require.True(t, c.has(id, writer, values), "the journal of %s lacks %q", id, values[writer])
				}
			}
			c.stop(id)
		}
	})
}

func TestNamedNodeRejectsAnUnnamedPeer(t *testing.T) {
	inClusters(t, []coterie.NodeID{"a", "b"}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.restart("a", named))
		require.NoError(t, c.restart("b", c.unnamed))
		for range 3 {
			values := c.write()
			require.False(t, c.has("a", "b", values), "the named node took foreign data")
			require.False(t, c.discreet && c.has("b", "a", values), "the named node gave its data away")
		}
		require.Equal(t, 1, strings.Count(c.logged.String(), "first deploy Group with UnsafeAcceptUnnamed"), c.logged.String())

		c.journals["b"] = new(host.MemoryJournal)
		require.NoError(t, c.restart("b", named)) // the corrected address leads to the true b
		time.Sleep(spread)
		c.requireEverywhere(c.write())
	})
}

func TestUnnamedNodeAtAPeersAddressGetsNoData(t *testing.T) {
	inClusters(t, []coterie.NodeID{"a", "b"}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.restart("a", named))
		require.NoError(t, c.restart("b", named))
		// Only a writes. Otherwise a fixed CRDT node with an empty journal would pass for a wiped b, and stop.
		require.NoError(t, c.nodes["a"].write(t.Context(), "first"))
		time.Sleep(spread)
		require.True(t, c.nodes["b"].has(t.Context(), "a", "first"))

		own := c.journals["b"]
		c.journals["b"] = new(host.MemoryJournal)
		require.NoError(t, c.restart("b", c.unnamed))
		c.write() // an Endpoint learns of the change from the response to this call
		values := c.write()
		require.False(t, c.has("a", "b", values), "the named node took foreign data")
		require.False(t, c.discreet && c.has("b", "a", values), "the named node gave its data away")

		c.journals["b"] = own
		require.NoError(t, c.restart("b", named))
		time.Sleep(spread)
		c.requireEverywhere(c.write())
	})
}

func TestUnnamedNodeBridgesNoGroups(t *testing.T) {
	inClusters(t, []coterie.NodeID{"a", "b", "c"}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.restart("a", named))
		require.NoError(t, c.restart("b", c.unnamed))
		require.NoError(t, c.restart("c", naming{group: "mail"}))
		values := c.write()
		require.False(t, c.has("a", "c", values))
		require.False(t, c.has("c", "a", values))
	})
}
