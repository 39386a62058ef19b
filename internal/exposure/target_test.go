package exposure_test

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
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

func TestCheckURLResolvesNames(t *testing.T) {
	near, far := netip.MustParseAddr("::ffff:127.0.0.1"), netip.MustParseAddr("192.0.2.7")
	lookup := func(_ context.Context, _, host string) ([]netip.Addr, error) {
		if ips, ok := map[string][]netip.Addr{"near": {near}, "far": {far}, "both": {near, far}}[host]; ok {
			return ips, nil
		}
		return nil, errors.New("no such host")
	}
	for url, exposed := range map[string]bool{
		"http://127.0.0.1:8080": false, "http://[::1]": false, "http://near/base": false, "http://unknown": false, "https://far": false,
		"http://192.0.2.7": true, "HTTP://[2001:db8::1]:8080": true, "http://far:8080": true, "http://ann:secret@both": true,
	} {
		err := exposure.CheckURL(t.Context(), url, lookup)
		if assert.Equal(t, exposed, errors.Is(err, exposure.ErrExposed), url); exposed {
			assert.ErrorContains(t, err, "use https, or set Insecure")
			assert.NotContains(t, err.Error(), "secret")
		}
	}
	require.NoError(t, exposure.CheckURL(t.Context(), "http://far", nil))
}
