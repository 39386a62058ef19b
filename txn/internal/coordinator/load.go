package coordinator

import (
	"fmt"
	"sync"

	"github.com/coterie-go/coterie"
)

// Load counts the unfinished transactions of each participant. A bound on their sum would let one dead participant stop
// the transactions of all others. The zero value is empty. A Load is not safe for concurrent use.
type Load struct {
	open map[coterie.NodeID]int
}

// Check returns coterie.ErrOverloaded if one of the participants has reached the limit.
func (l *Load) Check(participants []coterie.NodeID, limit int) error {
	for _, n := range participants {
		if l.open[n] >= limit {
			return overloaded(n, l.open[n])
		}
	}
	return nil
}

func overloaded(n coterie.NodeID, open int) error {
	return fmt.Errorf("%d open transactions of participant %q reach Config.MaxOpen: %w", open, n, coterie.ErrOverloaded)
}

// Add counts one transaction for each participant.
func (l *Load) Add(participants ...coterie.NodeID) {
	if l.open == nil {
		l.open = make(map[coterie.NodeID]int)
	}
	for _, n := range participants {
		l.open[n]++
	}
}

// Remove reverses Add.
func (l *Load) Remove(participants ...coterie.NodeID) {
	for _, n := range participants {
		if l.open[n] > 1 {
			l.open[n]--
		} else {
			delete(l.open, n)
		}
	}
}

// Calls is a Load of the calls of Run in progress. The zero value is empty. It is safe for concurrent use.
type Calls struct {
	mu   sync.Mutex
	load Load
}

// Enter counts a call, or returns the error of [Load.Check].
func (c *Calls) Enter(participants []coterie.NodeID, limit int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	err := c.load.Check(participants, limit)
	if err == nil {
		c.load.Add(participants...)
	}
	return err
}

// Leave ends a call that has entered.
func (c *Calls) Leave(participants []coterie.NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.load.Remove(participants...)
}
