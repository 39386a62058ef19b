package httpgate_test

import (
	"context"
	"errors"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/internal/httpgate"
	"github.com/coterie-go/coterie/internal/exposure"
)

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
		err := httpgate.CheckURL(t.Context(), url, lookup)
		if assert.Equal(t, exposed, errors.Is(err, exposure.ErrExposed), url); exposed {
			assert.ErrorContains(t, err, "use https, or set Insecure")
			assert.NotContains(t, err.Error(), "secret")
		}
	}
	require.NoError(t, httpgate.CheckURL(t.Context(), "http://far", nil))
}
