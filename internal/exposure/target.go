package exposure

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// CheckNode rejects a node that would listen beyond the loopback, or that has the IP address of a peer there.
// The listen address may be empty. The node never dials its own entry in peers.
func CheckNode[ID ~string](self ID, listen string, peers map[ID]string) error {
	if listen != "" {
		if err := CheckListen(listen); err != nil {
			return err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		if err := CheckTarget(peers[id]); err != nil && id != self {
			return err
		}
	}
	return nil
}

// RemedyError is an error of this package for a user who gets TLS by other means than a field TLS.
type RemedyError struct {
	Cause  error
	Remedy string // replaces "set TLS" in the text of Cause
}

// Error returns the text of Cause, with the Remedy.
func (e RemedyError) Error() string { return strings.Replace(e.Cause.Error(), "set TLS", e.Remedy, 1) }

// Unwrap returns Cause.
func (e RemedyError) Unwrap() error { return e.Cause }

// Lookup resolves a name, as net.Resolver.LookupNetIP does.
type Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)

// lookupTimeout bounds the delay that a silent name server adds to the start of a client.
const lookupTimeout = time.Second

// CheckServer is [CheckTarget] that also rejects a name with an address beyond the loopback. So a client fails at its start,
// even if that server is down. A name passes if it does not resolve, or if lookup is nil. Each connection needs [CheckConn].
func CheckServer(ctx context.Context, address string, lookup Lookup) error {
	host, _, _ := net.SplitHostPort(address) // the dialer reports a malformed address
	if lookup == nil || host == "" || net.ParseIP(host) != nil {
		return CheckTarget(address)
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, _ := lookup(ctx, "ip", host) // the dialer reports that too
	for _, ip := range ips {
		if CheckTarget(netip.AddrPortFrom(ip, 0).String()) != nil {
			return reject(address)
		}
	}
	return nil
}
