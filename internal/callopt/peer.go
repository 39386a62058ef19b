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

type clusterKey struct{}

// ForCluster names the cluster for which the rpc calls of a context are meant. A server of release 7 skips the name.
func ForCluster(ctx context.Context, cluster uint64) context.Context {
	return context.WithValue(ctx, clusterKey{}, cluster)
}

// ClusterOf returns the cluster of [ForCluster], or 0.
func ClusterOf(ctx context.Context) uint64 {
	cluster, _ := ctx.Value(clusterKey{}).(uint64)
	return cluster
}

// MeantClusterKey is the context key of a *uint64 in an rpc handler: the cluster that the caller has named, or 0.
// It does not travel on with the handler's own calls.
type MeantClusterKey struct{}
