package databases

import (
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/lock"
)

// Release 5 has written the tables, rows and XIDs of this file. Users' databases have them too, so they never change.

const decisionsOfRelease5 = `CREATE TABLE IF NOT EXISTS coterie_decisions (
	id          VARCHAR(32) PRIMARY KEY,
	epoch       BIGINT NOT NULL,
	detail      TEXT NOT NULL,
	epoch_began BIGINT NOT NULL DEFAULT 0,
	syncs       BIGINT NOT NULL DEFAULT 0
) /*! ENGINE = InnoDB */`

// decidedInRelease5 has a transfer that is committed at its home, and only prepared in the other database.
var decidedInRelease5 = []struct {
	home       string
	headers    map[string]string
	identities map[string]string // hashes of the header, the database's name and the table's name
	decision   string
	branch     []string
}{{
	home:       "west",
	headers:    map[string]string{"east": "1 8d9eb41951c9a3d9", "west": "1 4392792db0255ffb"},
	identities: map[string]string{"east": "ebecdb494fd4eeb7", "west": "20aec42ac556524b"},
	decision:   "('1eadef2fa140b384f47479515cd03947', 0, 'ebecdb494fd4eeb7', 0, 0)",
	branch: []string{
		"SET ROLE " + ordinaryRole,
		"BEGIN",
		"INSERT INTO transfers VALUES ('old')",
		"PREPARE TRANSACTION '1eadef2fa140b384f47479515cd03947.ebecdb494fd4eeb7 coterie2.20aec42ac556524b.1798893288.east'",
	},
}, {
	home:       "east",
	headers:    map[string]string{"east": "1 c5ed921d5c44bed7", "west": "1 153459b7c715bb6c"},
	identities: map[string]string{"east": "a64a9b5fd3041fad", "west": "166fb81f84ad91d1"},
	decision:   "('a0d2e4cb382290bcea69d2ac387d9963', 0, '166fb81f84ad91d1', 0, 0)",
	branch: []string{
		"XA START " + xaOfRelease5,
		"INSERT INTO transfers VALUES ('old')",
		"INSERT INTO coterie_decisions VALUES ('a0d2e4cb382290bcea69d2ac387d9963', 0, '', 0, 0)",
		"XA END " + xaOfRelease5,
		"XA PREPARE " + xaOfRelease5,
	},
}}

const xaOfRelease5 = "'a0d2e4cb382290bcea69d2ac387d9963.166fb81f84ad91d1','coterie2.a64a9b5fd3041fad.1798893289.west'"

func TestDecidedBranchOfRelease5Commits(t *testing.T) {
	for _, stored := range decidedInRelease5 {
		t.Run(stored.home, func(t *testing.T) {
			w := newTableWorld(t)
			for _, name := range both {
				const rows = "INSERT INTO coterie_decisions VALUES ('header', 0, '%s', 0, 1), ('table%s', 0, '', 0, 0)"
				w.exec(name, "DROP TABLE coterie_decisions", decisionsOfRelease5, fmt.Sprintf(rows, stored.headers[name], stored.identities[name]))
			}
			// Another hash adds a second label. This check comes first, because a stranded branch would block all later tests.
			w.visit(w.pools)
			for name, identity := range stored.identities {
				require.Equal(t, []string{"header", "table" + identity}, w.column(name, "SELECT id FROM coterie_decisions"), name)
			}

			w.exec(otherThan(stored.home), stored.branch...)
			w.exec(stored.home, "INSERT INTO transfers VALUES ('old')", "INSERT INTO coterie_decisions VALUES "+stored.decision)
			require.Len(t, w.prepared(), 1)
			c := w.openTable(w.pools)
			w.endsWith("old")
			require.NoError(t, c.Run(w.ctx(), homeAt(stored.home), insert("new")))
			w.endsWith("old", "new")
		})
	}
}

// heldInRelease5 has a table with a held lock for each server. Only the year of the expiry is edited.
var heldInRelease5 = map[string]struct {
	table, rows string
	token       uint64
}{
	"east": {
		table: `CREATE TABLE IF NOT EXISTS coterie_locks (
			name bytea PRIMARY KEY,
			token bigint NOT NULL,
			holder bigint,
			expires timestamptz NOT NULL,
			UNIQUE (name, token)
		)`,
		rows:  `('\x6a6f62', 1798893289514538, 7648642468693954962, '9027-01-02 12:44:49.514617+00')`,
		token: 1798893289514538,
	},
	"west": {
		table: `CREATE TABLE IF NOT EXISTS coterie_locks (
			name VARBINARY(255) NOT NULL,
			kind ENUM('lease', 'fence') NOT NULL,
			token BIGINT NOT NULL,
			holder BIGINT,
			expires DATETIME(6),
			checks BIGINT NOT NULL DEFAULT 0,
			PRIMARY KEY (name, kind)
		) ENGINE = InnoDB`,
		rows: `('job', 'lease', 1798893289622992, 9203953775734991039, '9027-01-02 12:44:49.622992', 0),
			('job', 'fence', 1798893289622992, NULL, NULL, 0)`,
		token: 1798893289622992,
	},
}

func TestLockOfRelease5StaysHeld(t *testing.T) {
	atEachLockServer(t, func(w *lockWorld) {
		stored := heldInRelease5[w.name]
		w.exec(w.name, "DROP TABLE coterie_locks", stored.table, "INSERT INTO coterie_locks VALUES "+stored.rows)
		locks := w.locks(w.db)
		check := func(token uint64) error {
			tx := w.snapshot(sql.LevelDefault)
			defer tx.Rollback()
			return locks.Check(w.ctx(), tx, "job", token)
		}
		w.requireBusy(locks)
		require.NoError(w, check(stored.token))

		w.expire()
		lease := w.acquire(locks, renewingTTL)
		require.Greater(w, lease.Token(), stored.token)
		require.ErrorIs(w, check(stored.token), lock.ErrStale)
		require.NoError(w, check(lease.Token()))
		w.awaitRenewal(lease)
		require.NoError(w, lease.Release(w.ctx()))
	})
}
