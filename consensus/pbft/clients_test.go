package pbft

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/signed"
)

const (
	opExecute  = signed.OpExecute
	maxClients = signed.MaxClients
)

var signedCommand = signed.Command

// newClients returns the state machine that a Node runs for an application.
func newClients(app coterie.StateMachine) coterie.StateMachine {
	return Config{StateMachine: app}.nodeConfig().Driver.StateMachine
}

// reply is the released encoding of a reply.
func reply(result []byte, err error) []byte {
	if err != nil {
		return fmt.Append([]byte{1}, err)
	}
	return append([]byte{0}, result...)
}

// A client compares the replies of old and new replicas byte for byte, and the replicas compare their tables.
func TestClientRulesStayAsReleased(t *testing.T) {
	_, keys := testConfig(1)
	table := newClients(newLedger())
	apply := func(timestamp uint64) []byte {
		return table.Apply(coterie.Entry{Time: testStart, Command: signedCommand(keys["a"], opExecute, timestamp, []byte("x add"))})
	}
	require.Equal(t, reply([]byte("1"), nil), apply(2))
	require.Equal(t, reply(nil, errors.New("pbft: request is too old")), apply(1))
	require.Equal(t, reply(nil, errors.New("pbft: the client's clock is more than a minute ahead of the log's")), apply(1<<62))
	require.Equal(t, 1<<16, maxClients)
}
