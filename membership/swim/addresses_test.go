package swim_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/membership/swim"
	"github.com/coterie-go/coterie/transport"
)

type (
	embedding struct{ coterie.Transport }
	// holding keeps its transport in a named field, and has no Unwrap.
	holding struct{ inner coterie.Transport }
	// muteSetter lacks the result of SetPeer.
	muteSetter struct{ coterie.Transport }
)

func (h holding) LocalID() coterie.NodeID                     { return h.inner.LocalID() }
func (h holding) Send(to coterie.NodeID, data []byte) error   { return h.inner.Send(to, data) }
func (h holding) Receive(handle func(coterie.NodeID, []byte)) { h.inner.Receive(handle) }
func (h holding) Close() error                                { return h.inner.Close() }
func (muteSetter) SetPeer(coterie.NodeID, string)             {}

func TestJoinThroughWrappers(t *testing.T) {
	wrap := func(c *swim.Config) { c.Transport = embedding{c.Transport} }
	a, network := udpMember(t, "a", nil, wrap)
	b, networkOfB := udpMember(t, "b", nil, wrap)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	require.NoError(t, b.Join(ctx, transport.At(network.Addr().String())))
	m, _ := a.Member("b")
	require.Equal(t, networkOfB.Addr().String(), m.Address)
}

func TestFailedJoinNamesAWrapperWithoutUnwrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, logOfSeed := newLAN(), new(testkit.Log)
		start := func(id coterie.NodeID, log *testkit.Log) *swim.Node {
			address := string(id) + ":1"
			link := holding{&socket{l, id, address, nil}}
			node, err := swim.Start(swim.Config{ID: id, Group: "test", Address: address, Transport: link, Log: log.Logger()})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, node.Close()) })
			return node
		}
		start("a", logOfSeed)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		require.ErrorContains(t, start("b", new(testkit.Log)).Join(ctx, transport.At("a:1")), "Unwrap")
		require.Contains(t, logOfSeed.String(), "Unwrap")
	})
}

func TestStartRejectsAnotherSignature(t *testing.T) {
	link := muteSetter{transport.NewNetwork(transport.NetworkConfig{}).Join("a")}
	_, err := swim.Start(swim.Config{ID: "a", Group: "test", Transport: link})
	require.ErrorContains(t, err, "swim: Config.Transport: the method SetPeer of swim_test.muteSetter")
}
