package protocols

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/consensus/vsr"
	"github.com/coterie-go/coterie/consensus/zab"
	"github.com/coterie-go/coterie/transport"
)

// bareCores are the protocols that run under consensus.Start, with Config.Forward. The last two are users' types around a Core.
const bareCores = "raft-core paxos-core vsr zab embedded wrapped"

type bareNode struct {
	*consensus.Driver[consensus.Core]
	forward coterie.Transport
}

func (n bareNode) Close() error { return errors.Join(n.forward.Close(), n.Driver.Close()) }

func (bareNode) UnsafeRecover(context.Context, ...id) error { return errors.ErrUnsupported }
func (bareNode) AddVoter(context.Context, id, string) error { return errors.ErrUnsupported }

// startBare adds Forward to a Config.
func (c *cluster) startBare(n id, cfg consensus.Config) (node, error) {
	core, err := c.newCore(n)
	if err != nil {
		return nil, err
	}
	if c.hideCore {
		core = struct{ consensus.Core }{core}
	}
	cfg.Forward = c.forwardNetwork.Join(n)
	d, err := consensus.Start(core, cfg)
	return bareNode{d, cfg.Forward}, err
}

func (c *cluster) newCore(n id) (consensus.Core, error) {
	switch c.Protocol {
	case "embedded":
		core, err := raft.NewCore(raft.Config{ID: n, Voters: c.Voters(), Join: c.join, Seed: c.seed})
		return struct{ *raft.Core }{core}, err
	case "wrapped":
		core, err := raft.NewCore(raft.Config{ID: n, Voters: c.Voters(), Join: c.join, Seed: c.seed})
		return meteredCore{core}, err
	case "raft-core":
		return raft.NewCore(raft.Config{ID: n, Voters: c.Voters(), Join: c.join, Seed: c.seed})
	case "paxos-core":
		return paxos.NewCore(paxos.Config{ID: n, Voters: c.Voters(), Join: c.join, Seed: c.seed})
	case "replaced":
		inner, err := vsr.NewCore(vsr.Config{ID: n, Members: c.InitialMembers, Seed: c.seed})
		outer, outerErr := vsr.NewCore(vsr.Config{ID: n, Members: []id{n}, Seed: c.seed})
		if err := errors.Join(err, outerErr); err != nil || n != "a" { // a is the first primary
			return inner, err
		}
		outer.Core = inner
		return outer, nil
	case "vsr":
		return vsr.NewCore(vsr.Config{ID: n, Members: c.InitialMembers, Seed: c.seed})
	}
	return zab.NewCore(zab.Config{ID: n, Members: c.InitialMembers, Seed: c.seed})
}

// A struct without a name hides the names of a Core from its driver. The peers cannot tell, and still name their payloads.
func TestWrappedCoreForwardsBesideBareCores(t *testing.T) {
	for _, wrapped := range []id{"a", "b", "c"} {
		onEach(t, bareCores, "abc", func(c *cluster) {
			for _, n := range c.InitialMembers {
				c.hideCore = n == wrapped
				c.start(n)
			}
			c.write()
			time.Sleep(5 * time.Second)
			for _, n := range c.InitialMembers {
				assert.Zero(c, c.timed(c.proposer(n), 1), "at %s", n)
			}
			c.requireCount(wrapped, 4)
		})
	}
}

func TestReplacedCoreServesForwardedCalls(t *testing.T) {
	onEach(t, "replaced", "abc", func(c *cluster) {
		leader, followers := c.begin()
		require.EqualValues(c, "a", leader)
		assert.Zero(c, c.timed(c.proposer(followers[0]), 1))
	})
}

// A bare Core cannot tell whether its peers join fragments, so the limit of the transport bounds its forwarded results.
func TestNameTakesNoRoomFromAForwardedResult(t *testing.T) {
	onEach(t, bareCores, "abc", func(c *cluster) {
		const limit, rpcHeader = 64 << 10, 16
		c.forwardNetwork = transport.NewNetwork(transport.NetworkConfig{MaxPayload: limit})
		_, followers := c.begin()
		c.resultBytes.Store(limit - rpcHeader - 8)
		c.timed(c.proposer(followers[0]), 1)
	})
}

// callOtherCluster restarts a follower with a Forward that leads to another cluster. Its first write must get no response.
func (c *cluster) callOtherCluster(wiped bool) {
	theirs := newCluster(c.Group)
	defer theirs.end()
	theirs.Network = transport.NewNetwork(transport.NetworkConfig{})
	theirs.seed = 100
	theirs.begin()
	c.delay, c.jitter = 20*time.Millisecond, 1
	_, followers := c.begin()

	moved := followers[0]
	theirs.stop(moved)
	c.stop(moved)
	if wiped {
		delete(c.disks, moved)
		c.join = true
	}
	c.forwardNetwork = theirs.forwardNetwork
	c.start(moved)
	c.awaitFollower([]id{moved})
	_, err := call(c.proposer(moved).Propose, 1)
	require.ErrorContains(c, err, "the leader has not responded to any forwarded call")
	_, count := theirs.write()
	require.EqualValues(c, 2, count)
}

func TestWrongAddressOfForwardMixesNoWrites(t *testing.T) {
	onEach(t, bareCores, "abc", func(c *cluster) { c.callOtherCluster(false) })
}

func TestWrongAddressOfAJoinerMixesNoWrites(t *testing.T) {
	onEach(t, "raft-core paxos-core", "abc", func(c *cluster) { c.callOtherCluster(true) })
}
