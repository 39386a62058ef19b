package kv

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/raft"
)

func TestMalformedConditionIsRejected(t *testing.T) {
	for _, c := range []Compare{{Is: Equal}, {Field: FieldCount + 1, Is: Equal}, {Field: FieldMod}, {Field: FieldMod, Is: Greater + 1}} {
		_, err := newLog(t, Config{}).txn(Txn{If: []Compare{c}})
		require.ErrorIs(t, err, ErrBadCommand, "%+v", c)
	}
}

func TestClientRejectsAConditionThatIgnoresItsSpan(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, _ *Store) {
		c := newClient(t, node)
		for field := FieldCreate; field < FieldCount; field++ {
			for _, span := range []Span{Prefix("a/"), Key("a"), {From: "a"}, {To: "a"}} {
				_, err := c.Txn(t.Context(), Txn{If: []Compare{Absent("b"), {Span: span, Field: field, Is: Less, Number: 9}}})
				require.ErrorIs(t, err, ErrBadCommand)
				require.ErrorContains(t, err, "Txn.If[1]")
				require.ErrorContains(t, err, "FieldCount")
			}
		}
		for text, unclear := range map[string]Compare{
			"has a Span":   {Key: "a/", Span: Prefix("a/"), Field: FieldMod, Is: Equal},
			"has a Key":    {Key: "a", Field: FieldCount, Is: Equal},
			"only at Span": {Key: "a", Span: Prefix("b"), Field: FieldCount, Is: Equal},
			"has no Key":   {Span: Prefix(""), Field: FieldMod, Is: Equal},
		} {
			_, err := c.Txn(t.Context(), Txn{If: []Compare{unclear}})
			require.ErrorIs(t, err, ErrBadCommand)
			require.ErrorContains(t, err, text)
		}
		for _, harmless := range []Compare{
			Absent(""), Unchanged("", 0), {Span: Key(""), Field: FieldMod, Is: Equal}, {Key: "a", Span: Key("a"), Field: FieldMod, Is: Equal},
			{Span: Prefix("a/"), Field: FieldCount, Is: Equal},
		} {
			res, err := c.Txn(t.Context(), Txn{If: []Compare{harmless}})
			require.NoError(t, err)
			require.True(t, res.Succeeded)
		}
	})
}

func TestOnlyANameOfItsOwnChangesAllKeys(t *testing.T) {
	bubble(t, func(t *testing.T, node *raft.Node, _ *Store) {
		ctx, c := t.Context(), newClient(t, node)
		full := sure(c.Txn(ctx, Txn{Then: []Op{Put{Key: ""}, Put{Key: "a"}, Put{Key: "\xff"}}})).Revision
		for remedy, errs := range map[string][]error{
			"DeleteAll": {
				errOf(c.Delete(ctx, Span{})), errOf(c.Delete(ctx, Prefix(""))),
				errOf(c.Txn(ctx, Txn{Else: []Op{Delete{}}})), errOf(c.Txn(ctx, Txn{Then: []Op{&Delete{}}})),
			},
			"RollbackAll": {errOf(c.Rollback(ctx, Span{}, full)), errOf(c.Txn(ctx, Txn{Else: []Op{Rollback{Revision: full}}}))},
		} {
			for _, err := range errs {
				require.ErrorIs(t, err, ErrBadCommand)
				require.ErrorContains(t, err, remedy)
			}
		}
		require.Equal(t, full, sure(c.Status(ctx)).Revision)
		require.Equal(t, []Result{{Count: 3}, {Count: 3}}, sure(c.Txn(ctx, Txn{Then: []Op{DeleteAll{}, RollbackAll{Revision: full}}})).Results)
	})
}

// Each release applies these commands, and old logs have them.
func TestAllKeysTravelAsTheZeroSpan(t *testing.T) {
	old := Txn{Then: []Op{Delete{}, Rollback{Revision: 7}}}.encode()
	require.Equal(t, old, sure(Txn{Then: []Op{DeleteAll{}, RollbackAll{Revision: 7}}}.Command()))
}

// Logs and older clients have such commands, and all replicas must apply them alike.
func TestApplyStillIgnoresTheSpanOfACondition(t *testing.T) {
	l := newLog(t, Config{})
	l.put("a/1", "1")
	res, err := l.txn(Txn{If: []Compare{{Span: Prefix("a/"), Field: FieldMod, Is: Equal}}})
	require.NoError(t, err)
	require.True(t, res.Succeeded)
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
