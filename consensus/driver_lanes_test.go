package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// listening is a solo that keeps its last message.
type listening struct {
	solo
	payload []byte
}

func (l *listening) Step(_ time.Time, _ coterie.NodeID, payload []byte) error {
	l.payload = payload
	return nil
}

func TestOwnCoreKeepsTheFirstByteOfForwardedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		core := &listening{solo: solo{id: "a"}}
		d, err := StartNode(core, NodeConfig{Protocol: "raft", ID: "a", Forward: true, Driver: Config{
			Transport: network.Join("a"), Journal: new(host.MemoryJournal), Snapshots: newMemory(), StateMachine: new(tally),
		}})
		require.NoError(t, err)
		defer d.Close()
		synctest.Wait()
		require.NoError(t, network.Join("b").Send("a", []byte{callMark, 1}))
		synctest.Wait()
		require.Equal(t, []byte{callMark, 1}, core.payload)
		require.False(t, d.canForward())
	})
}
