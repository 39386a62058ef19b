package databases

import (
	"context"
	"database/sql"
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"
	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/text"
	"github.com/coterie-go/coterie/examples/databases/recipes"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

func (w *world) openGORM(pools map[string]*sql.DB, prepare bool) map[string]*gorm.DB {
	opened := map[string]*gorm.DB{}
	for name, dialect := range map[string]gorm.Dialector{
		"east": postgres.New(postgres.Config{Conn: pools["east"]}),
		"west": mysql.New(mysql.Config{Conn: pools["west"]}),
	} {
		db, err := gorm.Open(dialect, &gorm.Config{Logger: logger.Discard, PrepareStmt: prepare})
		require.NoError(w, err)
		opened[name] = db
	}
	return opened
}

// newWorldOfCarts has ordinary roles. Each database has an outbox and the empty cart 1.
func newWorldOfCarts(t *testing.T) *world {
	w := newTableWorld(t)
	note := coterie.Stored[*text.Text]{V: new(text.Text)}
	note.V.Insert("a", 0, "gift")
	for name, db := range w.openGORM(w.direct, false) {
		w.createOutbox(name)
		w.exec(name, "DROP TABLE IF EXISTS carts")
		require.NoError(t, db.AutoMigrate(&recipes.CartRow{}))
		require.NoError(t, db.Create(&recipes.CartRow{ID: 1, Note: note}).Error)
	}
	return w
}

func deltaWith(item string) crdt.ORSet[string] {
	var set crdt.ORSet[string]
	return set.Add(coterie.NodeID(item), item)
}

// commitAndAbort adds a lamp to both carts with a directory, and a desk with a table. Each mode also aborts a vase.
func (w *world) commitAndAbort(add func(ctx context.Context, name string, tx *sql.Tx, item string) error) {
	try := func(c *sqltxn.Coordinator, item string, result error) error {
		return c.Run(w.ctx(), both, func(ctx context.Context, tx map[string]*sql.Tx) error {
			for _, name := range both {
				if err := add(ctx, name, tx[name], item); err != nil {
					return err
				}
			}
			return result
		})
	}
	for item, c := range map[string]*sqltxn.Coordinator{"lamp": w.open(w.dir), "desk": w.openTable(w.pools)} {
		require.NoError(w, try(c, item, nil))
		err := try(c, "vase", io.EOF)
		require.ErrorIs(w, err, txn.ErrAborted)
		require.ErrorIs(w, err, io.EOF)
	}
}

// requireCarts demands these items in both carts, and one message for each item.
func (w *world) requireCarts(items ...string) {
	for _, name := range both {
		var cart recipes.CartRow
		require.NoError(w, w.direct[name].QueryRow("SELECT items, note FROM carts").Scan(&cart.Items, &cart.Note))
		require.Equal(w, "gift", cart.Note.V.String())
		require.ElementsMatch(w, items, slices.Collect(cart.Items.V.All()), name)
		broker := w.startRelays(1, mq.SQLOutbox{DB: w.pools[name], Table: "outbox"})
		require.Equal(w, slices.Repeat([]string{"1changed"}, len(items)), w.published(name, broker), name)
	}
}

func TestRecipeForGORM(t *testing.T) {
	for label, prepare := range map[string]bool{"default": false, "PrepareStmt": true} {
		t.Run(label, func(t *testing.T) {
			w := newWorldOfCarts(t)
			dbs := w.openGORM(w.pools, prepare)
			nest := func(db *gorm.DB, item string, result error) error {
				return db.Transaction(func(tx *gorm.DB) error { return errors.Join(recipes.AddWithGORM(tx, 1, deltaWith(item)), result) })
			}
			w.commitAndAbort(func(ctx context.Context, name string, tx *sql.Tx, item string) error {
				session := recipes.GORMTx(ctx, dbs[name], tx)
				require.NoError(t, nest(session, "nested "+item, nil))
				require.EqualError(t, nest(session, "undone "+item, io.EOF), io.EOF.Error())
				return recipes.AddWithGORM(session, 1, deltaWith(item))
			})
			for _, db := range dbs {
				require.NoError(t, nest(db, "local", nil))
			}
			w.requireCarts("lamp", "nested lamp", "desk", "nested desk", "local")
		})
	}
}

func TestRecipeForSqlx(t *testing.T) {
	w := newWorldOfCarts(t)
	dbs := map[string]*sqlx.DB{"east": sqlx.NewDb(w.pools["east"], "pgx"), "west": sqlx.NewDb(w.pools["west"], "mysql")}
	w.commitAndAbort(func(ctx context.Context, name string, tx *sql.Tx, item string) error {
		return recipes.AddWithSqlx(ctx, recipes.SqlxTx(dbs[name], tx), 1, deltaWith(item))
	})
	for _, db := range dbs {
		tx := db.MustBeginTx(w.ctx(), nil)
		require.NoError(t, recipes.AddWithSqlx(w.ctx(), tx, 1, deltaWith("local")))
		require.NoError(t, tx.Commit())
	}
	w.requireCarts("lamp", "desk", "local")
}
