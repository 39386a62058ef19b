package databases

import (
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"gorm.io/gorm"

	"github.com/coterie-go/coterie/lock"
)

func TestLockCheckWithGORMAndSqlx(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		locks, ctx := w.locks(w.db), w.ctx()
		token := w.acquire(locks, 0).Token()
		for _, prepare := range []bool{false, true} {
			db := w.openGORM(w.pools, prepare)[w.name]
			check := func(token uint64) error {
				return db.Transaction(func(tx *gorm.DB) error { return locks.Check(ctx, tx.Statement.ConnPool, "job", token) })
			}
			require.NoError(w, check(token))
			require.ErrorIs(w, check(token-1), lock.ErrStale)
			require.ErrorContains(w, locks.Check(ctx, db.Statement.ConnPool, "job", token), "needs a transaction")
		}

		tx := sqlx.NewDb(w.db, servers[w.name].Driver).MustBeginTx(ctx, nil)
		defer tx.Rollback()
		require.NoError(w, locks.Check(ctx, tx, "job", token))
		require.ErrorIs(w, locks.Check(ctx, tx, "job", token-1), lock.ErrStale)
	})
}
