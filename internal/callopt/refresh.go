package callopt

import "context"

type refreshKey struct{}

// WithRefresh lets the reader of a watch ask for an early look at a source that is polled. Each value on the channel says
// that the last result may be outdated. It travels in the context, so that it passes through a user's wrapper of the watch.
func WithRefresh(ctx context.Context, requests <-chan struct{}) context.Context {
	return context.WithValue(ctx, refreshKey{}, requests)
}

// Refresh returns the channel of [WithRefresh], or nil.
func Refresh(ctx context.Context) <-chan struct{} {
	requests, _ := ctx.Value(refreshKey{}).(<-chan struct{})
	return requests
}
