package callopt

import "context"

type peerKey struct{}

// WithPeer names the caller of an HTTPS request by its verified certificate, for package access.
func WithPeer(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, peerKey{}, name)
}

// PeerOf returns the name of [WithPeer], or "".
func PeerOf(ctx context.Context) string {
	name, _ := ctx.Value(peerKey{}).(string)
	return name
}
