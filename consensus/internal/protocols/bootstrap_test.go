package protocols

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
	time.Sleep(80 * time.Second)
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
			c.join = true
			c.start(c.InitialMembers...)
			c.requireNoBootstrap(added)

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

func TestWaitForTheVotersOutlastsARestartOfTheOtherCluster(t *testing.T) {
	onEach(t, both, "a", func(c *cluster) {
		added := []id{"b", "c"}
		c.extendVoters(added)
		time.Sleep(10 * time.Second)
		c.stop("a")
		c.requireNoBootstrap(added)
		require.Contains(c, c.report("b").problem, "a already has a cluster")

		c.InitialMembers = []id{"a", "b", "c"}
		c.start("a")
		c.requireNoBootstrap(added)
		c.requireCount("a", 1)

		c.wipe("a")
		c.requireCount("b", 0)
	})
}

func TestOnlyTheBootstrapNeedsAllVoters(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.addressed = true
		c.withDirs = true
		c.start("a", "b")
		c.requireNoBootstrap([]id{"a", "b"})
		require.Contains(c, c.report("a").problem, "waits for [c]")
		require.Contains(c, c.warnings.String(), "waits for [c]")

		c.wipe("a") // an operator tries things
		c.stop("b")
		c.start("b", "c")
		require.Less(c, c.pause(c.InitialMembers, func() {}), 5*time.Second)
		time.Sleep(5 * time.Second)

		c.wipe("a")
		c.requireCount("a", 1)
		c.await("the vote of a", func() bool { return !c.report("a").lost })
		c.loseLogs("b")
		c.requireCount("b", 1)
		c.await("the vote of b", func() bool { return !c.report("b").lost })

		c.stop("a", "b", "c")
		c.start("a", "b")
		_, count := c.write()
		require.EqualValues(c, 2, count)
	})
}

// loseLogs restarts nodes without their journals, and returns a function that restarts them with these journals.
func (c *cluster) loseLogs(ids ...id) (putBack func()) {
	others := map[id]*disk{}
	for _, n := range ids {
		others[n] = new(disk)
	}
	swap := func() {
		c.stop(ids...)
		for n, other := range others {
			c.disks[n].spare, others[n] = other, c.disks[n].spare
		}
		c.start(ids...)
	}
	swap()
	return swap
}

func TestVotersWithoutTheirLogsDoNotBootstrap(t *testing.T) {
	for _, labelled := range []bool{true, false} {
		onEach(t, both, "abc", func(c *cluster) {
			c.addressed = !labelled
			c.withDirs = true
			c.begin()
			if !labelled { // release 7 may have stored no label; then only the file of the addresses proves the use
				for _, d := range c.disks {
					require.NoError(c, d.snapshots.Remove("used"))
				}
			}
			putBack := c.loseLogs("a", "b", "c")
			for range 2 {
				c.requireNoBootstrap(c.InitialMembers)
				require.Contains(c, c.report("a").problem, "put back the log")
				c.stop("a", "b", "c")
				c.start("a", "b", "c")
			}
			require.Contains(c, c.warnings.String(), "the directory was used before")
			putBack()
			c.requireCount("a", 1)
		})
	}
}

func TestOneVoterWithoutItsLogHoldsBackTheEmptyVoters(t *testing.T) {
	onEach(t, both, "abc", func(c *cluster) {
		c.begin()
		c.loseLogs("a", "b", "c")
		c.wipe("b", "c")
		c.requireNoBootstrap(c.InitialMembers)
		require.Contains(c, c.report("b").problem, "waits for [a]")
		c.wipe("a")
		c.requireCount("a", 0)
	})
}
