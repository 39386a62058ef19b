package sqllock_test

import (
	"context"
	"fmt"

	"github.com/coterie-go/coterie/lock/sqllock"
)

// Open names each mistake in a Config before it uses the database.
func ExampleOpen() {
	_, err := sqllock.Open(context.Background(), sqllock.Config{Table: "my-locks"})
	fmt.Println(err)
	// Output:
	// sqllock: Config.DB is required
	// sqllock: Config.Table "my-locks" must be an unquoted name or schema.name
}
