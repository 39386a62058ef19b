package consensus

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
)

// Each request of a Client names its cluster, and the server compares that name before the replica sees the request. A check at
// the time of connecting would miss an address that later leads elsewhere. A request without a name passes, as from release 7.

// noCluster is the name in the requests of a Client that has no cluster yet. Only a replica without an identity serves them.
const noCluster = math.MaxUint64

// errOtherCluster is the rejection of a request for another cluster. At a Client it becomes an otherClusterError.
var errOtherCluster = errors.New("the replica is not in the client's cluster")

// clusterCheck rejects the requests for another cluster than the replica's. It is safe for concurrent use.
type clusterCheck struct {
	replica coterie.Replica
	// last is the replica's cluster at its last Status. It saves that call, which is a round trip if the replica is a Client.
	// A running node changes its cluster only by a recovery, which continues the same data.
	last atomic.Uint64
}

func (c *clusterCheck) status() coterie.Status {
	status := c.replica.Status()
	c.last.Store(status.Cluster)
	return status
}

func (c *clusterCheck) admit(meant uint64) error {
	if meant == 0 || meant == c.last.Load() {
		return nil
	}
	switch own := c.status().Cluster; {
	case own == meant, own == 0 && meant == noCluster:
		return nil
	// The node may be about to join another cluster, and would pass the request on to that cluster's leader.
	case own == 0:
		return fmt.Errorf("%w, %016x: it has no cluster yet", errOtherCluster, meant)
	case meant == noCluster:
		return fmt.Errorf("%w: it belongs to %016x, and the client has not chosen a cluster", errOtherCluster, own)
	default:
		return fmt.Errorf("%w, %016x: it belongs to %016x; check its address", errOtherCluster, meant, own)
	}
}

// admitRPC is admit for the context of an rpc handler.
func (c *clusterCheck) admitRPC(ctx context.Context) error {
	if meant, ok := ctx.Value(callopt.MeantClusterKey{}).(*uint64); ok {
		return c.admit(*meant)
	}
	return nil
}

// otherClusterError is the error of a Client for a rejection by a clusterCheck. Nothing was done, and another replica may serve.
type otherClusterError struct{ text string }

func (e otherClusterError) Error() string { return e.text }

func (otherClusterError) Unwrap() error { return errUnreachable }

func isOtherCluster(err error) bool {
	_, ok := errors.AsType[otherClusterError](err)
	return ok
}
