package databases

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/lock/sqllock"
)

const workerTTL = 200 * time.Millisecond

// TestLockWorker is a child process of TestLockSurvivesKills. It works until its input closes.
func TestLockWorker(t *testing.T) {
	source := os.Getenv("COTERIE_LOCK_SOURCE")
	if source == "" {
		t.Skip("runs only as a child process")
	}
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(1)
	}()
	db, err := sql.Open(os.Getenv("COTERIE_LOCK_DRIVER"), source)
	require.NoError(t, err)
	for ; ; time.Sleep(20 * time.Millisecond) { // errors are expected, because the server crashes
		if locks, err := sqllock.Open(t.Context(), sqllock.Config{DB: db, TTL: workerTTL}); err == nil {
			lock.Do(t.Context(), locks, "job", lock.Options{}, func(_ context.Context, token uint64) error {
				return holdCarelessly(db, token)
			})
			locks.Close()
		}
	}
}

// holdCarelessly ignores the loss of its lease, so only Check can stop it. First it counts the writes with lower tokens.
// If that number ever changes, a write has committed after this grant.
func holdCarelessly(db *sql.DB, token uint64) error {
	var earlier int
	if err := db.QueryRow(fmt.Sprintf("SELECT count(*) FROM lock_writes WHERE token < %d", token)).Scan(&earlier); err != nil {
		return err
	}
	locks, err := sqllock.Open(context.Background(), sqllock.Config{DB: db}) // a second Client must ask the table
	if err != nil {
		return err
	}
	defer locks.Close()
	_, err = db.Exec(fmt.Sprintf("INSERT INTO lock_grants VALUES (%d, %d, %d, FALSE)", token, earlier, os.Getpid()))
	levels := []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable}
	for i := 0; i < 9 && err == nil; i++ {
		err = writeChecked(db, locks, token, levels[i%len(levels)])
	}
	if errors.Is(err, lock.ErrStale) {
		db.Exec(fmt.Sprintf("UPDATE lock_grants SET rejected = TRUE WHERE token = %d", token))
	}
	return err
}

// writeChecked lingers before and after the check, so that faults strike at both places.
func writeChecked(db *sql.DB, locks *sqllock.Client, token uint64, level sql.IsolationLevel) error {
	tx, err := db.BeginTx(context.Background(), &sql.TxOptions{Isolation: level})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.Exec(fmt.Sprintf("INSERT INTO lock_writes VALUES (%d)", token)); err != nil {
		return err
	}
	time.Sleep(5 * time.Millisecond)
	if err := locks.Check(context.Background(), tx, "job", token); err != nil {
		return err
	}
	time.Sleep(5 * time.Millisecond)
	return tx.Commit()
}

func (w *lockWorld) startWorker(workers map[int]*exec.Cmd) {
	s := servers[w.name]
	source := fmt.Sprintf(w.sourcePattern(w.name), s.Address()) + w.either("&synchronous_commit=off", "")
	cmd := exec.Command(os.Args[0], "-test.run=^TestLockWorker$")
	cmd.Env = append(os.Environ(), "COTERIE_LOCK_DRIVER="+s.Driver, "COTERIE_LOCK_SOURCE="+source)
	cmd.Stderr = os.Stderr
	require.NoError(w, second(cmd.StdinPipe()))
	require.NoError(w, cmd.Start())
	w.Cleanup(func() { killWorker(cmd) })
	workers[cmd.Process.Pid] = cmd
}

func killWorker(cmd *exec.Cmd) {
	cmd.Process.Kill()
	cmd.Wait()
}

// nextHolder waits until a new holder has written, and returns its process.
func (w *lockWorld) nextHolder(workers map[int]*exec.Cmd) (holder *exec.Cmd) {
	newest := w.column(w.name, "SELECT coalesce(max(token), 0) FROM lock_grants")[0]
	w.await("a new holder", func() bool {
		for _, text := range w.column(w.name, "SELECT pid FROM lock_grants WHERE token = (SELECT max(token) FROM lock_writes) AND token > "+newest) {
			pid, _ := strconv.Atoi(text)
			holder = workers[pid]
		}
		return holder != nil
	})
	return holder
}

// Each round kills a holder. Each fourth round also pauses a holder, and each twentieth round crashes the server.
func TestLockSurvivesKills(t *testing.T) {
	rounds := 1
	if os.Getenv("COTERIE_SOAK") != "" {
		rounds = 200
	}
	atEachLockServer(t, func(w *lockWorld) {
		w.exec(w.name, "DROP TABLE IF EXISTS lock_grants, lock_writes", "CREATE TABLE lock_writes (token bigint)",
			"CREATE TABLE lock_grants (token bigint, earlier int, pid int, rejected boolean)")
		workers := map[int]*exec.Cmd{}
		for range 3 {
			w.startWorker(workers)
		}
		random := rand.New(rand.NewPCG(1, 2))
		for round := range rounds {
			if round%4 == 0 {
				paused := w.nextHolder(workers).Process
				require.NoError(w, paused.Signal(syscall.SIGSTOP))
				time.Sleep(2*workerTTL + time.Duration(random.Int64N(int64(workerTTL))))
				require.NoError(w, paused.Signal(syscall.SIGCONT))
			}
			victim := w.nextHolder(workers)
			if round%20 == 19 {
				w.restart(w.name)
			}
			killWorker(victim)
			delete(workers, victim.Process.Pid)
			w.startWorker(workers)
		}
		w.nextHolder(workers)
		for _, cmd := range workers {
			killWorker(cmd)
		}
		count := func(rows string) string { return w.column(w.name, "SELECT count(*) FROM "+rows)[0] }
		w.Log(rounds, "kills,", count("lock_grants"), "grants,", count("lock_writes"), "writes,", count("lock_grants WHERE rejected"), "stale holders")
		require.Equal(w, "0", count("lock_grants g WHERE earlier <> (SELECT count(*) FROM lock_writes w WHERE w.token < g.token)"), "late writes")
		require.Empty(w, w.column(w.name, "SELECT token FROM lock_grants GROUP BY token HAVING count(*) > 1"), "repeated tokens")
	})
}
