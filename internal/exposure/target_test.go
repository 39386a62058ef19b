package exposure_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/exposure"
)

func TestCheckNodeJudgesThePortAndThePeers(t *testing.T) {
	peers := map[string]string{"a": "192.0.2.7:7000", "b": "127.0.0.1:7001", "c": "c.example:7000", "d": ""}
	require.NoError(t, exposure.CheckNode("a", "127.0.0.1:7000", peers), "a proxy may serve the node's own address")
	require.NoError(t, exposure.CheckNode("a", "", peers))
	require.ErrorIs(t, exposure.CheckNode("a", ":7000", peers), exposure.ErrExposed)
	require.ErrorContains(t, exposure.CheckNode("b", "127.0.0.1:7001", peers), "192.0.2.7:7000 is beyond the loopback")
}
