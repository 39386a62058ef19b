package consensus

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// A Proposer must know the Config.SessionTTL of the node that has opened its session. Replica.OpenSession returns only an id,
// and users wrap that method. So the TTL returns through the context. In a response, it follows the id.

// wantTTL is the body of a verbOpen whose caller can read a TTL. Releases 1 to 4 ignore the body, and send only the id.
const wantTTL = "ttl"

type ttlKey struct{}

// withTTLReport returns a context for OpenSession, and a function that returns the reported TTL, or 0 without a report.
func withTTLReport(ctx context.Context) (_ context.Context, reported func() time.Duration) {
	ttl := new(atomic.Int64) // a user's Replica may ask several nodes at once
	return context.WithValue(ctx, ttlKey{}, ttl), func() time.Duration { return time.Duration(ttl.Load()) }
}

func reportTTL(ctx context.Context, ttl time.Duration) {
	if report, ok := ctx.Value(ttlKey{}).(*atomic.Int64); ok {
		report.Store(int64(ttl))
	}
}

// serveOpen responds to a verbOpen with the id in decimal digits. On request the TTL follows, as in "17 1h0m0s".
func serveOpen(ctx context.Context, replica Replica, request []byte) ([]byte, error) {
	ctx, ttl := withTTLReport(ctx)
	id, err := replica.OpenSession(ctx)
	if string(request) == wantTTL {
		return fmt.Appendf(nil, "%d %v", id, ttl()), err
	}
	return strconv.AppendUint(nil, id, 10), err
}

// decodeSession returns the id in a response of serveOpen, and reports the TTL.
func decodeSession(ctx context.Context, response []byte) (uint64, error) {
	digits, rest, hasTTL := strings.Cut(string(response), " ")
	id, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("consensus: session id: %w", err)
	}
	if hasTTL {
		ttl, err := time.ParseDuration(rest)
		if err != nil {
			return 0, fmt.Errorf("consensus: session TTL: %w", err)
		}
		reportTTL(ctx, ttl)
	}
	return id, nil
}
