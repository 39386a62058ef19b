package registry

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type textZone struct {
	zone
	texts map[string][]string // a missing name fails
}

func (z *textZone) LookupTXT(_ context.Context, name string) ([]string, error) {
	if texts, ok := z.texts[name]; !ok {
		return nil, assert.AnError
	} else if texts == nil {
		return nil, errNoName
	}
	return z.texts[name], nil
}

func TestTXTRecordsBecomeAttributes(t *testing.T) {
	z := &textZone{
		zone{records: []*net.SRV{{Target: "a.test.", Port: 1}, {Target: "b.test.", Port: 1}, nil}, hosts: map[string][]string{"web.test": {"10.0.0.1"}}},
		map[string][]string{
			"_orders._tcp.test": {"zone=eu", "priority=9", "no pair", "=x"}, "a.test.": {"zone=us", "zone=asia", "q=a=b"}, "b.test.": nil, "web.test": {"tls="},
		},
	}
	dns := newDNS(t, DNSConfig{Domain: "test", Resolver: z, TXT: true})
	found := find(t, dns, orders)
	require.Equal(t, map[string]string{"zone": "us", "q": "a=b", "priority": "0"}, found[0].Attributes)
	require.Equal(t, map[string]string{"zone": "eu", "priority": "0"}, found[1].Attributes)
	require.Contains(t, find(t, dns, Query{Service: "web:80"})[0].Attributes, "tls")
	for _, name := range []string{"b.test.", "_orders._tcp.test"} {
		delete(z.texts, name)
		_, err := dns.Find(t.Context(), orders)
		require.ErrorIs(t, err, assert.AnError)
		z.texts[name] = nil
	}
	require.Len(t, find(t, newDNS(t, DNSConfig{Domain: "test", Resolver: z}), orders)[0].Attributes, 1)
	_, err := NewDNS(DNSConfig{Resolver: &z.zone, TXT: true})
	require.ErrorContains(t, err, "DNSConfig.TXT")
}
