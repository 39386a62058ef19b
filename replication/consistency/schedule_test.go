package consistency_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/replication/consistency"
)

func keepsConflicts(s consistency.Schedule, order []int) bool {
	for i, b := range s {
		for _, a := range s[:i] {
			if a.Key == b.Key && (a.Write || b.Write) && slices.Index(order, a.Txn) > slices.Index(order, b.Txn) {
				return false
			}
		}
	}
	return true
}

func keepsView(s consistency.Schedule, order []int) bool {
	type view struct{ read, final [8]int }
	execute := func(v *view, i int) {
		if key := s[i].Key[0] - 'x'; s[i].Write {
			v.final[key] = i + 1
		} else {
			v.read[i] = v.final[key]
		}
	}
	var given, serial view
	for i := range s {
		execute(&given, i)
	}
	for _, txn := range order {
		for i := range s {
			if s[i].Txn == txn {
				execute(&serial, i)
			}
		}
	}
	return given == serial
}

func someSerialOrder(txns int, order []int, fits func([]int) bool) bool {
	for txn := range txns {
		if !slices.Contains(order, txn) && someSerialOrder(txns, append(order, txn), fits) {
			return true
		}
	}
	return len(order) == txns && fits(order)
}

// The schedules have up to 4 transactions and 2 keys. They have up to 5 steps, and 7 with COTERIE_SOAK=1.
func TestScheduleCheckersAgreeWithTheDefinitions(t *testing.T) {
	length, judged := max(4, testsize.N(5, 7)), 0
	compare := func(s consistency.Schedule, txns int, got consistency.ScheduleResult, keeps func(consistency.Schedule, []int) bool) {
		want := someSerialOrder(txns, nil, func(order []int) bool { return keeps(s, order) })
		if want != (got.Verdict == consistency.Holds) || want && (len(got.Order) != txns || !keeps(s, got.Order)) {
			t.Fatalf("%v: got %v, order %v; the definition says %t", s, got, got.Order, want)
		}
	}
	var extend func(s consistency.Schedule, txns int)
	extend = func(s consistency.Schedule, txns int) {
		judged++
		compare(s, txns, consistency.ConflictSerializable(s), keepsConflicts)
		compare(s, txns, consistency.ViewSerializable(t.Context(), s), keepsView)
		for n := 0; len(s) < length && n < 4*min(txns+1, 4); n++ {
			step := consistency.ScheduleStep{Txn: n / 4, Key: "xy"[n%2:][:1], Write: n&2 != 0}
			extend(append(s, step), max(txns, step.Txn+1))
		}
	}
	extend(nil, 0)
	t.Log(judged, "schedules")
}

func TestViewCheckEndsWithItsContext(t *testing.T) {
	lostUpdate := consistency.Schedule{{Txn: 1, Key: "x"}, {Txn: 2, Key: "x", Write: true}, {Txn: 1, Key: "x", Write: true}}
	require.Equal(t, []int{0, 1, 2}, consistency.ConflictSerializable(lostUpdate).Ops)
	ctx, cancel := context.WithCancel(t.Context())
	require.Equal(t, consistency.Violated, consistency.ViewSerializable(ctx, lostUpdate).Verdict)
	cancel()
	require.Equal(t, consistency.Unknown, consistency.ViewSerializable(ctx, lostUpdate).Verdict)
}

func TestLostUpdateInALongScheduleNeedsNoSearch(t *testing.T) {
	var s consistency.Schedule
	for txn := 3; txn < 1000; txn++ {
		s = append(s, consistency.ScheduleStep{Txn: txn, Key: fmt.Sprint(txn), Write: true})
	}
	s = append(s, consistency.Schedule{
		{Txn: 1, Key: "x"}, {Txn: 2, Key: "x"}, {Txn: 1, Key: "x", Write: true}, {Txn: 2, Key: "x", Write: true},
	}...)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	require.Equal(t, consistency.Violated, consistency.ViewSerializable(ctx, s).Verdict)
}
