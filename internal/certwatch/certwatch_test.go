package certwatch_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
)

const day = 24 * time.Hour

// issue returns a certificate that is valid from now on. All certificates have one key. A root has no parent.
func issue(t *testing.T, name string, lifetime time.Duration, parent *x509.Certificate) *x509.Certificate {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(lifetime),
		IsCA: true, BasicConstraintsValid: true,
	}
	if parent == nil {
		parent = template
	}
	der, err := x509.CreateCertificate(nil, template, parent, key.Public(), key)
	require.NoError(t, err)
	c, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return c
}

// Two watchers share the identity and the log, as the transport and the rpc server of one node do.
func TestAuthorityThatEndsSoon(t *testing.T) {
	for name, c := range map[string]struct {
		roots        []time.Duration
		intermediate time.Duration
		want         string
		warnings     int // in the first 10 days
	}{
		"root":         {[]time.Duration{10 * day}, 900 * day, "CN=root", 2},
		"ended root":   {[]time.Duration{5 * day}, 900 * day, "CN=root", 6},
		"intermediate": {[]time.Duration{900 * day}, 10 * day, "CN=intermediate", 2},
		"renewed root": {[]time.Duration{10 * day, 900 * day}, 900 * day, "CN=", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			identity := &transport.Identity{Roots: x509.NewCertPool()}
			var root *x509.Certificate
			for _, lifetime := range c.roots {
				root = issue(t, "root", lifetime, nil)
				identity.Roots.AddCert(root)
			}
			intermediate := issue(t, "intermediate", c.intermediate, root)
			identity.Certificate = tls.Certificate{Certificate: [][]byte{issue(t, "a", 900*day, intermediate).Raw, intermediate.Raw}}
			var log testkit.Log
			logger := log.Logger()
			ctx, cancel := context.WithTimeout(t.Context(), 10*day-time.Minute)
			defer cancel()
			var wg sync.WaitGroup
			for range 2 {
				wg.Go(func() { identity.WatchExpiry(ctx, logger, "a") })
			}
			wg.Wait()
			require.Equal(t, c.warnings, strings.Count(log.String(), "WARN"), name)
			require.Equal(t, c.warnings, strings.Count(log.String(), c.want), name)
		})
	}
}
