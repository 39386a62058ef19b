package transport_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

// able is a transport with the optional methods of package tcp. It notes their calls.
type able struct {
	watched
	calls []string
	log   testkit.Log
}

func newAble() *able {
	return &able{watched: watched{Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a")}}
}

func (a *able) note(call string) error { a.calls = append(a.calls, call); return nil }

func (a *able) Send(coterie.NodeID, []byte) error               { return a.note("Send") }
func (a *able) SendParts(coterie.NodeID, []byte, []byte) error  { return a.note("SendParts") }
func (a *able) SetPeer(coterie.NodeID, string) error            { return a.note("SetPeer") }
func (a *able) LocatePeer(coterie.NodeID, []string, bool) error { return a.note("LocatePeer") }
func (a *able) SetDeparted(coterie.NodeID, time.Time)           { _ = a.note("SetDeparted") }
func (a *able) Peer(coterie.NodeID) string                      { return "inner:1" }
func (a *able) Log() *slog.Logger                               { return a.log.Logger() }

type embedding struct{ coterie.Transport }

func TestMuxLooksThroughAWrapperExceptForData(t *testing.T) {
	below := newAble()
	c := transport.NewMux(embedding{below}).Channel(1)
	require.NoError(t, c.Send("b", nil))
	locate(t, transport.Locator(c), true, "b:1")
	c.(transport.DepartureSetter).SetDeparted("b", time.Time{})
	require.Equal(t, []string{"Send", "LocatePeer", "SetDeparted"}, below.calls)
	require.Equal(t, "inner:1", c.(transport.PeerBook).Peer("b"))
	c.(transport.PeerWatcher).WatchPeers(func(coterie.NodeID, transport.PeerEvent) {})
	require.NotNil(t, below.handle)
	c.(interface{ Log() *slog.Logger }).Log().Info("line")
	require.Contains(t, below.log.String(), "line")
}

// Such a wrapper may translate addresses.
func TestSetPeerOfAWrapperIsNotBypassed(t *testing.T) {
	below := newAble()
	wrapper := &blindBook{Transport: below}
	c := transport.NewMux(embedding{wrapper}).Channel(1)
	locate(t, transport.Locator(c), true, "b:1")
	require.Equal(t, "b:1", wrapper.address)
	require.Empty(t, below.calls)
	require.Empty(t, c.(transport.PeerBook).Peer("b"))
}

// holding keeps its transport in a named field, and has no Unwrap.
type holding struct{ inner coterie.Transport }

func (h holding) LocalID() coterie.NodeID                     { return h.inner.LocalID() }
func (h holding) Send(to coterie.NodeID, data []byte) error   { return h.inner.Send(to, data) }
func (h holding) Receive(handle func(coterie.NodeID, []byte)) { h.inner.Receive(handle) }
func (h holding) Close() error                                { return h.inner.Close() }

type hiding struct{ holding }

func (hiding) Unwrap() coterie.Transport { return nil }

func TestMuxNamesAWrapperThatHidesSetPeerByAccident(t *testing.T) {
	log := testkit.DefaultLog(t)
	plain := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	for _, below := range []coterie.Transport{holding{plain}, hiding{holding{newAble()}}, struct{ coterie.Transport }{newAble()}} {
		locate(t, transport.Locator(transport.NewMux(below).Channel(1)), true, "b:1")
	}
	book := transport.Locator(transport.NewMux(embedding{holding{newAble()}}).Channel(1))
	locate(t, book, false, "b:1")
	require.Empty(t, log.String())
	locate(t, book, true, "b:2")
	locate(t, book, true, "b:3")
	const remedy = "transport_test.holding hides the method SetPeer of the *transport_test.able that it holds; " +
		"give it the method Unwrap() coterie.Transport"
	require.Equal(t, 1, strings.Count(log.String(), remedy), log.String())
}

type (
	boolWatcher   struct{ coterie.Transport }
	muteSetter    struct{ coterie.Transport }
	singleLocator struct{ coterie.Transport }
	flagDeparter  struct{ coterie.Transport }
	otherNames    struct{ coterie.Transport }
)

func (boolWatcher) WatchPeers(func(coterie.NodeID, transport.PeerEvent)) bool { return true }
func (muteSetter) SetPeer(coterie.NodeID, string)                             {}
func (singleLocator) LocatePeer(coterie.NodeID, ...string) error              { return nil }
func (flagDeparter) SetDeparted(coterie.NodeID, bool)                         {}
func (otherNames) Addr() string                                               { return "" }
func (otherNames) Log(string)                                                 {}
func (otherNames) Peer() int                                                  { return 0 }

func TestNewMuxRejectsAnotherSignature(t *testing.T) {
	require.PanicsWithError(t, "transport: NewMux: the method WatchPeers of transport_test.boolWatcher "+
		"is a func(func(coterie.NodeID, transport.PeerEvent)) bool, and would never be called; "+
		"make it a func(func(coterie.NodeID, transport.PeerEvent)) func(), or rename it",
		func() { transport.NewMux(embedding{boolWatcher{newAble()}}) })
	for _, below := range []coterie.Transport{muteSetter{newAble()}, singleLocator{newAble()}, &flagDeparter{newAble()}} {
		require.Panics(t, func() { transport.NewMux(below) }, "%T", below)
	}
	adapted := &watched{Transport: boolWatcher{newAble()}}
	for _, below := range []coterie.Transport{otherNames{newAble()}, adapted} {
		require.NotPanics(t, func() { transport.NewMux(below) }, "%T", below)
	}
}
