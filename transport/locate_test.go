package transport_test

import (
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/stretchr/testify/require"
)

// blindBook is a transport that takes one address of the peer, and does not tell it.
type blindBook struct {
	coterie.Transport
	address string
}

func (b *blindBook) SetPeer(_ coterie.NodeID, address string) error {
	b.address = address
	return nil
}

// openBook tells the address too.
type openBook struct{ blindBook }

func (b *openBook) Peer(coterie.NodeID) string { return b.address }

func locate(t *testing.T, on transport.PeerLocator, moved bool, addresses ...string) {
	t.Helper()
	require.NoError(t, on.LocatePeer("b", addresses, moved))
}

func TestMuxKeepsAnAddressWhileAChannelNeedsIt(t *testing.T) {
	below := &openBook{blindBook{Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a")}}
	m := transport.NewMux(below)
	defer m.Close()
	third := m.Channel(3)
	one, two, three := transport.Locator(m.Channel(1)), transport.Locator(m.Channel(2)), transport.Locator(third)
	locate(t, one, true, "b:1")
	locate(t, two, false, "b:1")
	locate(t, three, false, "")
	locate(t, one, true, "b:2")
	require.Equal(t, "b:2", below.address)
	locate(t, one, false)
	require.Equal(t, "b:1", below.address, "the second channel has this address")
	locate(t, two, false)
	require.Equal(t, "b:1", below.address, "the third channel needs the peer")
	require.NoError(t, third.Close())
	require.Empty(t, below.address)
	require.ErrorIs(t, three.LocatePeer("b", []string{"b:3"}, true), coterie.ErrClosed)
}

func TestLocatorLeavesTheOwnersAddress(t *testing.T) {
	require.Nil(t, transport.Locator(transport.NewNetwork(transport.NetworkConfig{}).Join("a")))

	open := &openBook{blindBook{address: "owner:1"}}
	l := transport.Locator(open)
	locate(t, l, false, "b:1")
	require.Equal(t, "owner:1", open.address)
	locate(t, l, true, "b:2")
	require.Equal(t, "b:2", open.address)
	locate(t, l, false)
	require.Equal(t, "owner:1", open.address)
	locate(t, l, true, "b:2")
	open.address = "owner:2"
	locate(t, l, false)
	require.Equal(t, "owner:2", open.address, "the owner has set it meanwhile")

	blind := &blindBook{address: "owner:1"}
	l = transport.Locator(blind)
	locate(t, l, false, "b:1")
	locate(t, l, false)
	require.Equal(t, "owner:1", blind.address)
	locate(t, l, true, "b:2")
	locate(t, l, false)
	locate(t, l, false, "b:1")
	require.Equal(t, "b:1", blind.address, "the peer has returned to its first address")
}
