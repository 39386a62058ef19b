package part_test

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
)

// addressedLink is a transport.PeerBook. Like tcp, it hears any node, but needs an address to respond.
type addressedLink struct {
	coterie.Transport
	addresses sync.Map
}

func addressOf(n id) string { return string(n) + ":1" }

func (l *addressedLink) SetPeer(n id, address string) error {
	l.addresses.Store(n, address)
	return nil
}

func (l *addressedLink) Peer(n id) string {
	address, _ := l.addresses.LoadOrStore(n, "")
	return address.(string)
}

func (l *addressedLink) Send(to id, payload []byte) error {
	if l.Peer(to) != addressOf(to) {
		return transport.ErrUnknownPeer
	}
	if l.LocalID() == "a" { // the new nodes hear each other before they hear a
		time.AfterFunc(100*time.Millisecond, func() { _ = l.Transport.Send(to, payload) })
		return nil
	}
	return l.Transport.Send(to, payload)
}

// extendVoters starts a cluster, and then empty nodes that name its members and themselves as initial voters.
func (c *cluster) extendVoters(added []id) {
	c.addressed = true
	c.begin()
	old := c.InitialMembers
	c.InitialMembers = slices.Concat(old, added)
	c.start(added...)
	c.InitialMembers = old
}

func (c *cluster) requireNoBootstrap(ids []id) {
	c.Helper()
	time.Sleep(80 * time.Second) // Paxos gives up on an absent voter after 62 s
	for _, n := range ids {
		require.Empty(c, c.nodes[n].Status().Leader, "the leader of %s", n)
	}
}

func TestExtendedVotersCreateNoSecondCluster(t *testing.T) {
	for names, added := range map[string][]id{"a": {"b", "c"}, "abc": {"d", "e", "f", "g"}} {
		onEach(t, both, names, func(c *cluster) {
			c.extendVoters(added)
			c.requireNoBootstrap(added)
			require.Contains(c, c.warnings.String(), "already has a cluster")
			require.Contains(c, c.report(added[0]).problem, "already has a cluster")

			c.stop(c.InitialMembers...) // they forget the addresses of the new nodes
			c.start(c.InitialMembers...)
			c.requireNoBootstrap(added)

			c.join = true
			c.wipe(added[0]) // the others are added as they run
			for _, n := range added {
				leader, _ := c.write()
				require.NoError(c, c.nodes[leader].AddVoter(c.Context(), n, addressOf(n)))
			}
			_, want := c.write()
			for _, n := range added {
				c.awaitRead(n)
				count, _ := call(c.nodes[n].Read, 0)
				require.Equal(c, want, count)
			}
		})
	}
}

func TestNewVotersBootstrapOnceTheOtherClusterHasStopped(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		c.extendVoters([]id{"b", "c"})
		time.Sleep(10 * time.Second)
		c.stop("a")
		_, count := c.write()
		require.EqualValues(c, 1, count)
	})
}
