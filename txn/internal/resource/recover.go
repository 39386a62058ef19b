package resource

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// owned is a txn.Recoverer that can tell whether it lists only the transactions of its own node.
type owned interface {
	txn.Recoverer
	ServesOneNode() bool
}

// relist is the time between two looks at the transactions that a shared resource had at the start.
const relist = 10 * time.Second

// Recover lists the prepared transactions of a txn.Recoverer, in the background. The transactions of a resource that serves one
// node go to own. All others may belong to other nodes. They go to shared, which later gets the IDs that have gone.
func (c *Caller) Recover(own func([]txn.ID), shared func(found, gone []txn.ID)) {
	r, ok := coterie.As[txn.Recoverer](c.cfg.Resource)
	if !ok {
		return
	}
	store, ok := coterie.As[owned](c.cfg.Resource)
	servesOneNode := ok && store.ServesOneNode()
	c.calls.wg.Go(func() {
		// A wrapper may add the transactions of a shared database to the list of the store. If the node took them for its own,
		// it could abort a transaction that another node has promised to commit.
		var inStore []txn.ID
		if servesOneNode {
			inStore = c.list(store)
		}
		ours, ids := partition(c.list(r), inStore)
		if len(ours) > 0 {
			own(ours)
		}
		shared(ids, nil)
		begun := time.Now()
		for len(ids) > 0 && backoff.Sleep(c.ctx, relist) == nil {
			var gone []txn.ID
			ids, gone = partition(ids, c.list(r))
			shared(nil, gone)
			if time.Since(begun) < notice.Grace {
				continue // their coordinators may be restarting too
			}
			if len(ids) > 0 && c.notices.Due("prepared") {
				c.cfg.Log.Warn(c.cfg.Protocol+": transactions are prepared since before the start; start their coordinators, or end them by hand",
					"node", c.cfg.Node, "count", len(ids), "first", ids[0])
			}
		}
	})
}

// list leaves out the transactions of other software. It returns nothing after Cancel.
func (c *Caller) list(r txn.Recoverer) (ids []txn.ID) {
	c.repeat("Prepared", "", func() error {
		all, err := r.Prepared(c.ctx)
		if err != nil {
			return err
		}
		for _, id := range all {
			if _, _, _, ok := txnid.Parse(id); ok {
				ids = append(ids, id)
			}
		}
		return nil
	})
	return ids
}

func partition(before, now []txn.ID) (left, gone []txn.ID) {
	present := map[txn.ID]bool{}
	for _, id := range now {
		present[id] = true
	}
	for _, id := range before {
		if present[id] {
			left = append(left, id)
		} else {
			gone = append(gone, id)
		}
	}
	return left, gone
}
