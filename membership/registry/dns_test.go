package registry

import (
	"context"
	"errors"
	"iter"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/rpc"
)

// zone is a HostResolver in memory, with the SRV records of one name.
type zone struct {
	records []*net.SRV
	err     error // comes with the records
	hosts   map[string][]string
}

var errNoName = &net.DNSError{IsNotFound: true}

func (z *zone) LookupSRV(_ context.Context, _, _, name string) (string, []*net.SRV, error) {
	if name != "_orders._tcp.test" || z.records == nil && z.err == nil {
		return "", nil, errNoName
	}
	return name, z.records, z.err
}

func (z *zone) LookupHost(_ context.Context, host string) ([]string, error) {
	if z.hosts[host] == nil {
		return nil, errNoName
	}
	return z.hosts[host], nil
}

func newDNS(t *testing.T, cfg DNSConfig) *DNS {
	dns, err := NewDNS(cfg)
	require.NoError(t, err)
	return dns
}

func TestDNSSkipsMalformedRecordsAndRejectsAnswersWithoutAGoodOne(t *testing.T) {
	good := &net.SRV{Target: "a.test.", Port: 1, Priority: 5}
	bad := []*net.SRV{nil, {Target: ".", Port: 1}, {Target: "b.test."}, {Target: "b c.test.", Port: 1}}
	z := &zone{}
	dns := newDNS(t, DNSConfig{Domain: "test", Resolver: z})
	require.Empty(t, find(t, dns, orders))
	z.records, z.err = append(bad, good), &net.DNSError{Err: "one more record has an invalid name"}
	require.Equal(t, "a.test.:1", ids(find(t, dns, orders)))
	require.EqualValues(t, len(bad)+1, dns.Metrics().Malformed)
	z.err = nil
	for _, z.records = range [][]*net.SRV{bad, bad[1:2], slices.Repeat([]*net.SRV{good}, maxRecords+1)} {
		_, err := dns.Find(t.Context(), orders)
		require.ErrorIs(t, err, ErrInvalid)
	}
	_, err := dns.Register(t.Context(), instance("a"))
	require.ErrorIs(t, err, errors.ErrUnsupported)
}

func TestDNSRepeatsAFailedOrEmptyLookupSoon(t *testing.T) {
	for _, failure := range []error{nil, &net.DNSError{IsTemporary: true}} {
		synctest.Test(t, func(t *testing.T) {
			z := &zone{err: failure}
			next, stop := iter.Pull2(newDNS(t, DNSConfig{Domain: "test", Resolver: z, Interval: time.Hour}).Watch(t.Context(), orders))
			defer stop()
			pause := func() time.Duration {
				began := time.Now()
				next()
				return time.Since(began)
			}
			next()
			require.LessOrEqual(t, pause(), minRelookup)
			for range 10 {
				require.LessOrEqual(t, pause(), maxRelookup)
			}
			z.records, z.err = []*net.SRV{{Target: "a.test.", Port: 1}}, nil
			require.GreaterOrEqual(t, pause(), maxRelookup/2)
			z.records = nil
			require.Greater(t, pause(), time.Hour/2)
			require.LessOrEqual(t, pause(), minRelookup)
		})
	}
}

// RFC 2782, "Priority" and "Target".
func TestSRVPrioritiesAreTiersAndADotWithdrawsTheService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := &zone{records: []*net.SRV{
			{Target: "c", Port: 1, Priority: 10, Weight: 1}, {Target: "a", Port: 1, Priority: 1, Weight: 3},
			{Target: "b", Port: 1, Priority: 9}, {Target: "a", Port: 1, Priority: 10},
		}}
		dns := newDNS(t, DNSConfig{Domain: "test", Resolver: z})
		require.Equal(t, "a:1", ids(find(t, dns, orders)))
		all := Query{Service: "orders", Where: []Condition{Present("priority")}}
		require.Equal(t, "a:1 b:1 c:1", ids(find(t, dns, all)))
		require.Len(t, pull(t, Servers(dns, all).Watch(t.Context()))().Servers, 3)

		tier := func(addr string, weight float64) []rpc.Target {
			return []rpc.Target{{ID: coterie.NodeID(addr), Addr: addr, Weight: weight}}
		}
		next := pull(t, Servers(dns, orders).Watch(t.Context()))
		require.Equal(t, rpc.ServerList{Servers: tier("a:1", 3), Backups: [][]rpc.Target{tier("b:1", zeroWeight), tier("c:1", 1)}}, next())
		z.records = nil
		require.Zero(t, next())
		z.records = []*net.SRV{{Target: "."}}
		require.Equal(t, rpc.ServerList{Left: []coterie.NodeID{"a:1", "b:1", "c:1"}}, next())
	})
}

// RFC 2782, "Usage rules".
func TestAddressRecordsAreASource(t *testing.T) {
	z := &zone{hosts: map[string][]string{"test": {"192.0.2.9"}, "orders.test": {"2001:db8::1", "0.0.0.0", "192.0.2.1"}}}
	plain, below := newDNS(t, DNSConfig{Resolver: z, Port: 7}), newDNS(t, DNSConfig{Resolver: z, Domain: "test", Port: 7})
	require.Equal(t, "192.0.2.1:80 [2001:db8::1]:80", ids(find(t, plain, Query{Service: "orders.test:80"})))
	require.Equal(t, "192.0.2.1:80 [2001:db8::1]:80", ids(find(t, below, Query{Service: "orders:80"})))
	require.Equal(t, "192.0.2.9:7", ids(find(t, plain, Query{Service: "_orders._tcp.test"})))
	require.Equal(t, "192.0.2.9:7", ids(find(t, below, orders)))
	require.Empty(t, find(t, newDNS(t, DNSConfig{Resolver: z, Domain: "test"}), orders), "no Port")

	z.records = []*net.SRV{{Target: "a", Port: 1}}
	require.Equal(t, "a:1", ids(find(t, below, orders)))
	z.records, z.err = nil, &net.DNSError{IsTemporary: true}
	_, err := below.Find(t.Context(), orders)
	require.ErrorIs(t, err, z.err, "a failure does not say that there are no SRV records")
	_, err = NewDNS(DNSConfig{Resolver: struct{ Resolver }{z}, Port: 7})
	require.ErrorContains(t, err, "DNSConfig.Port")
}
