package kv

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMalformedConditionIsRejected(t *testing.T) {
	for _, c := range []Compare{{Is: Equal}, {Field: FieldCount + 1, Is: Equal}, {Field: FieldMod}, {Field: FieldMod, Is: Greater + 1}} {
		_, err := newLog(t, Config{}).txn(Txn{If: []Compare{c}})
		require.ErrorIs(t, err, ErrBadCommand, "%+v", c)
	}
}

func TestValidateSeesOnlyChanges(t *testing.T) {
	l := newLog(t, Config{Validate: func(View, View, []Event) error { return errors.New("read only") }})
	require.Len(t, l.do(Get{}, Delete{}), 2)
	_, err := l.txn(Txn{Then: []Op{Put{}}})
	require.ErrorIs(t, err, ErrInvalid)
}

func TestRollbackUndoesPutsOfItsOwnTxn(t *testing.T) {
	l := newLog(t, Config{})
	revision := l.put("a", "1")
	l.do(Put{Key: "b"}, Put{Key: "c"}, Put{Key: "d"}, Rollback{Revision: revision})
	require.Equal(t, map[string]string{"a": "1"}, l.contents())
}

func TestRollbackTakesAKeyFromItsLaterLease(t *testing.T) {
	l := newLog(t, Config{})
	revision := l.put("a", "1")
	l.do(Put{Key: "a", Value: []byte("1"), Lease: l.grant(time.Second)})
	l.do(Rollback{Revision: revision})
	l.now = l.now.Add(time.Minute)
	require.Equal(t, 1, l.do(Get{})[0].Count)
}

func TestAllocationsOfAPutDoNotGrowWithTheStore(t *testing.T) {
	allocations := func(keys int) float64 {
		l := newLog(t, Config{})
		lease := l.grant(time.Hour)
		l.fill(keys, lease)
		return testing.AllocsPerRun(100, func() { l.do(Put{Key: "many/0000000", Lease: lease}) })
	}
	require.Equal(t, allocations(1), allocations(5000))
}

func TestAllocationsOfAShortTxnDoNotGrowWithItsConditions(t *testing.T) {
	allocations := func(conditions int) float64 {
		l, txn := newLog(t, Config{}), Txn{}
		for i := range conditions {
			txn.If = append(txn.If, Absent(fmt.Sprint("key", i)))
		}
		command := txn.encode()
		return testing.AllocsPerRun(100, func() { l.apply(command) })
	}
	require.Equal(t, allocations(1), allocations(20))
}
