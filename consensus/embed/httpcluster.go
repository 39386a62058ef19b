package embed

import (
	"fmt"
	"net/http"

	"github.com/coterie-go/coterie"
)

// headerCluster has the identity of a cluster, as in Status.Cluster.
const headerCluster = "Coterie-Cluster"

// checkCluster rejects a request that names another cluster. It names this node's cluster in the response of /healthz.
func (n *Node) checkCluster(w http.ResponseWriter, r *http.Request) error {
	meant := r.Header.Get(headerCluster)
	if meant == "" && r.URL.Path != "/healthz" {
		return nil
	}
	own := "none"
	if cluster := n.raft.Status().Cluster; cluster != 0 {
		own = fmt.Sprintf("%016x", cluster)
		w.Header().Set(headerCluster, own)
	}
	if meant != "" && meant != own {
		return fmt.Errorf("embed: the request is for the cluster %.16q, and the cluster of node %s is %s; check the address: %w",
			meant, n.cfg.ID, own, coterie.ErrNotLeader)
	}
	return nil
}
