package benchmarks

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
)

// The root module must not require a database driver, so this test stands here.
func TestStoredInSQLite(t *testing.T) {
	db, err := sql.Open("sqlite3", filepath.Join(t.TempDir(), "db"))
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE TABLE carts (items BLOB, clock BLOB); INSERT INTO carts VALUES (NULL, '0')")
	require.NoError(t, err)

	var phone crdt.ORSet[string]
	var cart coterie.Stored[crdt.ORSet[string]]
	var lamport coterie.Stored[*clock.Lamport]
	milk := phone.Add("phone", "milk")
	for _, delta := range []crdt.ORSet[string]{milk, phone.Add("phone", "tea"), phone.Remove("milk"), milk} {
		require.NoError(t, db.QueryRow("SELECT items, clock FROM carts").Scan(&cart, &lamport))
		cart.V.Merge(delta)
		lamport.V.Tick()
		_, err = db.Exec("UPDATE carts SET items = ?, clock = ?", cart, lamport)
		require.NoError(t, err)
	}
	require.Equal(t, `["tea"]`, cart.V.String())
	require.EqualValues(t, 4, lamport.V.Now())
}
