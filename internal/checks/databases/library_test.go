package databases

import (
	"context"
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/clock"
	"github.com/coterie-go/coterie/crdt"
	"github.com/coterie-go/coterie/crdt/text"
)

// documented returns the first group of each match in a source file of the library.
func documented(t testing.TB, file, pattern string) (found []string) {
	root, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/coterie-go/coterie").Output()
	require.NoError(t, err)
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), file))
	require.NoError(t, err)
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(source), -1) {
		found = append(found, match[1])
	}
	require.NotEmpty(t, found)
	return found
}

const quotedSQL = `"((?:SELECT|INSERT|UPDATE) [^"]*)"`

func TestStatementsOfTheGodoc(t *testing.T) { inEachDeployment(t, "session", runStatementsOfTheGodoc) }

func runStatementsOfTheGodoc(t *testing.T, w *world) {
	w.exec("east", "DROP TABLE IF EXISTS orders, carts", "CREATE TABLE orders (item TEXT)", "CREATE TABLE carts (id INT, items BYTEA)",
		"INSERT INTO carts VALUES (1, NULL)")
	w.exec("west", "DROP TABLE IF EXISTS stock", "CREATE TABLE stock (item TEXT, pieces INT)", "INSERT INTO stock VALUES ('lamp', 5)")
	order, carts := documented(t, "txn/twophase/sqltxn/example_test.go", quotedSQL), documented(t, "stored.go", quotedSQL)
	c := w.open(w.dir)
	for i := range 2 {
		require.NoError(t, c.Run(w.ctx(), both, func(_ context.Context, tx map[string]*sql.Tx) error {
			var cart coterie.Stored[crdt.ORSet[string]]
			require.NoError(t, tx["east"].QueryRow(carts[0], 1).Scan(&cart))
			require.Equal(t, i, cart.V.Len())
			cart.V.Add("a", "lamp")
			require.NoError(t, second(tx["east"].Exec(carts[1], cart, 1)))
			require.NoError(t, second(tx["east"].Exec(order[0], "lamp")))
			return second(tx["west"].Exec(order[1], "lamp"))
		}))
	}
	require.Equal(t, []string{"3"}, w.column("west", "SELECT pieces FROM stock"))
}

// comesBack takes a value through a column of each server.
func comesBack[T any](w *world, fill func(*T)) {
	sent := coterie.Stored[*T]{V: new(T)}
	fill(sent.V)
	want, err := sent.Value()
	require.NoError(w, err)
	for name, placeholder := range map[string]string{"east": "$1", "west": "?"} {
		var back coterie.Stored[*T]
		require.NoError(w, second(w.pools[name].Exec("UPDATE cell SET content = "+placeholder, sent)))
		require.NoError(w, w.pools[name].QueryRow("SELECT content FROM cell").Scan(&back))
		got, err := back.Value()
		require.NoError(w, err)
		require.Equal(w, want, got, "%T in %s", sent.V, name)
	}
}

func TestClocksAndCRDTsAreColumns(t *testing.T) { inEachDeployment(t, "transaction", storeEachType) }

func storeEachType(_ *testing.T, w *world) {
	for name, kind := range map[string]string{"east": "BYTEA", "west": "BLOB"} {
		w.exec(name, "DROP TABLE IF EXISTS cell", "CREATE TABLE cell (content "+kind+")", "INSERT INTO cell VALUES (NULL)")
	}
	const odd = "'\\\x00ü"
	at := clock.Timestamp{Time: 1 << 40, Node: "a"}
	type item struct{ Done crdt.EWFlag }
	comesBack(w, func(v *clock.Timestamp) { *v = at })
	comesBack(w, func(v *clock.Lamport) { v.Tick() })
	comesBack(w, func(v *clock.Vector) { v.Tick("a") })
	comesBack(w, func(v *clock.DotSet) { v.Next("a") })
	comesBack(w, func(v *crdt.GCounter) { v.Inc("a", 200) })
	comesBack(w, func(v *crdt.PNCounter) { v.Add("a", -200) })
	comesBack(w, func(v *crdt.CausalCounter) { v.Add("a", -200) })
	comesBack(w, func(v *crdt.GSet[string]) { v.Add(odd) })
	comesBack(w, func(v *crdt.TwoPhaseSet[string]) { v.Add(odd) })
	comesBack(w, func(v *crdt.LWWSet[string]) { v.Add(at, odd) })
	comesBack(w, func(v *crdt.ORSet[string]) { v.Add("a", odd) })
	comesBack(w, func(v *crdt.RWSet[string]) { v.Add("a", odd) })
	comesBack(w, func(v *crdt.DWFlag) { v.Enable("a") })
	comesBack(w, func(v *crdt.LWWRegister[string]) { v.Set(at, odd) })
	comesBack(w, func(v *crdt.MVRegister[string]) { v.Set("a", odd) })
	comesBack(w, func(v *crdt.LWWMap[string, string]) { v.Put(at, odd, odd) })
	comesBack(w, func(v *crdt.List[string]) { v.Insert("a", 0, odd) })
	comesBack(w, func(v *text.Text) { v.Insert("a", 0, odd) })
	comesBack(w, func(v *crdt.ORMap[string, crdt.Record[item]]) {
		v.Update(odd, crdt.Edit(func(i *item) { i.Done.Enable("a") }))
	})
}
