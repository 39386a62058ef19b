package swim_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

func hostsUpTo(n int) (hosts []int) {
	for i := range n {
		hosts = append(hosts, i+1)
	}
	return hosts
}

func TestNameJoinsAColdStart(t *testing.T) {
	inClouds(t, allStacks, func(t *testing.T, c *cloud) {
		var pods []*pod
		for _, host := range hostsUpTo(8) {
			pods = append(pods, c.start(host, swim.Config{Seeds: []coterie.NodeID{serviceName}}))
		}
		time.Sleep(time.Second)
		c.publish(hostsUpTo(8)...)
		requireGroup(t, 15*time.Second, pods...)
	})
}

func TestNameMergesSplitGroups(t *testing.T) {
	inClouds(t, allStacks, func(t *testing.T, c *cloud) {
		var pods []*pod
		for _, first := range []int{1, 3} {
			c.publish(first)
			pods = append(pods, c.join(first, swim.Config{}), c.join(first+1, swim.Config{}))
			c.publish()
			time.Sleep(time.Second)
		}
		requireGroup(t, 30*time.Second, pods[:2]...)
		c.publish(1, 2, 3, 4)
		requireGroup(t, 15*time.Second, pods...)
	})
}

func TestNameAndTheFirstPod(t *testing.T) {
	inClouds(t, allStacks, func(t *testing.T, c *cloud) {
		p := c.start(1, swim.Config{})
		err := joinWithin(p.Node, 5*time.Second, serviceName)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorAs(t, err, new(*net.DNSError))
		c.publish(1, 2)
		require.ErrorIs(t, joinWithin(p.Node, time.Minute), context.DeadlineExceeded, "the other pod may be cut off")
		c.publish(1)
		require.NoError(t, joinWithin(p.Node, time.Second))
	})
}

// Another new pod responds at once, the old pod after a second, and host 4 never.
func TestNameLeadsANewPodToTheOldPods(t *testing.T) {
	inClouds(t, allStacks, func(t *testing.T, c *cloud) {
		c.start(1, swim.Config{ID: "old"})
		c.start(2, swim.Config{})
		c.publish(1, 2, 3, 4)
		c.blocked.Store(podAddress(1).String(), true)
		time.AfterFunc(time.Second, c.blocked.Clear)
		begin := time.Now()
		require.Equal(t, 3, alive(c.join(3, swim.Config{}).Node))
		require.Less(t, time.Since(begin), 4*time.Second)
	})
}

func TestNameWithReusedIDsAndAddresses(t *testing.T) {
	inClouds(t, allStacks, func(t *testing.T, c *cloud) {
		c.publish(1)
		first, second := c.join(1, swim.Config{}), c.join(2, swim.Config{ID: "x"})
		for i, id := range []coterie.NodeID{"x", "y", "y", "x", "x", "z"} {
			second.crash()
			host := 3 + i/2
			c.publish(1, host)
			second = c.join(host, swim.Config{ID: id})
			m, _ := first.Member(id)
			require.Equal(t, podAddress(host).String(), m.Address)
			requireGroup(t, 15*time.Second, first, second)
		}
	})
}

// The name leads to a load balancer, whose address no member advertises.
func TestNameOfAnotherAddress(t *testing.T) {
	inClouds(t, []stack{onTCP}, func(t *testing.T, c *cloud) {
		first := c.start(1, swim.Config{})
		c.listeners.Store(podAddress(9).String(), c.route(&c.listeners, podAddress(1).String()))
		c.publish(9)
		begin := time.Now()
		second := c.join(2, swim.Config{})
		require.Less(t, time.Since(begin), time.Second)
		requireGroup(t, 2*time.Minute, first, second)
		require.Zero(t, second.Metrics().Suspicions)
	})
}

func TestNameWithHundredsOfDeadRecords(t *testing.T) {
	inClouds(t, []stack{onMux}, func(t *testing.T, c *cloud) {
		c.start(150, swim.Config{})
		c.publish(hostsUpTo(200)...)
		c.join(1, swim.Config{})
		time.Sleep(time.Minute)
		require.InDelta(t, 250, c.misses.Swap(0), 52, "each address once, and a few again")
		c.lookups.Store(0)
		time.Sleep(time.Minute)
		require.LessOrEqual(t, c.misses.Load(), int64(7*4))
		require.LessOrEqual(t, c.lookups.Load(), int64(7))
	})
}

func TestNameCausesAWarningOnlyIfItStaysUnknown(t *testing.T) {
	logged := testkit.DefaultLog(t)
	inClouds(t, []stack{onMux}, func(t *testing.T, c *cloud) {
		c.start(1, swim.Config{Seeds: []coterie.NodeID{serviceName}})
		time.Sleep(notice.Grace / 2)
		require.NotContains(t, logged.String(), "cannot resolve a seed")
		time.Sleep(2 * notice.Grace)
		require.Regexp(t, "WARN.*cannot resolve a seed", logged.String())
	})
}

func TestJoinWithoutAddressNamesTheField(t *testing.T) {
	inClouds(t, []stack{{udp: true, mux: true}, onMux}, func(t *testing.T, c *cloud) {
		seed := c.start(1, swim.Config{})
		mux := transport.NewMux(c.connect(&pod{}, "b", podAddress(2).String()))
		defer mux.Close()
		b, err := swim.Start(swim.Config{ID: "b", Group: "test", Transport: mux.Channel(1)})
		require.NoError(t, err)
		defer b.Close()
		err = joinWithin(b, time.Second, transport.At(podAddress(1).String()))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "Config.Address")
		require.NoError(t, seed.books[0].SetPeer("b", podAddress(2).String()))
		require.NoError(t, joinWithin(b, time.Minute), "a seed that knows the address needs no Config.Address")
	})
}

// Two rolling deploys name the group. Then a pod of another service gets an address that DNS still lists.
func TestGroupIsNamedByARollingDeploy(t *testing.T) {
	for _, keys := range [][][]byte{nil, {make([]byte, 16)}} {
		inClouds(t, []stack{onUDP, onMux}, func(t *testing.T, c *cloud) {
			var pods []*pod
			unnamed := swim.Config{Keys: keys, UnsafeAcceptUnnamed: keys == nil}
			first := swim.Config{Keys: keys, Group: "shop", UnsafeAcceptUnnamed: true}
			second := swim.Config{Keys: keys, Group: "shop"}
			for i, cfg := range []swim.Config{unnamed, unnamed, unnamed, first, first, first, second, second, second} {
				c.publish(hostsUpTo(i + 1)...)
				pods = append(pods, c.join(i+1, cfg))
				if len(pods) > 3 {
					require.NoError(t, pods[0].Leave(t.Context()))
					require.Zero(t, pods[0].Metrics().Malformed)
					pods[0].crash()
					pods = pods[1:]
				}
				requireGroup(t, 2*time.Second, pods...)
			}
			other := c.start(1, swim.Config{ID: "other", Group: "mail", Keys: keys})
			requireGroup(t, 30*time.Second, pods...)
			require.Len(t, other.Members(), 1)
			require.NotZero(t, other.Metrics().Malformed)
		})
	}
}
