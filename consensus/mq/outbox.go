package mq

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"regexp"
)

// SQLOutbox is an Outbox in two tables of PostgreSQL or SQLite. The application inserts topic, message_key and body:
//
//	CREATE TABLE outbox (
//		id          BIGSERIAL PRIMARY KEY, -- SQLite: INTEGER PRIMARY KEY
//		topic       TEXT NOT NULL,
//		message_key TEXT,
//		body        BYTEA,                 -- SQLite: BLOB
//		number      BIGINT UNIQUE
//	);
//	CREATE TABLE outbox_counter (number BIGINT NOT NULL);
//	INSERT INTO outbox_counter VALUES (0);
//
// Transactions do not commit in the order of their ids. Pending gives a row its number when it first sees the row, so a slow
// transaction loses nothing. Correct a rejected row, and do not delete it. If the counter goes back, as after a restore from a
// backup, [Relay] returns an [*OutOfOrderError]. Then set the counter to the Last of that error, and set the number of all rows
// to NULL. Rows that were published after the backup are published again.
type SQLOutbox struct {
	DB    *sql.DB
	Table string // "outbox" or "schema.outbox"; the second table has the suffix "_counter"
}

// The statements hold only the checked table name and integers. So they need no placeholders, which differ between databases.
var tableName = regexp.MustCompile(`^[A-Za-z_]\w*(\.[A-Za-z_]\w*)?$`)

func (o SQLOutbox) validate() error {
	c := checker{owner: "SQLOutbox"}
	c.require(o.DB != nil, "DB", "is required")
	c.require(tableName.MatchString(o.Table), "Table", "is not a plain SQL name")
	return c.err
}

// Pending returns up to 100 rows. If no row has a number, it numbers the oldest rows first.
func (o SQLOutbox) Pending(ctx context.Context) ([]Message, error) {
	if err := o.validate(); err != nil {
		return nil, err
	}
	if messages, err := o.numbered(ctx); err != nil || len(messages) > 0 {
		return messages, err
	}
	var last uint64
	if err := o.DB.QueryRowContext(ctx, "SELECT number FROM "+o.Table+"_counter").Scan(&last); err != nil {
		return nil, fmt.Errorf("table %s_counter: %w", o.Table, err)
	}
	if r, ok := ctx.Value(relayKey{}).(*relay); ok {
		if err := r.checkCounter(ctx, last); err != nil {
			return nil, err
		}
	}
	ids, err := selectAll(ctx, o.DB, "SELECT id FROM "+o.Table+" WHERE number IS NULL ORDER BY id LIMIT 100",
		func(id *int64) []any { return []any{id} })
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	if err := o.number(ctx, last, ids); err != nil {
		return nil, err
	}
	return o.numbered(ctx)
}

func (o SQLOutbox) numbered(ctx context.Context) ([]Message, error) {
	query := "SELECT number, number - 1, topic, COALESCE(message_key, ''), body FROM " + o.Table +
		" WHERE number IS NOT NULL ORDER BY number LIMIT 100"
	return selectAll(ctx, o.DB, query, func(m *Message) []any { return []any{&m.Number, &m.Previous, &m.Topic, &m.Key, &m.Body} })
}

// number gives the rows the numbers after last. It does nothing if another relay has moved the counter meanwhile.
func (o SQLOutbox) number(ctx context.Context, last uint64, ids []int64) error {
	updates := []string{fmt.Sprintf("UPDATE %s_counter SET number = number + %d WHERE number = %d", o.Table, len(ids), last)}
	for _, id := range ids {
		last++
		updates = append(updates, fmt.Sprintf("UPDATE %s SET number = %d WHERE id = %d", o.Table, last, id))
	}
	tx, err := o.DB.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // without effect after Commit
	for _, update := range updates {
		result, err := tx.ExecContext(ctx, update)
		if err != nil {
			return err
		}
		if changed, err := result.RowsAffected(); err != nil || changed == 0 {
			return err
		}
	}
	return tx.Commit()
}

// Remove deletes the rows up to and including a number.
func (o SQLOutbox) Remove(ctx context.Context, through uint64) error {
	if err := o.validate(); err != nil {
		return err
	}
	_, err := o.DB.ExecContext(ctx, fmt.Sprintf("DELETE FROM %s WHERE number <= %d", o.Table, through))
	return err
}

func selectAll[T any](ctx context.Context, db *sql.DB, query string, columns func(*T) []any) (all []T, err error) {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return nil, err
	}
	for err == nil && rows.Next() {
		var row T
		err = rows.Scan(columns(&row)...)
		all = append(all, row)
	}
	return all, errors.Join(err, rows.Err(), rows.Close())
}
