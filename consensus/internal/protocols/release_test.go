package protocols

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// agedLink makes a node show the number 6 in its handshakes to one receiver.
// No response fits the checksum of the true handshake, so the node may repeat it without a pause. The links then need a delay.
type agedLink struct {
	coterie.Transport
	receiver id
}

func (l agedLink) Send(to id, payload []byte) error {
	if to == l.receiver && greeting.Is(payload) {
		announcing := func(release uint64) []byte {
			return wire.AppendUvarint(wire.AppendString([]byte(greeting.AsNode().Name), ""), release)
		}
		payload = bytes.Replace(payload, announcing(greeting.Version), announcing(6), 1)
	}
	return l.Transport.Send(to, payload)
}

// restartAged restarts nodes, which then seem too old to the receiver.
func (c *cluster) restartAged(receiver id, ids ...id) {
	c.stop(ids...)
	c.wrap = func(t coterie.Transport) coterie.Transport { return agedLink{t, receiver} }
	c.start(ids...)
	c.wrap = nil
}

func tooOld(peer id) string { return (&greeting.TooOldError{Peer: peer, Release: "6"}).Error() }

// failures makes each kind of call at a node, and returns the errors by the names of the calls.
func (c *cluster) failures(n id) map[string]error {
	replica := c.nodes[n]
	proposer := consensus.NewProposer(replica)
	errs := map[string]error{}
	for name, f := range map[string]func(context.Context, []byte) ([]byte, error){
		"Propose": replica.Propose, "Read": replica.Read, "Proposer.Propose": proposer.Propose, "Proposer.Read": proposer.Read,
		"NewSession": func(ctx context.Context, _ []byte) ([]byte, error) {
			_, err := consensus.NewSession(ctx, replica)
			return nil, err
		},
		"WaitLeader": func(ctx context.Context, _ []byte) ([]byte, error) {
			_, err := replica.WaitLeader(ctx)
			return nil, err
		},
		"VerifyLeader": func(ctx context.Context, _ []byte) ([]byte, error) { return nil, replica.VerifyLeader(ctx) },
	} {
		_, errs[name] = call(f, 1)
	}
	return errs
}

func (c *cluster) requireNamedAsTooOld(at, peer id) {
	c.Helper()
	for name, err := range c.failures(at) {
		require.ErrorContains(c, err, tooOld(peer), name)
		require.NotContains(c, err.Error(), "check that a majority", name)
	}
	_, err := call(c.nodes[at].Propose, 1)
	require.ErrorIs(c, err, coterie.ErrNotLeader)
	require.Equal(c, 1, strings.Count(c.report(at).problem, tooOld(peer)), c.report(at).problem)
	require.Contains(c, c.warnings.String(), tooOld(peer))
}

func TestMemberNamesThePeersThatAreTooOld(t *testing.T) {
	for _, empty := range []bool{false, true} {
		onEach(t, both, "abc", func(c *cluster) {
			c.begin()
			c.stop("a")
			if empty {
				delete(c.disks, "a")
			}
			c.restartAged("a", "b", "c")
			c.start("a")
			time.Sleep(10 * time.Second)
			c.requireNamedAsTooOld("a", "b")
			c.requireNamedAsTooOld("a", "c")

			c.stop("b", "c")
			c.start("b", "c")
			c.awaitRead("a")
			c.stop("b", "c")
			time.Sleep(10 * time.Second)
			for name, err := range c.failures("a") {
				require.NotContains(c, err.Error(), "too old", "%s after the upgrade", name)
			}
		})
	}
}

func TestJoiningNodeNamesTheLeaderThatIsTooOld(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		c.jitter = 50 * time.Millisecond // see agedLink
		c.beginGrowing()
		c.restartAged("d", "a")
		c.write()
		c.start("d")
		ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
		defer cancel()
		switch leader := c.nodes["a"].(type) {
		case *raft.Node:
			require.Error(c, leader.AddVoter(ctx, "d", ""))
		case *paxos.Node:
			require.Error(c, leader.AddVoter(ctx, "d", ""))
		}
		c.requireNamedAsTooOld("d", "a")
	})
}

func TestMajorityWorksBesideAMemberThatIsTooOld(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.jitter = 50 * time.Millisecond // see agedLink
		leader, followers := c.begin()
		c.restartAged(leader, followers[0])
		time.Sleep(time.Second)
		_, count := c.write()
		require.EqualValues(c, 2, count)
		require.Contains(c, c.warnings.String(), tooOld(followers[0]))
	})
}
