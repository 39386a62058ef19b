package mq_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/mqtest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/chain"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestConformanceOnOneRaftNode(t *testing.T) {
	mqtest.Run(t, mqtest.Config{Synctest: true, New: func(t *testing.T) mq.Broker { return mq.RaftBroker(t, "a") }})
}

func TestConformanceOnThreeRaftNodes(t *testing.T) {
	mqtest.Run(t, mqtest.Config{Synctest: true, New: func(t *testing.T) mq.Broker { return mq.RaftBroker(t, "a", "b", "c") }})
}

func TestConformanceOnAFollower(t *testing.T) {
	testsize.Long(t)
	mqtest.Run(t, mqtest.Config{Synctest: true, New: mq.FollowerBroker})
}

func TestConformanceOnChain(t *testing.T) {
	testsize.Long(t)
	mqtest.Run(t, mqtest.Config{Synctest: true, New: func(t *testing.T) (broker mq.Broker) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		view := chain.View{Epoch: 1, Chain: []coterie.NodeID{"head", "middle", "tail"}}
		for _, id := range view.Chain {
			store, err := mq.New(mq.Config{})
			require.NoError(t, err)
			link := network.Join(id)
			node, err := chain.Start(chain.Config{
				ID: id, View: view, StateMachine: store, Transport: link,
				Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots),
			})
			require.NoError(t, err)
			t.Cleanup(func() {
				node.Close()
				link.Close()
			})
			broker, err = mq.NewClient(mq.ClientConfig{Replica: node})
			require.NoError(t, err)
		}
		return broker
	}})
}
