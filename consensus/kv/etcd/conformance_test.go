package etcd_test

import (
	"errors"
	"testing"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/etcd"
	"github.com/coterie-go/coterie/consensus/kv/kvtest"
)

// conform runs the suite. The function prepare gets the cluster ready for one check, and sets the hooks.
func conform(t *testing.T, c *cluster, prepare func(*kvtest.Store)) {
	t.Helper()
	kvtest.Run(t, kvtest.Config{
		Unsupported: []string{"ExactlyOnce", "Full", "LargeTxn", "RepeatedKey", "Restore", "Rollback", "ShortLease", "Validate"},
		New: func(t *testing.T, cfg kv.Config) (store kvtest.Store, _ error) {
			if cfg.Validate != nil || cfg.MaxBytes != 0 {
				return store, errors.ErrUnsupported
			}
			prepare(&store)
			_, store.Client = c.connect(t, etcd.Config{Prefix: c.prefix()})
			return store, nil
		},
	})
}

func TestConformance(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	conform(t, c, func(store *kvtest.Store) {
		c.start()
		store.StopLeader, store.Replace = func() { c.leader().stop() }, c.replace
	})
}

func TestConformanceWhileTheFirstLeaderIsStopped(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.leader().stop()
	conform(t, c, func(*kvtest.Store) { c.leader() })
}
