package sqltxn

import (
	"database/sql"
	"encoding/hex"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/replication/wal"
	"github.com/coterie-go/coterie/txn"
)

// The tests on real servers are in the module internal/checks/databases.

// records is a recordLog whose failed appends are durable all the same.
type records struct {
	all   [][]byte
	fault error
}

func (r *records) Replay(f func([]byte) error) error {
	for _, record := range r.all {
		if err := f(record); err != nil {
			return err
		}
	}
	return nil
}

func (r *records) Append(more ...[]byte) error {
	r.all = append(r.all, more...)
	return r.fault
}

func (r *records) Keep(newest int) error {
	r.all = r.all[max(0, len(r.all)-newest-1):] // a log may keep more
	return nil
}

func reopen(t require.TestingT, log recordLog) *journal {
	j, err := openJournal(log)
	require.NoError(t, err)
	return j
}

func decide(t require.TestingT, j *journal, commit bool) (uint64, txn.ID) {
	number, id, err := j.begin()
	require.NoError(t, err)
	if commit {
		require.NoError(t, j.commit(number))
	}
	return number, id
}

func TestJournalIsNeverWrongAndKnowsTheUnsettled(t *testing.T) {
	type transaction struct {
		number         uint64
		id             txn.ID
		commit, active bool
	}
	rapid.Check(t, func(t *rapid.T) {
		log := new(records)
		j := reopen(t, log)
		identity := j.identity
		var all []transaction
		var settled uint64
		t.Repeat(map[string]func(*rapid.T){
			"run": func(t *rapid.T) {
				x := transaction{commit: rapid.Bool().Draw(t, "commit"), active: rapid.IntRange(0, 4).Draw(t, "active") == 0}
				x.number, x.id = decide(t, j, x.commit)
				if !x.active {
					j.release(x.number)
				}
				all = append(all, x)
			},
			"restart": func(t *rapid.T) {
				j = reopen(t, log)
				for i := range all {
					all[i].active = false
				}
			},
			"checkpoint": func(t *rapid.T) {
				settled = max(settled, rapid.Uint64Max(j.firstActive()).Draw(t, "settled"))
				j.forget(settled, 1)
				require.NoError(t, j.checkpoint(settled))
			},
			"": func(t *rapid.T) {
				require.Equal(t, identity, j.identity)
				for _, x := range all {
					got, own := j.outcome(x.id)
					require.True(t, own || x.number < settled)
					if own && !x.active {
						require.Equal(t, outcomeOf(x.commit), got)
					} else {
						require.Equal(t, unknown, got)
					}
				}
			},
		})
	})
}

func TestCopyOfTheJournalLeavesLaterTransactionsAlone(t *testing.T) {
	log := new(records)
	j := reopen(t, log)
	decide(t, j, true)
	copied := reopen(t, &records{all: slices.Clone(log.all)})
	var later txn.ID
	for range reservation {
		_, later = decide(t, j, true)
		decide(t, copied, false)
		decide(t, copied, false)
	}
	_, nextStart := decide(t, reopen(t, log), true)
	for _, id := range []txn.ID{later, nextStart, "a/1/1"} {
		_, own := copied.outcome(id)
		require.False(t, own, id)
	}
}

func TestFailedCommitIsDecidedByTheNextStart(t *testing.T) {
	log := new(records)
	j := reopen(t, log)
	number, id := decide(t, j, false)
	log.fault = io.ErrShortWrite
	require.Error(t, j.commit(number))
	log.fault = nil
	require.Error(t, j.checkpoint(0))
	_, _, err := j.begin()
	require.ErrorIs(t, err, io.ErrShortWrite)
	got, _ := reopen(t, log).outcome(id)
	require.Equal(t, committed, got)
}

func TestJournalStaysBounded(t *testing.T) {
	log := new(records)
	j := reopen(t, log)
	for i := range 20 * keptGaps {
		number, _ := decide(t, j, i%2 == 0)
		j.release(number)
	}
	require.True(t, j.checkpointDue())
	require.NoError(t, j.checkpoint(j.firstActive()))
	require.Less(t, len(slices.Concat(log.all...)), 3*keptGaps)
}

// Stored journals and prepared transactions outlive a release.
func TestFormats(t *testing.T) {
	log := new(records)
	j := &journal{log: log, identity: 0xab, horizon: 1, starts: []start{{0xcd, 1}}, active: map[uint64]bool{}}
	_, id := decide(t, j, true)
	require.NoError(t, j.checkpoint(0))
	j.last = j.reserved
	decide(t, j, false)
	require.Equal(t, "010301010100000000000000ab0180020100000000000000cd010101016e010001028004", hex.EncodeToString(slices.Concat(log.all...)))
	require.Equal(t, "'00000000000000cd-1 coterie.00000000000000ab.7.db'", new(postgres).quote(xid{id: id, journal: j.identity, began: 7, database: "db"}))
	require.ErrorAs(t, j.replay([]byte{format + 1}), new(*coterie.FormatError))
}

func FuzzReplay(f *testing.F) {
	log := new(records)
	decide(f, reopen(f, log), true)
	for _, record := range log.all {
		f.Add(record)
	}
	f.Fuzz(func(t *testing.T, record []byte) {
		log := &records{all: [][]byte{record}}
		if j, err := openJournal(log); err == nil {
			require.Equal(t, j.identity, reopen(t, log).identity)
		}
	})
}

func TestIdentifiersComeBackAndNeedNoQuoting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		x := newXID(txn.ID(rapid.String().Draw(t, "id")), rapid.Uint64().Draw(t, "journal"), rapid.StringMatching(namePattern).Draw(t, "name"))
		if rapid.Bool().Draw(t, "uses a table") {
			x.id = randomID()
			x.table = rapid.Uint64Min(1).Draw(t, "table")
			x.decides = rapid.Bool().Draw(t, "decides")
			require.LessOrEqual(t, len(x.global()), maxGlobal)
		}
		back, ok := parseXID(x.global(), x.branch())
		require.True(t, ok)
		require.Equal(t, x, back)
		require.False(t, strings.ContainsAny(x.global()+x.branch(), `'\ ?$`))
		require.LessOrEqual(t, len(x.branch()), 64)
		_, ok = parseXID("'"+x.global(), x.branch())
		require.False(t, ok)
	})
}

// Instances of different releases must agree on these names.
func TestNamesOfTheTableFormat(t *testing.T) {
	x := xid{id: "000102030405060708090a0b0c0d0e0f", journal: 3, began: 7, database: "orders", table: 5}
	require.Equal(t, "'000102030405060708090a0b0c0d0e0f.0000000000000005','coterie2.0000000000000003.7.orders'", mysql{}.quote(x))
	x.decides = true
	require.Equal(t, "000102030405060708090a0b0c0d0e0f.0000000000000005.decides", x.global())
}

func TestOldServersAreRejected(t *testing.T) {
	for version, want := range map[string]bool{
		"5.6.51": false, "5.7.7-log": true, "8.4.0": true, "10.4.34-MariaDB": false, "10.11.6-MariaDB-0+deb12u1": true, "other": false,
	} {
		require.Equal(t, want, keepsXA(version), version)
	}
}

func TestConfigNamesEachMistake(t *testing.T) {
	pool := new(sql.DB)
	_, err := Open(t.Context(), Config{Databases: map[string]*sql.DB{"o'": nil, "a": pool, "b": pool}, Isolation: sql.LevelSnapshot})
	for _, want := range []string{"Dir", "the name", "is nil", "one pool", "Isolation"} {
		require.ErrorContains(t, err, want)
	}
	_, err = Open(t.Context(), Config{Databases: map[string]*sql.DB{"a": pool}, Table: "a'b"})
	require.ErrorContains(t, err, "Table")
}

func BenchmarkDecision(b *testing.B) {
	log, err := wal.Open(wal.Config{Dir: b.TempDir()})
	require.NoError(b, err)
	defer log.Close()
	j := reopen(b, log)
	for b.Loop() {
		number, _ := decide(b, j, true)
		j.release(number)
	}
}
