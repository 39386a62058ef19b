package paxoscommit

import (
	"context"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn/internal/shutdown"
)

// Close stops the node in these steps. The first three take at most 2 s together.
//
//  1. Stop voting, and wait up to 250 ms for the prepared transactions to finish.
//  2. Save the records of the finished transactions, and then send their acknowledgements.
//  3. Wait up to 250 ms for a response from the receivers, so that the transport may be closed next.
//  4. Cancel the running calls of the resource, and wait for them.
//
// Close the transport and the journal afterwards. Closing twice is harmless.
func (n *Node) Close() error {
	n.acknowledge()
	n.resource.Cancel()
	defer n.resource.Wait()
	return n.host.Close()
}

// acknowledge does the first three steps of Close.
func (n *Node) acknowledge() {
	ctx, cancel := context.WithTimeout(context.Background(), shutdown.Timeout)
	defer cancel()
	shutdown.Await(ctx, n.host.Do, func(c *Core) bool {
		c.closing = true
		return !c.awaitsOutcome()
	})
	// A closing transport drops its queue. The response to a later question shows that the acknowledgements have left it.
	var receivers []coterie.NodeID
	var question uint64
	err := n.host.Do(ctx, func(now time.Time, c *Core) {
		c.next++ // no earlier question has this number
		question = c.next
		receivers = c.acknowledged.Recent(now)
		for _, id := range receivers {
			c.send(id, &message{kind: kindAsk, id: c.nextID()})
		}
	})
	if err != nil {
		return
	}
	shutdown.Await(ctx, n.host.Do, func(c *Core) bool {
		return !slices.ContainsFunc(receivers, func(id coterie.NodeID) bool { return c.peer(id).answered < question })
	})
}

// awaitsOutcome reports whether a transaction waits for its decision after this node's vote, or for the resource to finish it.
func (c *Core) awaitsOutcome() bool {
	for _, p := range c.parts {
		if p.phase == prepared || p.phase == settling {
			return true
		}
	}
	return false
}
