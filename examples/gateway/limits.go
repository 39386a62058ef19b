package main

import (
	"errors"
	"net/http"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/transport/resilience"
)

type limits struct {
	rate     float64       // requests per second of one caller
	burst    int           // requests of one caller at once
	block    time.Duration // how long a flooding caller is rejected
	capacity int           // calls in flight to all services
	drop     bool          // close the connections of a blocked address before TLS
}

var usual = limits{rate: 20, burst: 40, block: 10 * time.Second, capacity: 200}

var (
	errLimited = errors.New("over the limit")
	errBlocked = errors.New("blocked for flooding")
)

// allowance limits one caller, and detects its floods.
type allowance struct {
	requests, rejections *resilience.TokenBucket
	block                time.Duration
	blockedUntil         atomic.Pointer[time.Time]
}

// newAllowance takes five times the limit for a flood.
func (l limits) newAllowance(string) *allowance {
	return &allowance{
		requests:   must(resilience.NewTokenBucket(resilience.TokenBucketConfig{Rate: l.rate, Burst: l.burst})),
		rejections: must(resilience.NewTokenBucket(resilience.TokenBucketConfig{Rate: 4 * l.rate, Burst: l.burst})), block: l.block,
	}
}

func (a *allowance) take(detected func()) error {
	switch until := a.blockedUntil.Load(); {
	case until != nil && time.Now().Before(*until):
	case a.requests.Allow():
		return nil
	case a.rejections.Allow():
		return errLimited
	case a.blockedUntil.CompareAndSwap(until, new(time.Now().Add(a.block))):
		detected()
	}
	return errBlocked
}

func (a *allowance) isBlocked() bool {
	until := a.blockedUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// callerKey is the verified name, or else the address. It ignores forwarding headers, because a caller can write any.
func callerKey(name string, r *http.Request) string {
	if name != "" {
		return "name " + name
	}
	return addressKey(r.RemoteAddr)
}

func addressKey(remote string) string {
	from, _ := netip.ParseAddrPort(remote) // package net has written it
	addr := from.Addr().Unmap()
	network, _ := addr.Prefix(min(addr.BitLen(), 64)) // one IPv6 host has a whole /64
	return "address " + network.String()
}
