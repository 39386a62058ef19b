package sqltxn_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

var orders, stock *sql.DB // from sql.Open: PostgreSQL and MariaDB

// An order and its change of the stock are in both databases, or in neither. The program examples/databases runs on real servers.
func Example() { //nolint:testableexamples // this module has no driver
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	databases := map[string]*sql.DB{"orders": orders, "stock": stock}
	c, err := sqltxn.Open(ctx, sqltxn.Config{Table: "coterie_decisions", Databases: databases, Audit: true, Log: slog.Default()})
	if err != nil {
		log.Panic(err)
	}
	defer c.Close()

	err = c.Run(ctx, []string{"orders", "stock"}, func(ctx context.Context, tx map[string]*sql.Tx) error {
		if _, err := tx["orders"].ExecContext(ctx, "INSERT INTO orders (item) VALUES ($1)", "lamp"); err != nil {
			return err
		}
		_, err := tx["stock"].ExecContext(ctx, "UPDATE stock SET pieces = pieces - 1 WHERE item = ?", "lamp")
		return err
	})
	switch {
	case err == nil, errors.Is(err, txn.ErrNotVisible):
		log.Print("ordered") // after ErrNotVisible, one database shows it later
	case errors.Is(err, coterie.ErrUnknownOutcome):
		log.Print("look for the order before you repeat it: ", err)
	case errors.Is(err, txn.ErrAborted):
		log.Print("nothing happened, so you may repeat it: ", err)
	default:
		log.Print("it did not begin: ", err)
	}
}

// Open names each mistake of a Config before it touches a database.
func ExampleOpen() {
	_, err := sqltxn.Open(context.Background(), sqltxn.Config{})
	fmt.Println(err)
	// Output:
	// sqltxn: Config.Dir is required unless Table is set
	// sqltxn: Config.Databases is required
}
