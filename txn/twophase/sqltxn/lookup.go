package sqltxn

import (
	"context"
	"database/sql"
	"math/rand/v2"
	"time"

	"github.com/coterie-go/coterie/txn"
)

// lookup is the result of a search for decisions.
type lookup struct {
	header                      // read after the rows
	outcomes map[txn.ID]outcome // aborted stands for a missing row, which the cleanup may have deleted
	pending  error              // the reason for a missing outcome; usually the deciding transaction is still open
}

// outcome is unknown for a branch that another table decides.
func (l lookup) outcome(x xid) outcome {
	if x.journal != l.identity {
		return unknown
	}
	return l.outcomes[x.id]
}

// lookUp finds the outcomes of transactions that have inserted their rows.
// An abort leaves no row: its transaction has ended, and no other transaction inserts that ID.
func (t *table) lookUp(ctx context.Context, conn *sql.Conn, ids ...string) (l lookup, err error) {
	var ended []string
	err = t.dialect.autocommit(ctx, conn, func() error {
		ended, l.pending = t.ended(ctx, conn, ids)
		return nil
	})
	if err != nil || len(ended) == 0 {
		return l, err
	}
	commits, err := t.read(ctx, conn, idIn(ended), len(ended))
	// A server can show a commit before it is durable. Suppose that the other branches commit, and then a crash undoes the row.
	// Or suppose that this server is a replaced primary, which lacks the row. Without its synchronous standby it cannot sync.
	if err == nil {
		err = t.sync(ctx, conn)
	}
	if err == nil {
		l.header, err = t.refresh(ctx, conn)
	}
	if err != nil {
		return lookup{}, err
	}
	l.outcomes = map[txn.ID]outcome{}
	for _, id := range ended {
		l.outcomes[txn.ID(id)] = aborted
	}
	for _, r := range commits {
		l.outcomes[txn.ID(r.id)] = committed
	}
	return l, nil
}

// ended returns IDs whose deciding transactions are over, and the reason if it omits any.
func (t *table) ended(ctx context.Context, conn *sql.Conn, ids []string) (ended []string, pending error) {
	if pending = executeAlone(ctx, conn, t.dialect.probe(t.name, ids...)); pending == nil {
		return ids, nil
	}
	// On a slow link the time does not suffice for all. A random order keeps the open transactions from starving the others.
	began := time.Now()
	for _, i := range rand.Perm(len(ids)) {
		if time.Since(began) > responseTimeout/5 {
			break
		}
		if executeAlone(ctx, conn, t.dialect.probe(t.name, ids[i])) == nil {
			ended = append(ended, ids[i])
		}
	}
	return ended, pending
}
