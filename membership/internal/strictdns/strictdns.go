// Package strictdns tells a name without records from an outage of DNS.
//
// One lookup sends several queries: for each entry of the search list, and for both IP versions. Go may report "no such
// host" if one query says so, although the query that matters has failed. So a caller repeats such a lookup here, before
// it takes a service for empty. It does not begin here, because one broken search domain would fail all lookups.
package strictdns

import (
	"context"
	"errors"
	"net"
	"net/netip"
)

// IsNotFound reports whether a lookup has ended with "no such host".
func IsNotFound(err error) bool {
	failure, ok := errors.AsType[*net.DNSError](err)
	return ok && failure.IsNotFound
}

// Resolver reports "no such host" only if no query has timed out or got SERVFAIL.
type Resolver struct{ *net.Resolver }

// Like returns a Resolver that asks the servers of base, which may be nil.
func Like(base *net.Resolver) Resolver {
	if base == nil {
		base = new(net.Resolver)
	}
	return Resolver{&net.Resolver{PreferGo: base.PreferGo, Dial: base.Dial, StrictErrors: true}}
}

// LookupAddresses returns the addresses of both IP versions. It asks for each version separately: even with StrictErrors,
// Go replaces the failure of one query by a later "no such host" of the other.
func (r Resolver) LookupAddresses(ctx context.Context, host string) ([]netip.Addr, error) {
	v4, err4 := r.LookupNetIP(ctx, "ip4", host)
	v6, err6 := r.LookupNetIP(ctx, "ip6", host)
	switch {
	case len(v4)+len(v6) > 0:
		return append(v4, v6...), nil
	case IsNotFound(err4):
		return nil, err6
	}
	return nil, err4
}

// LookupHost returns the results of LookupAddresses as text.
func (r Resolver) LookupHost(ctx context.Context, host string) (addresses []string, err error) {
	ips, err := r.LookupAddresses(ctx, host)
	for _, ip := range ips {
		addresses = append(addresses, ip.Unmap().String())
	}
	return addresses, err
}
