package protocols

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

type (
	boolWatcher struct{ coterie.Transport }
	muteSetter  struct{ coterie.Transport }
	// holdingLink keeps its transport in a named field, and has no Unwrap.
	holdingLink struct{ inner coterie.Transport }
)

func (boolWatcher) WatchPeers(func(id, transport.PeerEvent)) bool { return true }
func (muteSetter) SetPeer(id, string)                             {}
func (h holdingLink) LocalID() id                                 { return h.inner.LocalID() }
func (h holdingLink) Send(to id, payload []byte) error            { return h.inner.Send(to, payload) }
func (h holdingLink) Receive(handle func(id, []byte))             { h.inner.Receive(handle) }
func (h holdingLink) Close() error                                { return h.inner.Close() }

func startLoneRaft(link coterie.Transport, log *testkit.Log) (*raft.Node, error) {
	return raft.Start(raft.Config{
		ID: "a", Voters: map[id]string{"a": "a:1"}, Join: true, Transport: link, StateMachine: &counter{c: new(cluster), disk: new(disk)},
		Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), Log: log.Logger(),
	})
}

func TestNodeRejectsAnotherSignatureOfTheTransport(t *testing.T) {
	link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
	_, err := startLoneRaft(boolWatcher{link}, new(testkit.Log))
	require.ErrorContains(t, err, "Config.Transport: the method WatchPeers of protocols.boolWatcher")
	_, err = startLoneRaft(muteSetter{link}, new(testkit.Log))
	require.ErrorContains(t, err, "Config.Transport: the method SetPeer of protocols.muteSetter")
}

func TestFailedAddVoterNamesAWrapperWithoutUnwrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(testkit.Log)
		node, err := startLoneRaft(holdingLink{&addressedLink{Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("a")}}, log)
		require.NoError(t, err)
		defer node.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, node.Found(ctx))
		require.NotContains(t, log.String(), "Unwrap")
		require.Error(t, node.AddVoter(ctx, "b", "b:1"))
		require.Equal(t, 1, strings.Count(log.String(), "Unwrap"), log.String())
	})
}
