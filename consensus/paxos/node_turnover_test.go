package paxos_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

func TestMembershipChangesCauseSnapshots(t *testing.T) {
	for snapshotBytes, want := range map[int64]uint64{0: 1, -1: 0} {
		synctest.Test(t, func(t *testing.T) {
			link := transport.NewNetwork(transport.NetworkConfig{}).Join("a")
			defer link.Close()
			n, err := paxos.Start(paxos.Config{
				ID: "a", Voters: map[coterie.NodeID]string{"a": ""}, StateMachine: &counter{}, Transport: link,
				Journal: new(host.MemoryJournal), Snapshots: new(host.MemorySnapshots), Driver: consensus.Config{SnapshotBytes: snapshotBytes},
			})
			require.NoError(t, err)
			defer n.Close()
			for i := range 10 {
				require.NoError(t, leaderOf(t, n).Reconfigure(t.Context(), paxos.Member{ID: "a", Address: fmt.Sprint("address-", i)}))
				synctest.Wait()
			}
			m, err := n.Metrics(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, m.Compactions)
		})
	}
}
