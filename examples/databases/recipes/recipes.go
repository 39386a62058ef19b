// Package recipes shows GORM and sqlx with sqltxn, coterie.Stored and mq.SQLOutbox. Copy the parts that your service needs.
package recipes

import (
	"context"
	"database/sql"
	"strconv"

	"github.com/jmoiron/sqlx"
	"gorm.io/gorm"
	"gorm.io/gorm/clause"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/text"
)

// GORMTx returns a session of db that runs in a transaction of sqltxn. Put the result of db.DB() into Config.Databases.
//
//	err := c.Run(ctx, names, func(ctx context.Context, tx map[string]*sql.Tx) error {
//		return AddWithGORM(GORMTx(ctx, orders, tx["orders"]), 1, delta)
//	})
//
// GORM skips its default transaction, and Transaction uses a savepoint. Do not call Begin, Commit or Rollback.
// PrepareStmt in gorm.Config has no effect on this session. Do not set it in a later gorm.Session.
func GORMTx(ctx context.Context, db *gorm.DB, tx *sql.Tx) *gorm.DB {
	session := db.WithContext(ctx) // copies the Statement, so db does not change
	session.Statement.ConnPool = tx
	return session
}

// SqlxTx adapts a transaction of sqltxn to functions such as sqlx.GetContext. Put db.DB into Config.Databases.
//
//	err := c.Run(ctx, names, func(ctx context.Context, tx map[string]*sql.Tx) error {
//		return AddWithSqlx(ctx, SqlxTx(orders, tx["orders"]), 1, delta)
//	})
//
// The setting db.Unsafe does not carry over. sqlx.NamedExecContext ignores a custom db.Mapper here, so call BindNamed instead.
func SqlxTx(db *sqlx.DB, tx *sql.Tx) sqlx.ExtContext {
	return sqlxBranch{&sqlx.Tx{Tx: tx, Mapper: db.Mapper}, db}
}

// sqlxBranch takes the placeholders from db. A bare sqlx.Tx lacks the driver's name, and would send "?" to PostgreSQL.
type sqlxBranch struct {
	*sqlx.Tx
	db *sqlx.DB
}

func (b sqlxBranch) DriverName() string         { return b.db.DriverName() }
func (b sqlxBranch) Rebind(query string) string { return b.db.Rebind(query) }

func (b sqlxBranch) BindNamed(query string, arg any) (string, []any, error) {
	return b.db.BindNamed(query, arg)
}

// CartRow has CRDTs as columns. Without the type tag, GORM rejects a Stored that holds a pointer. sqlx needs no tag.
type CartRow struct {
	ID    int
	Items coterie.Stored[crdt.ORSet[string]] `gorm:"type:bytes"`
	Note  coterie.Stored[*text.Text]         `gorm:"type:bytes"`
}

// TableName is for GORM.
func (CartRow) TableName() string { return "carts" }

// OutboxRow is a message for mq.SQLOutbox. It has no field for the column number, which must stay NULL for the relay.
// Create the tables by the DDL in the godoc of SQLOutbox, and not by AutoMigrate.
type OutboxRow struct {
	Topic      string
	MessageKey string `db:"message_key"`
	Body       []byte
}

// TableName is for GORM.
func (OutboxRow) TableName() string { return "outbox" }

// AddWithGORM merges a delta into a cart, and writes a message. tx comes from GORMTx, or from GORM's own Transaction.
func AddWithGORM(tx *gorm.DB, id int, delta crdt.ORSet[string]) error {
	var cart CartRow
	if err := tx.Clauses(clause.Locking{Strength: "UPDATE"}).Take(&cart, id).Error; err != nil {
		return err
	}
	cart.Items.V.Merge(delta)
	if err := tx.Save(&cart).Error; err != nil {
		return err
	}
	return tx.Create(&OutboxRow{Topic: "t", MessageKey: strconv.Itoa(id), Body: []byte("changed")}).Error
}

// AddWithSqlx merges a delta into a cart, and writes a message. tx comes from SqlxTx, or from sqlx's own BeginTxx.
func AddWithSqlx(ctx context.Context, tx sqlx.ExtContext, id int, delta crdt.ORSet[string]) error {
	var cart CartRow
	if err := sqlx.GetContext(ctx, tx, &cart, tx.Rebind("SELECT id, items, note FROM carts WHERE id = ? FOR UPDATE"), id); err != nil {
		return err
	}
	cart.Items.V.Merge(delta)
	if _, err := sqlx.NamedExecContext(ctx, tx, "UPDATE carts SET items = :items WHERE id = :id", cart); err != nil {
		return err
	}
	message := OutboxRow{Topic: "t", MessageKey: strconv.Itoa(id), Body: []byte("changed")}
	_, err := sqlx.NamedExecContext(ctx, tx, "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, :message_key, :body)", message)
	return err
}
