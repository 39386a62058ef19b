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
//
// In PostgreSQL its statements run at READ COMMITTED, regardless of the default. It keeps no session state, so it works behind
// PgBouncer in transaction mode. Its role needs SELECT and UPDATE on both tables, and DELETE on the first.
// If your code changes the search path of pooled connections, write the schema in Table.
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

// open validates o, and chooses the isolation level. Inside Relay it chooses only once.
func (o SQLOutbox) open(ctx context.Context) (outboxDB, error) {
	if err := o.validate(); err != nil {
		return outboxDB{}, err
	}
	r, ok := ctx.Value(relayKey{}).(*relay)
	if !ok {
		return newOutboxDB(ctx, o.DB), nil
	}
	if r.db.pool != o.DB {
		r.db = newOutboxDB(ctx, o.DB)
	}
	return r.db, nil
}

// Pending returns up to 100 rows. If no row has a number, it numbers the oldest rows first.
func (o SQLOutbox) Pending(ctx context.Context) ([]Message, error) {
	db, err := o.open(ctx)
	if err != nil {
		return nil, err
	}
	var found polled
	err = db.run(ctx, func(q querier) (err error) {
		found, err = o.poll(ctx, q)
		return err
	})
	if err != nil || len(found.numbered) > 0 {
		return found.numbered, err
	}
	if r, ok := ctx.Value(relayKey{}).(*relay); ok {
		if err := r.checkCounter(ctx, found.counter); err != nil {
			return nil, err
		}
	}
	if len(found.ids) == 0 {
		return nil, nil
	}
	if err := o.number(ctx, db, found.counter, found.ids); err != nil {
		return nil, err
	}
	err = db.run(ctx, func(q querier) (err error) {
		found.numbered, err = o.numbered(ctx, q)
		return err
	})
	return found.numbered, err
}

// polled has the first rows with a number. If there are none, it has the counter and the ids of the oldest rows.
type polled struct {
	numbered []Message
	counter  uint64
	ids      []int64
}

func (o SQLOutbox) poll(ctx context.Context, q querier) (found polled, err error) {
	found.numbered, err = o.numbered(ctx, q)
	if err != nil || len(found.numbered) > 0 {
		return found, err
	}
	if err := q.QueryRowContext(ctx, "SELECT number FROM "+o.Table+"_counter").Scan(&found.counter); err != nil {
		return found, fmt.Errorf("table %s_counter: %w", o.Table, err)
	}
	found.ids, err = selectAll(ctx, q, "SELECT id FROM "+o.Table+" WHERE number IS NULL ORDER BY id LIMIT 100",
		func(id *int64) []any { return []any{id} })
	return found, err
}

func (o SQLOutbox) numbered(ctx context.Context, q querier) ([]Message, error) {
	query := "SELECT number, number - 1, topic, COALESCE(message_key, ''), body FROM " + o.Table +
		" WHERE number IS NOT NULL ORDER BY number LIMIT 100"
	return selectAll(ctx, q, query, func(m *Message) []any { return []any{&m.Number, &m.Previous, &m.Topic, &m.Key, &m.Body} })
}

// number gives the rows the numbers after last. It does nothing if another relay has moved the counter meanwhile.
func (o SQLOutbox) number(ctx context.Context, db outboxDB, last uint64, ids []int64) error {
	updates := []string{fmt.Sprintf("UPDATE %s_counter SET number = number + %d WHERE number = %d", o.Table, len(ids), last)}
	for _, id := range ids {
		last++
		updates = append(updates, fmt.Sprintf("UPDATE %s SET number = %d WHERE id = %d", o.Table, last, id))
	}
	tx, err := db.begin(ctx)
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
	db, err := o.open(ctx)
	if err != nil {
		return err
	}
	return db.run(ctx, func(q querier) error {
		if db.level == sql.LevelReadCommitted {
			// Each writer locks the counter first. Two DELETEs with different query plans would lock rows in different orders, and deadlock.
			if _, err := q.ExecContext(ctx, "SELECT number FROM "+o.Table+"_counter FOR UPDATE"); err != nil {
				return err
			}
		}
		_, err := q.ExecContext(ctx, fmt.Sprintf("DELETE FROM %s WHERE number <= %d", o.Table, through))
		return err
	})
}

func selectAll[T any](ctx context.Context, q querier, query string, columns func(*T) []any) (all []T, err error) {
	rows, err := q.QueryContext(ctx, query)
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
