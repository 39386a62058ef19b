package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/examples/databases/tempserver"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/twophase/sqltxn"
)

func audited(pools map[string]*sql.DB, log *logbook) sqltxn.Config {
	return sqltxn.Config{Table: decisionTable, Databases: pools, Audit: true, Log: log.logger()}
}

// lostIn returns the IDs that the audit has reported for a database.
func (l *logbook) lostIn(name string) []string {
	return l.find(`level=ERROR .* database=` + name + ` id=(\w+)`)
}

// insertID writes the transaction's ID as a transfer.
func insertID(ctx context.Context, tx map[string]*sql.Tx) error {
	return insert(string(sqltxn.ID(ctx)))(ctx, tx)
}

// backUp copies the files of a server. The returned function puts the copy in their place.
func (w *world) backUp(name string) (restore func()) {
	s := servers[name]
	whileDown := func(script string) {
		s.Kill()
		assert.NoError(w, s.Command("sh", "-c", script).Run())
		require.NoError(w, s.Start())
	}
	whileDown("cp -a data backup")
	return func() { whileDown("rm -r data && mv backup data") }
}

// onlyIn returns the transfers that the other database lacks.
func (w *world) onlyIn(name string) []string {
	others := w.transfers(otherThan(name))
	return slices.DeleteFunc(w.transfers(name), func(id string) bool {
		_, found := slices.BinarySearch(others, id)
		return found
	})
}

func TestAuditNamesTheCommitsThatARestoreHasLost(t *testing.T) {
	for _, name := range both {
		t.Run(name, func(t *testing.T) {
			w := newTableWorld(t)
			var log logbook
			c := w.openConfig(audited(w.pools, &log))
			commitAtEachHome := func() {
				for _, home := range both {
					require.NoError(t, c.Run(w.ctx(), homeAt(home), insertID))
				}
			}
			commitAtEachHome()
			restore := w.backUp(name)
			commitAtEachHome()
			for _, db := range both { // the cleanup deletes all rows so far
				w.passAnHour(db)
			}
			w.visit(w.direct)
			require.Empty(t, w.decisions(name))
			commitAtEachHome()
			if name == "east" { // a branch that only reads has nothing to lose
				require.NoError(t, c.Run(w.ctx(), homeAt("west"), statements("east", "SELECT count(*) FROM accounts")))
			}
			restore()

			split := w.onlyIn(otherThan(name))
			require.Len(t, split, 4)
			require.NoError(t, c.Close())
			require.Equal(t, split, log.lostIn(name))
			require.Empty(t, log.lostIn(otherThan(name)))
			require.EqualValues(t, 4, c.Metrics().LostBranches)
		})
	}
}

// The transaction is decided, but its Run still waits for one database.
func TestAuditCoversARunThatHasNotReturned(t *testing.T) {
	w := newTableWorld(t)
	var log logbook
	c := w.openConfig(audited(w.pools, &log))
	w.proxies["east"].at("COMMIT PREPARED", func(caught) {
		w.exec("east", "ROLLBACK PREPARED '"+w.prepared()[0]+"'")
		w.await("the audit", func() bool { return c.Metrics().LostBranches > 0 })
	})
	require.NoError(t, c.Run(w.ctx(), homeAt("west"), insertID))
	require.Equal(t, w.onlyIn("west"), log.lostIn("east"))
}

// All connections of a quiet instance lead to a lost machine. The audit must get past them before the rows expire.
func TestAuditPassesSilentConnections(t *testing.T) {
	w := newTableWorld(t)
	const idle = 20
	w.pools["west"].SetMaxOpenConns(idle) // so only east has a reserved connection
	var log logbook
	c := w.openConfig(audited(w.pools, &log))
	require.NoError(t, c.Run(w.ctx(), both, insertID))
	for _, name := range both {
		w.pools[name].SetMaxIdleConns(idle)
		for _, conn := range w.takeConnections(w.pools[name], idle-1) {
			conn.Close()
		}
		w.proxies[name].silence()
		w.exec(name, "DELETE FROM "+decisionTable+" WHERE length(id) = 32")
	}
	w.await("the audit", func() bool { return c.Metrics().LostBranches == 2 })
}

// An instance loses its databases for two epochs. Other instances keep cleaning east, but the epoch of west stands still.
func TestAuditWarnsIfRowsExpireWhileItIsInterrupted(t *testing.T) {
	w := newTableWorld(t)
	var log logbook
	c := w.openConfig(audited(w.pools, &log))
	const setEpoch = "UPDATE " + decisionTable + " SET epoch = %d, epoch_began = %s WHERE id = 'header'"
	require.NoError(t, c.Run(w.ctx(), both, insertID))
	first := w.transfers("west")[0]
	w.exec("west", fmt.Sprintf(setEpoch, 3, "0"))
	require.NoError(t, second(c.InDoubt(w.ctx()))) // reads the epoch
	require.NoError(t, c.Run(w.ctx(), both, insertID))
	w.exec("west", "DELETE FROM "+decisionTable+" WHERE length(id) = 32 AND id <> '"+first+"'")
	require.NoError(t, c.Run(w.ctx(), both, insertID))
	w.await("an audit of west", func() bool { return c.Metrics().LostBranches == 1 })

	for _, p := range w.proxies {
		p.down.Store(true)
	}
	w.await("two epochs", func() bool { return c.Metrics().ListAge > 10*time.Second })
	w.exec("east", fmt.Sprintf(setEpoch, 4, "extract(epoch FROM now())"))
	for _, p := range w.proxies {
		p.down.Store(false)
	}
	require.NoError(t, c.Close())
	require.Equal(t, []string{"east commits=3"}, log.find(`interrupted.* database=(\w+ commits=\d+)`))
}

func TestAuditReportsARowOnceAndNoPreparedBranch(t *testing.T) {
	w := newTableWorld(t)
	var log logbook
	c := w.openConfig(audited(w.pools, &log))
	for range 3 {
		require.NoError(t, c.Run(w.ctx(), homeAt("west"), insertID))
	}
	ids := w.transfers("east")
	deleteMarker := func(id string) { w.exec("east", "DELETE FROM "+decisionTable+" WHERE id = '"+id+"'") }
	branch := "'" + ids[2] + " coterie.0000000000000001.0.east'" // no Coordinator ends it
	w.exec("east", "BEGIN", "PREPARE TRANSACTION "+branch)
	defer w.exec("east", "ROLLBACK PREPARED "+branch)
	deleteMarker(ids[2])
	deleteMarker(ids[0])
	w.await("the audit", func() bool { return c.Metrics().LostBranches > 0 })
	deleteMarker(ids[1])
	require.NoError(t, c.Close())
	require.Equal(t, ids[:2], log.lostIn("east"))
}

func TestAuditTakesAnEmptiedTableForNoLoss(t *testing.T) {
	w := newTableWorld(t)
	var log logbook
	c := w.openConfig(audited(w.pools, &log))
	require.NoError(t, c.Run(w.ctx(), both, insertID))
	w.exec("east", "TRUNCATE "+decisionTable)
	c.InDoubt(w.ctx()) // gives the table a new header
	require.NoError(t, c.Close())
	require.Len(t, log.find("cannot check earlier commits.* database=east commits=1"), 1)
	require.Zero(t, c.Metrics().LostBranches)
}

func TestAuditAtCloseWarnsOfADatabaseThatIsDown(t *testing.T) {
	w := newTableWorld(t)
	var log logbook
	c := w.openConfig(audited(w.pools, &log))
	require.NoError(t, c.Run(w.ctx(), []string{"east"}, insertID)) // west has nothing to check
	for _, p := range w.proxies {
		p.down.Store(true)
	}
	require.NoError(t, c.Close())
	require.Equal(t, []string{"east"}, log.find(`before Close" database=(\w+)`))
}

func TestAuditPermitsEachKindOfBranch(t *testing.T) {
	inEachDeployment(t, "session", func(t *testing.T, w *world) {
		for _, name := range both {
			w.exec(name, "DROP TABLE IF EXISTS "+decisionTable, sqltxn.Schema)
		}
		c := w.openConfig(audited(w.pools, new(logbook)))
		const write, readOnly = "UPDATE accounts SET balance = 1", "SET TRANSACTION READ ONLY"
		for _, f := range []work{statements("east", readOnly), statements("east", write, readOnly)} {
			require.NoError(t, c.Run(w.ctx(), homeAt("west"), f))
		}
		require.Empty(t, w.decisions("east"))
		require.NoError(t, c.Run(w.ctx(), homeAt("west"), statements("east", write, "SET LOCAL search_path = ''")))
		require.Len(t, w.decisions("east"), 1)

		tolerant := func(_ context.Context, tx map[string]*sql.Tx) error {
			tx["east"].Exec("SELECT 1/0")
			return nil
		}
		require.ErrorIs(t, c.Run(w.ctx(), homeAt("west"), insert("x", tolerant)), txn.ErrAborted)
		w.endsWith()
	})
}

// newStandby returns an asynchronous replica of east.
func (w *world) newStandby() *tempserver.Server {
	primary := servers["east"]
	s := &tempserver.Server{Driver: primary.Driver, Pattern: primary.Pattern, Crash: primary.Crash}
	require.NoError(w, s.MakeRoom())
	s.Args = slices.Clone(primary.Args)
	for i, arg := range s.Args {
		s.Args[i] = strings.NewReplacer(primary.Dir, s.Dir, primary.Port, s.Port).Replace(arg)
	}
	program, err := filepath.EvalSymlinks(s.Args[0])
	require.NoError(w, err)
	backup := filepath.Join(filepath.Dir(program), "pg_basebackup")
	require.NoError(w, s.Create(backup, "-d", primary.Source(), "-D", "data", "--write-recovery-conf", "--checkpoint=fast"))
	return s
}

// The standby stops receiving some time before the failover. In the second case the cleanup deletes rows meanwhile.
func TestAuditNamesEachTransactionThatAFailoverSplits(t *testing.T) {
	requireSoak(t)
	for _, lag := range []time.Duration{2 * time.Second, time.Minute} {
		t.Run(lag.String(), func(t *testing.T) {
			w := newTableWorld(t)
			standby := w.newStandby()
			atStandby := w.connect("pgx", standby.Source())
			var log logbook
			instances := []*sqltxn.Coordinator{w.openConfig(audited(w.pools, &log)), w.openConfig(audited(w.pools, &log))}
			awaitCommits, stop := w.load(instances)
			defer stop()
			awaitCommits()
			require.NoError(t, second(atStandby.Exec("ALTER SYSTEM SET primary_conninfo = ''")))
			require.NoError(t, second(atStandby.Exec("SELECT pg_reload_conf()")))
			time.Sleep(lag)

			servers["east"].Remove()
			servers["east"] = standby
			w.direct["east"] = atStandby
			w.proxies["east"].target.Store(standby.Address())
			w.exec("east", "SELECT pg_promote()")
			awaitCommits()
			stop()
			w.awaitIdle()

			split := w.onlyIn("west")
			require.NotEmpty(t, split)
			require.Empty(t, w.onlyIn("east"))
			lost := func() int { return int(instances[0].Metrics().LostBranches + instances[1].Metrics().LostBranches) }
			w.await("the audit", func() bool { return lost() >= len(split) })
			require.True(t, slices.Equal(split, log.lostIn("east")), "%d are split, and %d are reported", len(split), lost())
			require.Empty(t, log.lostIn("west"))
			t.Log(len(split), "of", len(w.transfers("west")), "transactions are split, and the audit names each")
		})
	}
}

// load keeps eight callers busy on each Coordinator, with both homes.
func (w *world) load(instances []*sqltxn.Coordinator) (awaitCommits, stop func()) {
	for _, db := range w.pools {
		db.SetMaxIdleConns(8 * len(instances))
	}
	var commits atomic.Int64
	var stopped atomic.Bool
	var callers sync.WaitGroup
	for i := range 8 * len(instances) {
		callers.Go(func() {
			for !stopped.Load() {
				err := instances[i/8].Run(w.ctx(), homeAt(both[i%2]), insertID)
				if errors.Is(err, txn.ErrAborted) {
					time.Sleep(50 * time.Millisecond) // a server is down
				} else if assert.NoError(w, err) {
					commits.Add(1)
				}
			}
		})
	}
	awaitCommits = func() {
		target := commits.Load() + 500
		w.await("further commits", func() bool { return commits.Load() >= target })
	}
	return awaitCommits, func() {
		stopped.Store(true)
		callers.Wait()
	}
}

func TestSemisynchronousMariaDBNeedsAfterSync(t *testing.T) {
	if mysqld != "" {
		t.Skip("MySQL waits for its replica at XA PREPARE")
	}
	w := newTableWorld(t)
	warnings := func() int {
		var log logbook
		w.openConfig(audited(w.pools, &log)).Close()
		w.openConfig(sqltxn.Config{Dir: w.dir, Databases: w.pools, Log: log.logger()}).Close()
		return len(log.find("AFTER_SYNC"))
	}
	require.Zero(t, warnings(), "replication is off")
	w.restart("west", "--log-bin=bin", "--sync-binlog=1", "--server-id=1", "--rpl-semi-sync-master-enabled", "--rpl-semi-sync-master-timeout=1")
	defer func() { // after a kill, the server would need its binary log to start
		w.exec("west", "SHUTDOWN")
		<-servers["west"].Ended
		w.restart("west")
	}()
	require.Equal(t, 2, warnings())
	const set = "SET GLOBAL rpl_semi_sync_master_"
	w.exec("west", set+"wait_point = AFTER_SYNC")
	require.Zero(t, warnings())

	c := w.open(w.dir)
	w.exec("west", set+"enabled = 0", set+"timeout = 60000", set+"enabled = 1") // no replica will acknowledge
	result := make(chan error)
	go func() { result <- c.Run(w.ctx(), both, insert("x")) }()
	w.await("a PREPARE that waits", func() bool {
		return len(w.column("west", "SELECT id FROM information_schema.processlist WHERE info LIKE 'XA PREPARE%' AND state LIKE '%semi-sync%'")) > 0
	})
	require.Empty(t, w.transfers("east"))
	w.exec("west", set+"enabled = 0")
	require.NoError(t, <-result)
}

func TestRetiredDatabaseLeavesNothingBehind(t *testing.T) {
	w := newTableWorld(t)
	c := w.openTable(w.pools)
	require.NoError(t, c.Run(w.ctx(), homeAt("east"), insert("earlier")))
	w.strand(c, "east", true)
	passTime := func(pools map[string]*sql.DB) {
		for _, name := range both {
			w.passAnHour(name)
		}
		w.visit(pools)
	}
	passTime(map[string]*sql.DB{"east": w.pools["east"]}) // west is removed too early
	require.Len(t, w.prepared(), 1)
	require.Len(t, w.decisions("east"), 1)

	w.openTable(w.pools)
	w.endsWith("earlier", "x")
	passTime(w.pools)
	require.Empty(t, w.decisions("east"))
}
