package consensus_test

import (
	"encoding/json"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit/replicatest"
	"github.com/coterie-go/coterie/transport/host"
)

// These tests follow "Deploy a new command" in the package comment. The new version is the counter of ExampleUpgrader.

// firstCounter is the version before counter. It is not an Upgrader, and has no guard against later versions.
type firstCounter struct{ Count int }

func (c *firstCounter) Apply(e coterie.Entry) []byte {
	if string(e.Command) != "add" {
		return []byte("unknown command")
	}
	c.Count++
	return fmt.Append(nil, c.Count)
}

func (c *firstCounter) Query([]byte) ([]byte, error) { return fmt.Append(nil, c.Count), nil }
func (c *firstCounter) Restore(r io.Reader) error    { return json.NewDecoder(r).Decode(c) }

func (c *firstCounter) Snapshot() (func(io.Writer) error, error) {
	frozen := *c
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(frozen) }, nil
}

// thirdCounter is the version after counter.
type thirdCounter struct{ counter }

const thirdRules = newestRules + 1

func (*thirdCounter) Rules() int                  { return thirdRules }
func (c *thirdCounter) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(c) }

func (c *thirdCounter) Upgrade() []byte {
	if c.RulesOn == thirdRules {
		return nil
	}
	return fmt.Appendf(nil, "rules %d", thirdRules)
}

func (c *thirdCounter) Apply(e coterie.Entry) []byte {
	if string(e.Command) == fmt.Sprint("rules ", thirdRules) {
		c.RulesOn = thirdRules
		return nil
	}
	return c.counter.Apply(e)
}

type deployment struct {
	replicatest.Group
	configs map[coterie.NodeID]raft.Config
	nodes   map[coterie.NodeID]*raft.Node
}

// onFirstVersion runs a test on three Raft nodes whose count is 1.
func onFirstVersion(t *testing.T, test func(d *deployment)) {
	replicatest.OnEach(t, "raft", "abc", func(g replicatest.Group) {
		d := &deployment{Group: g, configs: map[coterie.NodeID]raft.Config{}, nodes: map[coterie.NodeID]*raft.Node{}}
		for _, id := range g.InitialMembers {
			link := g.Network.Join(id)
			g.Cleanup(func() { _ = link.Close() })
			d.configs[id] = raft.Config{
				ID: id, Voters: g.Voters(), Transport: link, Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
			}
			d.deploy(id, new(firstCounter))
		}
		require.Equal(d, "1", d.propose("add"))
		test(d)
	})
}

// deploy restarts a node with a version, and leaves time for a switch.
func (d *deployment) deploy(id coterie.NodeID, version coterie.StateMachine) {
	d.Helper()
	require.NoError(d, d.tryDeploy(id, version))
}

func (d *deployment) tryDeploy(id coterie.NodeID, version coterie.StateMachine) error {
	if running := d.nodes[id]; running != nil {
		_ = running.Close() // it may have stopped with an error
	}
	cfg := d.configs[id]
	cfg.StateMachine = version
	node, err := raft.Start(cfg)
	if err != nil {
		return err
	}
	d.Cleanup(func() { _ = node.Close() })
	d.nodes[id] = node
	time.Sleep(10 * time.Second)
	return node.Err()
}

func (d *deployment) propose(command string) string {
	d.Helper()
	result, err := consensus.NewProposer(d.nodes["a"]).Propose(replicatest.Context(d.T), []byte(command))
	require.NoError(d, err)
	return string(result)
}

func (d *deployment) read(id coterie.NodeID, query string) string {
	d.Helper()
	result, err := consensus.NewProposer(d.nodes[id]).Read(replicatest.Context(d.T), []byte(query))
	require.NoError(d, err)
	return string(result)
}

func (d *deployment) requireCount(want string) {
	d.Helper()
	for _, id := range d.InitialMembers {
		require.Equal(d, want, d.read(id, "count"), "at %s", id)
	}
}

func TestDeploySwitchesTheCommandOnAfterTheLastNode(t *testing.T) {
	onFirstVersion(t, func(d *deployment) {
		for _, id := range []coterie.NodeID{"a", "b"} {
			d.deploy(id, new(counter))
			require.Equal(d, "false", d.read("a", "can reset"))
			require.Equal(d, "unknown command", d.propose("reset"))
			d.requireCount("1")
		}
		d.deploy("c", new(counter))
		require.Equal(d, "true", d.read("a", "can reset"))
		d.deploy("b", new(counter))
		d.requireCount("1") // the replay of the early resets has changed nothing

		require.NoError(d, d.nodes["c"].Snapshot(d.Context()))
		require.NoError(d, d.nodes["c"].Close())
		require.Equal(d, "0", d.propose("reset"))
		d.deploy("c", new(counter))
		d.requireCount("0") // c has the switch only from its snapshot
	})
}

func TestClientCannotSendTheSwitch(t *testing.T) {
	onFirstVersion(t, func(d *deployment) {
		for _, id := range d.InitialMembers {
			d.deploy(id, new(counter))
		}
		_, err := consensus.NewProposer(d.nodes["a"]).Propose(replicatest.Context(d.T), []byte("rules 9"))
		require.ErrorContains(d, err, "only the cluster switches rules on")
		require.Equal(d, "0", d.propose("reset"))
	})
}

func TestDeployCanGoBackBeforeTheLastNode(t *testing.T) {
	onFirstVersion(t, func(d *deployment) {
		d.deploy("a", new(counter))
		d.deploy("b", new(counter))
		require.Equal(d, "2", d.propose("add"))
		require.NoError(d, d.nodes["b"].Snapshot(d.Context()))
		d.deploy("b", new(firstCounter))
		d.deploy("c", new(counter))
		require.Equal(d, "unknown command", d.propose("reset"), "the earlier announcement of b is void")
		d.requireCount("2")
	})
}

func TestStoppedMemberDelaysTheSwitch(t *testing.T) {
	onFirstVersion(t, func(d *deployment) {
		d.deploy("c", new(counter))
		d.deploy("b", new(counter))
		require.NoError(d, d.nodes["c"].Close())
		d.deploy("a", new(counter))
		require.Equal(d, "false", d.read("a", "can reset"))
		d.deploy("c", new(counter))
		require.Equal(d, "true", d.read("a", "can reset"))
	})
}

func TestUnguardedVersionDivergesAfterTheSwitch(t *testing.T) {
	onFirstVersion(t, func(d *deployment) {
		for _, id := range d.InitialMembers {
			d.deploy(id, new(counter))
		}
		require.Equal(d, "0", d.propose("reset"))
		d.deploy("c", new(firstCounter))
		require.Equal(d, "0", d.read("a", "count"))
		require.Equal(d, "1", d.read("c", "count"))
	})
}

func TestGuardedVersionStopsAfterTheSwitch(t *testing.T) {
	for _, source := range []string{"command", "snapshot"} {
		t.Run(source, func(t *testing.T) {
			onFirstVersion(t, func(d *deployment) {
				for _, id := range d.InitialMembers {
					d.deploy(id, new(thirdCounter))
				}
				if source == "snapshot" {
					require.NoError(d, d.nodes["c"].Snapshot(d.Context()))
				}
				require.ErrorContains(d, d.tryDeploy("c", new(counter)), "counter "+source+" has format 3; this version reads up to 2")
				require.Equal(d, "2", d.propose("add"))
				d.deploy("c", new(thirdCounter))
				d.requireCount("2")
			})
		})
	}
}
