// Command databases moves money from PostgreSQL to MariaDB by package sqltxn. Each transfer is in both databases, or in neither.
//
// Without flags it starts both servers in a temporary directory, which needs Debian's packages postgresql and mariadb-server.
// With your own servers, it creates the tables accounts, transfers and coterie_decisions there:
//
//	go run . -postgres postgres://user@host/db -mysql 'user@tcp(host)/db'
//
// The directory recipes has code for GORM and sqlx.
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/coterie-go/coterie/examples/databases/tempserver"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

func main() {
	dir := flag.String("dir", "", "keep the decisions in this directory, and not in a table")
	postgres := flag.String("postgres", "", "the URL of a PostgreSQL database; without any flag the program starts temporary servers")
	mysql := flag.String("mysql", "", "the data source name of a MySQL or MariaDB database")
	flag.Parse()
	var err error
	switch {
	case flag.NFlag() == 0:
		err = runOnTemporaryServers()
	case flag.NFlag() == 3, *postgres != "" && *mysql != "":
		err = run(*dir, *postgres, *mysql)
	default:
		err = errors.New("give -postgres and -mysql together")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func runOnTemporaryServers() error {
	postgres, err := tempserver.NewPostgres()
	if err != nil {
		return err
	}
	defer postgres.Remove()
	maria, err := tempserver.NewMariaDB()
	if err != nil {
		return err
	}
	defer maria.Remove()
	return run("", postgres.Source(), maria.Source())
}

func run(dir, postgresURL, mysqlDSN string) error {
	ctx := context.Background()
	east, err := sql.Open("pgx", postgresURL)
	if err != nil {
		return err
	}
	defer east.Close()
	west, err := sql.Open("mysql", mysqlDSN)
	if err != nil {
		return err
	}
	defer west.Close()
	cfg := sqltxn.Config{Dir: dir, Databases: map[string]*sql.DB{"east": east, "west": west}, Log: slog.Default()}
	if dir == "" {
		cfg.Table = "coterie_decisions"
		cfg.Audit = true
		for _, db := range cfg.Databases {
			if _, err := db.Exec(sqltxn.Schema); err != nil { // a service does this in its migrations
				return err
			}
		}
	}
	// Open comes before the use of other tables, because it releases the locks that a crash has left.
	c, err := sqltxn.Open(ctx, cfg)
	if err != nil {
		return err
	}
	defer c.Close()

	if err := errors.Join(createTables(east, 1), createTables(west, 1)); err != nil {
		return err
	}
	for _, amount := range []int{30, -5000} { // the second transfer fails in the west, after the east has got the money
		switch err := transfer(ctx, c, rand.Text(), 0, amount); {
		case err == nil, errors.Is(err, txn.ErrNotVisible):
			fmt.Println("committed:", amount)
		case errors.Is(err, txn.ErrAborted):
			fmt.Println("nothing happened:", err)
		default:
			return err
		}
	}
	var inEast, inWest int
	const query = "SELECT balance FROM accounts WHERE id = 0"
	if err := errors.Join(east.QueryRow(query).Scan(&inEast), west.QueryRow(query).Scan(&inWest)); err != nil {
		return err
	}
	fmt.Println("east:", inEast, "west:", inWest)
	if inEast+inWest != 2*firstBalance {
		return errors.New("the sum has changed")
	}
	return nil
}

// transfer uses the databases in one order, and has a deadline, because no server sees a deadlock that spans both.
func transfer(ctx context.Context, c *sqltxn.Coordinator, id string, account, amount int) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return c.Run(ctx, []string{"east", "west"}, func(ctx context.Context, tx map[string]*sql.Tx) error {
		if _, err := tx["east"].ExecContext(ctx, "UPDATE accounts SET balance = balance - $1 WHERE id = $2", amount, account); err != nil {
			return err
		}
		if _, err := tx["east"].ExecContext(ctx, "INSERT INTO transfers VALUES ($1)", id); err != nil {
			return err
		}
		if _, err := tx["west"].ExecContext(ctx, "UPDATE accounts SET balance = balance + ? WHERE id = ?", amount, account); err != nil {
			return err
		}
		_, err := tx["west"].ExecContext(ctx, "INSERT INTO transfers VALUES (?)", id)
		return err
	})
}

const firstBalance = 1000

func createTables(db *sql.DB, accounts int) error {
	statements := []string{
		"CREATE TABLE IF NOT EXISTS accounts (id INT PRIMARY KEY, balance INT NOT NULL CHECK (balance >= 0))",
		"CREATE TABLE IF NOT EXISTS transfers (id VARCHAR(40) PRIMARY KEY)",
	}
	for id := range accounts {
		const insert = "INSERT INTO accounts SELECT %[1]d, %[2]d WHERE NOT EXISTS (SELECT 1 FROM accounts WHERE id = %[1]d)"
		statements = append(statements, fmt.Sprintf(insert, id, firstBalance))
	}
	for _, statement := range statements {
		if _, err := db.Exec(statement); err != nil {
			return err
		}
	}
	return nil
}
