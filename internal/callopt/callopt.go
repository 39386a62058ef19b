// Package callopt carries options of one call between packages, in the call's context. coterie.Replica gets no new
// methods, and a context also passes through a user's wrapper of a replica. A replica may ignore each option.
package callopt

import (
	"context"
	"time"
)

type (
	forwardKey struct{}
	probeKey   struct{}
)

// Forward permits a follower to pass a plain Propose on to the leader. The call remains one try.
func Forward(ctx context.Context) context.Context { return context.WithValue(ctx, forwardKey{}, true) }

// Forwards reports whether the context comes from [Forward].
func Forwards(ctx context.Context) bool { return ctx.Value(forwardKey{}) != nil }

// Probe names a cheap query that does not wait. During a waiting read, a remote client uses it to check the replica.
func Probe(ctx context.Context, query []byte) context.Context {
	return context.WithValue(ctx, probeKey{}, query)
}

// ProbeOf returns the query of [Probe], or nil.
func ProbeOf(ctx context.Context) []byte {
	query, _ := ctx.Value(probeKey{}).([]byte)
	return query
}

// Progress asks a watch of package kv for its position: first at once, and then after each response of the replica.
// Such a watch holds no events back, so it may end inside a revision. The caller must mark an incomplete revision.
type Progress struct {
	Every time.Duration // the longest wait for a response
	// Report gets the next revision that may still have an event. It returns false to end the watch.
	Report func(revision uint64) bool
}

// ProgressKey is the context key of a Progress.
type ProgressKey struct{}

// SentKey is the context key of an *atomic.Bool. An rpc.Endpoint sets it when an at-most-once request has stopped waiting for the link.
type SentKey struct{}
