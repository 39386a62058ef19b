package sqltxn

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/internal/backoff"
)

const (
	sweepInterval = time.Second
	warnAge       = time.Minute
	lookupBatch   = 1000 // transactions for one lookup
)

// watch sweeps until Close. One sweep at the start would not do: a server may execute a PREPARE after its sender has given up or died.
func (c *Coordinator) watch(m *member) {
	var busy sync.Map // the homes with a takeOver in progress; a home that is down must not delay the other homes
	for backoff.Sleep(c.lifetime, sweepInterval) == nil {
		for home, stalled := range c.sweep(c.lifetime, m) {
			if _, running := busy.LoadOrStore(home, true); !running {
				c.running.Go(func() {
					defer busy.Delete(home)
					c.takeOver(c.lifetime, m, home, stalled)
				})
			}
		}
		if c.journal != nil && c.journal.checkpointDue() {
			c.checkpoint()
		}
	}
}

func (c *Coordinator) checkpoint() {
	settled := uint64(math.MaxUint64)
	for _, m := range c.members {
		settled = min(settled, m.settled.Load())
	}
	if err := c.journal.checkpoint(settled); err != nil {
		c.log.Error("sqltxn: the journal has failed", "err", err)
	}
}

// sweepAndWait is one round of watch, for Open and Close.
func (c *Coordinator) sweepAndWait(ctx context.Context, m *member) {
	for home, stalled := range c.sweep(ctx, m) {
		c.takeOver(ctx, m, home, stalled)
	}
}

// sweep lists the branches of a database, and ends those whose outcome is known without a table. It returns the branches
// that need a table and were in the previous list too, by their home. Younger branches usually end without help.
func (c *Coordinator) sweep(ctx context.Context, m *member) map[*member][]xid {
	var first uint64
	if c.journal != nil {
		first = c.journal.firstActive()
	}
	previous := m.listed.load().branches
	left, err := m.settle(ctx, anyTable, c.outcome)
	if err == nil || left != nil {
		m.listed.replace(left)
	}
	if err == nil {
		m.settled.Store(first)
	}
	c.report(ctx, cannotEnd, m, err)
	stalled := map[*member][]xid{}
	for _, x := range left {
		home, owner := c.withTable(x.journal), c.withTable(x.table)
		// Two databases of one MySQL server have the same list.
		if home != nil && (owner == m || owner == nil) && slices.Contains(previous, x) {
			stalled[home] = append(stalled[home], x)
		}
		if home == nil || owner == nil {
			c.warnIfOld(m, x, "start the instance with its journal or its databases, or see Resolve", nil)
		}
	}
	return stalled
}

func (c *Coordinator) outcome(x xid) outcome {
	// A server can crash inside a one-phase commit, and recover the branch as prepared. All other branches had prepared by then.
	if x.decides && c.withTable(x.table) != nil {
		return committed
	}
	if !c.ofJournal(x) {
		return unknown
	}
	if m := c.members[x.database]; m != nil && m.participant.prepareWasLost(x) {
		return aborted
	}
	o, _ := c.journal.outcome(x.id)
	return o
}

// takeOver ends branches of any instance by the table of their home. It is safe also while that instance runs.
// If a row is missing because the cleanup has deleted it, then its branch has ended too, and the rollback finds nothing.
func (c *Coordinator) takeOver(ctx context.Context, m, home *member, stalled []xid) {
	for batch := range slices.Chunk(stalled, lookupBatch) {
		var ids []string
		for _, x := range batch {
			ids = append(ids, string(x.id))
		}
		var l lookup
		err := home.atPrimary(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
			l, err = home.table.lookUp(ctx, conn, ids...)
			return err
		})
		if err != nil {
			c.report(ctx, cannotEnd, m, err)
			return
		}
		for _, x := range batch {
			if l.outcomes[x.id] == unknown {
				c.warnIfOld(m, x, "its instance has not decided; close that instance's connections to "+home.name, l.pending)
			}
		}
		if len(l.outcomes) > 0 {
			_, err = m.settle(ctx, anyTable, func(x xid) outcome {
				if l.outcome(x) == aborted && !m.hasTable(x.table) {
					return unknown // the cleanup may have asked another database for this branch
				}
				return l.outcome(x)
			})
			c.report(ctx, cannotEnd, m, err)
		}
	}
}

const cannotEnd = "prepared transactions cannot be listed or ended"

// report counts and logs an error of the background work. It ignores nil.
func (c *Coordinator) report(ctx context.Context, problem string, m *member, err error) {
	if err == nil || ctx.Err() != nil {
		return
	}
	c.failures.Add(1)
	if c.notices.Due(problem + m.name) {
		c.log.Warn("sqltxn: "+problem, "err", err)
	}
}

func (c *Coordinator) warnIfOld(m *member, x xid, advice string, err error) {
	if x.age() > warnAge && c.notices.Due("doubt "+m.name) {
		c.log.Warn("sqltxn: a transaction stays in doubt and holds its locks; "+advice,
			"database", m.name, "id", x.id, "journal", identityName(x.journal), "age", x.age(), "err", err)
	}
}

// listing is the newest list of a database.
type listing struct {
	branches []xid
	at       time.Time
}

// sharedListing is safe for concurrent use.
type sharedListing struct {
	mu      sync.Mutex
	current listing
}

func (s *sharedListing) load() listing {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

func (s *sharedListing) replace(branches []xid) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = listing{slices.Clip(branches), time.Now()}
}

// add notes a branch that has lost its connection. The metrics then show it, also if the pool gives no connection for a list.
func (s *sharedListing) add(x xid) {
	const limit = 1024 // a database may reject each list and each PREPARE for days
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.current.branches) < limit {
		s.current.branches = append(s.current.branches, x)
	}
}
