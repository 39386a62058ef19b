package sqllock_test

import (
	"fmt"

	"github.com/coterie-go/coterie/lock/sqllock"
)

// Copy the statement for your server into a migration.
func ExampleSchema() {
	postgres, mysql := sqllock.Schema("coterie_locks")
	fmt.Println(postgres)
	fmt.Println(mysql)
	// Output:
	// CREATE TABLE IF NOT EXISTS coterie_locks (
	//   name bytea PRIMARY KEY,
	//   token bigint NOT NULL,
	//   holder bigint,
	//   expires timestamptz NOT NULL,
	//   UNIQUE (name, token)
	// )
	// CREATE TABLE IF NOT EXISTS coterie_locks (
	//   name VARBINARY(255) NOT NULL,
	//   kind ENUM('lease', 'fence') NOT NULL,
	//   token BIGINT NOT NULL,
	//   holder BIGINT,
	//   expires DATETIME(6),
	//   checks BIGINT NOT NULL DEFAULT 0,
	//   PRIMARY KEY (name, kind)
	// ) ENGINE = InnoDB
}
