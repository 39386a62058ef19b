package databases

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/examples/databases/tempserver"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

func TestRunRejectsAnotherTableThanItsBranchesName(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, home string) {
		replace := func(context.Context, map[string]*sql.Tx) error {
			w.exec(home, "DELETE FROM "+decisionTable)
			return nil
		}
		err := c.Run(w.ctx(), homeAt(home), insert("x", replace))
		require.ErrorIs(w, err, txn.ErrAborted)
		require.ErrorContains(w, err, "another database")
		w.await("the new identity", func() bool {
			c.InDoubt(w.ctx())
			return c.Run(w.ctx(), homeAt(home), insert("y")) == nil
		})
		w.endsWith("y")
	})
}

func TestBranchBesideAnEmptiedTableFollowsOnlyACommit(t *testing.T) {
	for _, want := range [][]string{nil, {"x"}} {
		t.Run(fmt.Sprint(want), func(t *testing.T) {
			w := newTableWorld(t)
			w.strand(w.openTable(w.pools), "east", want != nil)
			w.exec("east", "TRUNCATE "+decisionTable)
			c := w.openTable(w.pools)
			if want == nil {
				branches, _ := c.InDoubt(w.ctx())
				require.Len(t, branches, 1)
				require.NoError(t, c.Resolve(w.ctx(), branches[0], false))
			}
			w.endsWith(want...)
		})
	}
}

// A primary that has lost its synchronous standby may have been replaced, and may lack a commit.
func TestPrimaryWithoutItsStandbyAbortsNothing(t *testing.T) {
	w := newTableWorld(t)
	c := w.openTable(w.pools)
	const reload = "SELECT pg_reload_conf()"
	repair := func() { w.exec("east", "ALTER SYSTEM RESET synchronous_standby_names", reload) }
	defer repair()
	w.exec("east", "ALTER SYSTEM SET synchronous_standby_names = absent", reload)
	w.proxies["west"].at("PREPARE ", func(r caught) { r.deliver() })
	require.ErrorIs(t, c.Run(w.ctx(), both, insert("x")), txn.ErrAborted)
	w.await("the lookup", func() bool {
		return len(w.column("east", "SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep'")) > 0
	})
	require.Len(t, w.prepared(), 1)
	repair()
	w.endsWith()
}

// The open transaction stands for a branch that MariaDB has dropped from its list.
func TestDecisionOutlastsAHiddenBranch(t *testing.T) {
	if mysqld != "" {
		t.Skip("MySQL detaches a branch from its connection at PREPARE")
	}
	w := newTableWorld(t)
	require.NoError(t, w.openTable(w.pools).Run(w.ctx(), both, insert("x")))
	ids := w.decisions("east")
	require.Equal(t, ids, w.decisions("west"))
	w.exec("west", "DELETE FROM "+decisionTable+" WHERE id = '"+ids[0]+"'")
	hidden := w.openTransaction("west", "INSERT INTO "+decisionTable+" VALUES ('"+ids[0]+"', 0, '', 0, 0)")
	w.passAnHour("east")
	require.Positive(t, w.openTable(w.pools).Metrics().Failures)
	require.Equal(t, ids, w.decisions("east"))

	require.NoError(t, hidden.Commit())
	w.passAnHour("west")
	w.visit(w.pools)
	require.Empty(t, append(w.decisions("east"), w.decisions("west")...))
}

func TestRecoveryEndsManyTransactionsBesideAnOpenOne(t *testing.T) {
	w := newTableWorld(t)
	w.strand(w.openTable(w.pools), "east", true)
	gid := w.prepared()[0]
	want := []string{"x"}
	var open *sql.Tx
	for i := range 20 {
		id := fmt.Sprintf("%032x", i)
		transfer := "INSERT INTO transfers VALUES ('" + id + "')"
		w.exec("east", "BEGIN", "SET LOCAL ROLE "+ordinaryRole, transfer, "PREPARE TRANSACTION '"+id+gid[strings.Index(gid, "."):]+"'")
		switch decide := "INSERT INTO " + decisionTable + " VALUES ('" + id + "', 0, '', 0, 0)"; {
		case i == 10:
			open = w.openTransaction("west", decide)
		case i%2 == 0:
			w.exec("west", transfer, decide)
			want = append(want, id)
		}
	}
	w.pools["west"] = w.connect("mysql", w.proxiedSource("west")+"?sql_select_limit=2")
	w.visit(w.pools)
	require.Len(t, w.prepared(), 1)
	require.NoError(t, open.Rollback())
	w.openTable(w.pools)
	w.endsWith(want...)
}

func TestRecoveryLeavesAStandbyForThePrimary(t *testing.T) {
	w := newWorld(t)
	w.usePgxpool(1)
	w.demote("east")
	c := w.open(w.dir)
	other, err := tempserver.NewPostgres()
	require.NoError(t, err)
	defer other.Remove()
	w.proxies["east"].target.Store(other.Address())
	w.await("the primary", func() bool { return second(c.InDoubt(w.ctx())) == nil })
}

func TestCleanupPassesAnOpenRowInEachCollation(t *testing.T) {
	for _, collation := range []string{"utf8mb4_general_ci", "utf8mb4_danish_ci", "utf8mb4_bin", "latin1_swedish_ci"} {
		t.Run(collation, func(t *testing.T) {
			w := newTableWorld(t)
			w.exec("west", "ALTER TABLE "+decisionTable+" MODIFY id VARCHAR(32) COLLATE "+collation)
			c := w.openTable(w.pools)
			for i := range 30 {
				require.NoError(t, c.Run(w.ctx(), []string{"west"}, insert(fmt.Sprint(i))))
			}
			defer w.openTransaction("west", fmt.Sprintf("INSERT INTO %s VALUES ('8%031d', 0, '', 0, 0)", decisionTable, 0)).Rollback()
			w.passAnHour("west")
			w.visit(w.pools)
			require.Empty(t, w.decisions("west"))
		})
	}
}

func TestDeletedLabelReturns(t *testing.T) {
	atEachHome(t, func(w *world, c *sqltxn.Coordinator, home string) {
		w.exec(home, "DELETE FROM "+decisionTable+" WHERE id <> 'header'")
		require.NoError(w, second(c.InDoubt(w.ctx())))
		require.NoError(w, c.Run(w.ctx(), homeAt(home), insert("x")))
	})
}
