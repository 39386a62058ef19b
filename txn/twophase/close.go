package twophase

import (
	"context"
	"time"

	"github.com/coterie-go/coterie/txn/internal/shutdown"
)

// Close stops the node in these steps. The first three take at most 2 s together.
//
//  1. Stop voting, and wait up to 250 ms for the prepared transactions to finish.
//  2. Save the records of the finished transactions, and then send their acknowledgements.
//  3. Wait up to 250 ms for a response from their coordinators, so that the transport may be closed next.
//  4. Cancel the running calls of the resource, and wait for them.
//
// Close the transport and the journal afterwards. The next start aborts the undecided transactions that the node
// coordinates. Closing twice is harmless.
//
// A coordinator repeats its decision until it has an acknowledgement. It records acknowledgements with its next sync or its Close,
// so a crash can lose them. If a coordinator's [Node.Status] still waits for a retired participant, start that participant again.
func (n *Node) Close() error {
	n.acknowledge()
	n.resource.Cancel()
	err := n.host.Close()
	n.resource.Wait()
	return err
}

// acknowledge does the first three steps of Close.
func (n *Node) acknowledge() {
	ctx, cancel := context.WithTimeout(context.Background(), shutdown.Timeout)
	defer cancel()
	shutdown.Await(ctx, n.host.Do, func(core *Core) bool {
		core.closing = true
		return !core.awaitsOutcome()
	})
	// This call runs in a later round of the host, so the transport has the acknowledgements by then.
	var coordinators []member
	err := n.host.Do(ctx, func(now time.Time, core *Core) {
		for _, node := range core.acknowledged.Recent(now) {
			coordinators = append(coordinators, member{node: node})
		}
	})
	if err != nil {
		return
	}
	// A closing transport drops its queue. The response to a later question shows that the acknowledgements have left it.
	ctx, cancel = context.WithTimeout(ctx, shutdown.Grace)
	defer cancel()
	n.incarnationProbe.ask(ctx, coordinators, false)
}

// awaitsOutcome reports whether a transaction with this node's vote waits for its decision, or for the resource's Commit.
func (c *Core) awaitsOutcome() bool {
	for p := range c.part.Values() {
		if p.phase == Prepared || p.phase == Committing {
			return true
		}
	}
	return false
}
