package twophase

import (
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

// Unfinished is an unfinished transaction from the view of one node, in one role.
type Unfinished struct {
	ID          txn.ID
	Coordinator coterie.NodeID
	Phase       Phase
	Since       time.Time        // when the node learned of the transaction, or voting began; zero if before the node's start
	Waiting     []coterie.NodeID // at the coordinator: the nodes that have not voted, or not acknowledged
}

// Status lists the unfinished transactions of a node.
type Status struct {
	ID           coterie.NodeID `metric:"-"`
	Epoch        uint64         `metric:"gauge" help:"The number of this start of the node."`
	Coordinating []Unfinished   `metric:"-"` // the transactions that this node coordinates, sorted by ID
	Taking       []Unfinished   `metric:"-"` // the transactions in which the resource takes part, sorted by ID
	InDoubt      int            `help:"Transactions in which the resource has voted yes and waits for the decision."`
}

// Status returns the unfinished transactions, and the nodes that they wait for.
func (c *Core) Status() Status {
	s := Status{ID: c.cfg.ID, Epoch: c.epoch}
	for _, t := range c.sortedCoords() {
		open := Unfinished{ID: t.id, Coordinator: c.cfg.ID, Phase: t.phase, Since: t.since}
		switch t.phase {
		case Voting:
			open.Waiting = t.waiting(saidNothing)
		case Committing:
			open.Waiting = t.waiting(saidYes)
		default:
		}
		s.Coordinating = append(s.Coordinating, open)
	}
	for _, p := range c.sortedParts() {
		s.Taking = append(s.Taking, Unfinished{ID: p.id, Coordinator: p.coordinator, Phase: p.phase, Since: p.since})
		if p.phase == Prepared {
			s.InDoubt++
		}
	}
	return s
}
