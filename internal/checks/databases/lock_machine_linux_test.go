package databases

import (
	"context"
	"database/sql"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
)

// losablePool returns a pool with one connection and without a proxy. After lose, its socket drops each packet, as a lost machine does.
func (w *lockWorld) losablePool(settings string) (db *sql.DB, lose func()) {
	cfg, err := pgx.ParseConfig(servers["east"].Source() + "&" + settings)
	require.NoError(w, err)
	var socket *net.TCPConn
	cfg.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, network, address)
		if socket == nil {
			socket, _ = conn.(*net.TCPConn)
		}
		return conn, err
	}
	db = stdlib.OpenDB(*cfg)
	w.Cleanup(func() { db.Close() })
	require.NoError(w, db.Ping())
	return db, func() {
		raw, err := socket.SyscallConn()
		require.NoError(w, err)
		require.NoError(w, raw.Control(func(fd uintptr) {
			require.NoError(w, syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 1)) // sends a delayed ACK now
			require.NoError(w, syscall.AttachLsf(int(fd), []syscall.SockFilter{{Code: syscall.BPF_RET | syscall.BPF_K}}))
		}))
	}
}

// succeed waits for the lock of a holder whose lease has expired.
func (w *lockWorld) succeed() {
	w.expire()
	ctx, cancel := context.WithTimeout(w.Context(), 2*time.Minute)
	defer cancel()
	began := time.Now()
	require.NoError(w, second(w.locks(w.pools["east"]).Acquire(ctx, "job", lock.Options{})))
	w.Log("the successor has waited for", time.Since(began))
}

func TestLockPassesTheTransactionOfALostMachine(t *testing.T) {
	requireSoak(t)
	w := newLockWorld(t, "east")
	locks := w.locks(w.db)
	var lose func()
	w.db, lose = w.losablePool("")
	tx := w.checked(locks, w.acquire(locks, 0))
	lose()
	w.succeed()
	w.breakOff(tx)
}

func TestLockPassesAResponseToALostMachineAfterTheUserTimeout(t *testing.T) {
	requireSoak(t)
	w := newLockWorld(t, "east")
	locks := w.locks(w.db)
	var lose func()
	w.db, lose = w.losablePool("tcp_user_timeout=2000")
	tx := w.checked(locks, w.acquire(locks, 0))
	lose()
	w.breakOff(tx) // the request still leaves, and the response is dropped
	w.succeed()
}

// breakOff ends a transaction of a lost machine in this process only.
func (w *lockWorld) breakOff(tx *sql.Tx) {
	ctx, cancel := context.WithTimeout(w.Context(), time.Second)
	defer cancel()
	require.Error(w, second(tx.ExecContext(ctx, "SELECT 1")))
}

func TestLockHolderThatReadsSlowlyKeepsItsTransaction(t *testing.T) {
	requireSoak(t)
	w := newLockWorld(t, "east")
	locks := w.locks(w.db)
	w.db, _ = w.losablePool("")
	tx := w.checked(locks, w.acquire(locks, 0))
	rows, err := tx.Query("SELECT repeat('x', 1000) FROM generate_series(1, 100000)")
	require.NoError(t, err)
	time.Sleep(time.Minute) // with a full receive buffer
	count := 0
	for rows.Next() {
		count++
	}
	require.NoError(t, rows.Err())
	require.Equal(t, 100000, count)
	require.NoError(t, tx.Commit())
}
