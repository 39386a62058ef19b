package raft_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

const lostDiskWarning = `level=WARN msg="raft: member has an empty or outdated disk`

// loggedCluster runs Nodes that share one log, in virtual time.
type loggedCluster struct {
	t       *testing.T
	voters  map[coterie.NodeID]string
	network *transport.Network
	log     testkit.Log
}

func newLoggedCluster(t *testing.T, voters map[coterie.NodeID]string) *loggedCluster {
	return &loggedCluster{t: t, voters: voters, network: transport.NewNetwork(transport.NetworkConfig{})}
}

// start starts a node, and lets the cluster settle. A node outside the initial voters gets Config.Join.
// So does a single voter, which calls Found.
func (c *loggedCluster) start(id coterie.NodeID, dir string) (node *raft.Node, stop func()) {
	_, initial := c.voters[id]
	single := len(c.voters) == 1
	link := c.network.Join(id)
	node, err := raft.Start(raft.Config{
		ID: id, Voters: c.voters, Join: !initial || single, Dir: dir, Transport: link, StateMachine: new(register), Log: c.log.Logger(),
		Seed: uint64(id[0]),
	})
	require.NoError(c.t, err)
	stop = func() { require.NoError(c.t, errors.Join(node.Close(), link.Close())) }
	c.t.Cleanup(stop)
	if single {
		require.NoError(c.t, node.Found(c.t.Context()))
	}
	time.Sleep(15 * time.Second)
	return node, stop
}

func TestJoinLogsNoWarningButALostDiskDoes(t *testing.T) {
	for _, fault := range []string{"wiped", "older copy", "wiped under a new leader", "wiped after a second join"} {
		t.Run(fault, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLoggedCluster(t, map[coterie.NodeID]string{"a": ""})
				dirA, dirB, replacement := t.TempDir(), t.TempDir(), t.TempDir()
				a, stopA := c.start("a", dirA)
				_, stopB := c.start("b", dirB)
				require.NoError(t, a.AddVoter(t.Context(), "b", ""))
				synctest.Wait()
				require.NotContains(t, c.log.String(), "level=WARN")

				switch fault {
				case "older copy":
					require.NoError(t, os.CopyFS(replacement, os.DirFS(dirB)))
				case "wiped after a second join":
					require.NoError(t, a.Remove(t.Context(), "b"))
					require.NoError(t, a.AddVoter(t.Context(), "b", ""))
				}
				_, err := a.Propose(t.Context(), []byte("x"))
				require.NoError(t, err)
				stopB()
				if fault == "wiped under a new leader" {
					stopA()
					c.start("a", dirA)
				}
				c.start("b", replacement)
				require.Contains(t, c.log.String(), lostDiskWarning)
			})
		})
	}
}

func TestLateInitialMemberIsNotReportedAsALostDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLoggedCluster(t, map[coterie.NodeID]string{"a": "", "b": "", "c": ""})
		for _, id := range []coterie.NodeID{"a", "b", "c"} {
			c.start(id, t.TempDir())
		}
		require.Contains(t, c.log.String(), "leader=")
		require.NotContains(t, c.log.String(), lostDiskWarning)
	})
}

func TestProblemOfANodeThatWasNeverAddedNamesAddVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLoggedCluster(t, map[coterie.NodeID]string{"a": ""})
		c.start("a", t.TempDir())
		b, _ := c.start("b", t.TempDir())
		require.Contains(t, b.Metrics().Problem, "AddVoter")
	})
}
