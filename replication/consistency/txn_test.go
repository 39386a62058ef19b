package consistency

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func rd(key string, list ...int64) TxnOp { return TxnOp{Kind: Read, Key: key, List: list} }
func ap(key string, v int64) TxnOp       { return TxnOp{Kind: Append, Key: key, Value: v} }
func rr(key string, v int64) TxnOp       { return TxnOp{Kind: Read, Key: key, Value: v} }
func wr(key string, v int64) TxnOp       { return TxnOp{Kind: Write, Key: key, Value: v} }

// txn is a transaction of a client of its own, at the same time as all others.
func txn(client int, ops ...TxnOp) Operation[[]TxnOp, TxnOut] {
	return Operation[[]TxnOp, TxnOut]{Client: client, In: ops, Out: TxnOut{Ops: ops}, Return: 100}
}

func aborted(client int, ops ...TxnOp) Operation[[]TxnOp, TxnOut] {
	t := txn(client, ops...)
	t.Out.Aborted = true
	return t
}

func at(t Operation[[]TxnOp, TxnOut], call, ret time.Duration) Operation[[]TxnOp, TxnOut] {
	t.Call, t.Return = call, ret
	return t
}

func TestTextbookAnomalies(t *testing.T) {
	for _, test := range []struct {
		name      string
		h         TxnHistory
		registers bool
		strongest Level
		kind      AnomalyKind
	}{
		{name: "serial", strongest: StrictSerializable, h: TxnHistory{
			at(txn(0, ap("x", 1), rd("x", 1)), 0, 1), at(txn(1, rd("x", 1), ap("x", 2)), 2, 3),
		}},
		// Adya 1999, §3: w1(x1) w2(x2) w2(y2) w1(y1), x1 << x2, y2 << y1.
		{name: "dirty write", strongest: NoLevel, kind: DirtyWrite, h: TxnHistory{
			txn(0, ap("x", 1), ap("y", 1)), txn(1, ap("x", 2), ap("y", 2)), txn(2, rd("x", 1, 2), rd("y", 2, 1)),
		}},
		{name: "aborted read", strongest: ReadUncommitted, kind: AbortedRead, h: TxnHistory{
			aborted(0, ap("x", 1)), txn(1, rd("x", 1)),
		}},
		{name: "intermediate read", strongest: ReadUncommitted, kind: IntermediateRead, h: TxnHistory{
			txn(0, ap("x", 1), ap("x", 2)), txn(1, rd("x", 1)), txn(2, rd("x", 1, 2)),
		}},
		{name: "circular flow", strongest: ReadUncommitted, kind: CircularFlow, h: TxnHistory{
			txn(0, ap("x", 1), rd("y", 1)), txn(1, ap("y", 1), rd("x", 1)),
		}},
		{name: "incompatible order", strongest: ReadUncommitted, kind: IncompatibleOrder, h: TxnHistory{
			txn(0, ap("x", 1)), txn(1, ap("x", 2)), txn(2, rd("x", 1, 2)), txn(3, rd("x", 2)),
		}},
		{name: "internal", strongest: ReadCommitted, kind: Internal, h: TxnHistory{txn(0, ap("x", 1), rd("x"))}},
		{name: "a read of its own later append", strongest: ReadCommitted, kind: Internal, h: TxnHistory{txn(0, rd("x", 1), ap("x", 1))}},
		{name: "a second read sees more", strongest: ReadCommitted, kind: Internal, h: TxnHistory{
			txn(0, ap("x", 1)), txn(1, rd("x"), rd("x", 1)),
		}},
		{name: "touching intervals overlap", strongest: StrictSerializable, h: TxnHistory{
			at(txn(0, ap("x", 1)), 0, 2), at(txn(1, rd("x")), 2, 3), txn(2, rd("x", 1)),
		}},
		// Berenson et al. 1995, P4.
		{name: "lost update", strongest: ReadCommitted, kind: LostUpdate, h: TxnHistory{
			txn(0, rd("x"), ap("x", 1)), txn(1, rd("x"), ap("x", 2)), txn(2, rd("x", 1, 2)),
		}},
		// Berenson et al. 1995, A5A.
		{name: "read skew", strongest: ReadCommitted, kind: SingleAnti, h: TxnHistory{
			txn(0, rd("x"), rd("y", 1)), txn(1, ap("x", 1), ap("y", 1)), txn(2, rd("x", 1)),
		}},
		// Berenson et al. 1995, A5B.
		{name: "write skew", strongest: SnapshotIsolation, kind: WriteSkew, h: TxnHistory{
			txn(0, rd("x"), ap("y", 1)), txn(1, rd("y"), ap("x", 1)), txn(2, rd("x", 1), rd("y", 1)),
		}},
		// Fekete, O'Neil and O'Neil 2004: a read-only transaction shows what snapshot isolation allows.
		{name: "read-only anomaly", strongest: SnapshotIsolation, kind: AntiCycle, h: TxnHistory{
			txn(0, rd("x"), rd("y"), ap("x", 1)), txn(1, rd("y"), ap("y", 1)), txn(2, rd("x"), rd("y", 1)), txn(3, rd("x", 1)),
		}},
		// Adya 1999, fig. 4-5 in kind: three transactions, each of which missed the next one's write.
		{name: "long fork", strongest: ReadCommitted, kind: NonadjacentAnti, h: TxnHistory{
			txn(0, ap("x", 1)), txn(1, ap("y", 1)), txn(2, rd("x", 1), rd("y")), txn(3, rd("x"), rd("y", 1)),
		}},
		{name: "stale read in a session", strongest: Serializable, kind: SingleAnti + "-session", h: TxnHistory{
			at(txn(0, ap("x", 1)), 0, 1), at(txn(0, rd("x")), 1, 2), txn(1, rd("x", 1)),
		}},
		{name: "stale read", strongest: StrongSessionSerializable, kind: SingleAnti + "-realtime", h: TxnHistory{
			at(txn(0, ap("x", 1)), 0, 1), at(txn(1, rd("x")), 2, 3), txn(2, rd("x", 1)),
		}},
		{name: "unwritten", strongest: NoLevel, kind: UnwrittenRead, h: TxnHistory{txn(0, rd("x", 7))}},
		{name: "twice", strongest: NoLevel, kind: DuplicateElement, h: TxnHistory{txn(0, ap("x", 7)), txn(1, rd("x", 7, 7))}},
		{name: "an unknown one that was seen has happened", strongest: ReadUncommitted, kind: CircularFlow, h: TxnHistory{
			{Client: 0, In: []TxnOp{ap("x", 1), ap("y", 1)}, Unknown: true}, txn(1, rd("x", 1), rd("y")), txn(2, rd("y", 1), ap("z", 1)),
			txn(3, rd("z", 1), rd("x")),
		}},

		{name: "lost update of a register", registers: true, strongest: ReadCommitted, kind: LostUpdate, h: TxnHistory{
			txn(0, rr("x", 0), wr("x", 1)), txn(1, rr("x", 0), wr("x", 2)),
		}},
		{name: "write skew of registers", registers: true, strongest: SnapshotIsolation, kind: WriteSkew, h: TxnHistory{
			txn(0, rr("x", 0), wr("y", 1)), txn(1, rr("y", 0), wr("x", 1)),
		}},
		{name: "aborted read of a register", registers: true, strongest: ReadUncommitted, kind: AbortedRead, h: TxnHistory{
			aborted(0, wr("x", 1)), txn(1, rr("x", 1)),
		}},
		{name: "intermediate read of a register", registers: true, strongest: ReadUncommitted, kind: IntermediateRead, h: TxnHistory{
			txn(0, wr("x", 1), wr("x", 2)), txn(1, rr("x", 1)),
		}},
		{name: "stale read of a register", registers: true, strongest: StrongSessionSerializable, kind: SingleAnti + "-realtime", h: TxnHistory{
			at(txn(0, wr("x", 1)), 0, 1), at(txn(1, rr("x", 0)), 2, 3),
		}},
		{name: "circular flow of registers", registers: true, strongest: ReadUncommitted, kind: CircularFlow, h: TxnHistory{
			txn(0, wr("x", 1), rr("y", 1)), txn(1, wr("y", 1), rr("x", 1)),
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			check := ListAppend
			if test.registers {
				check = ReadWrite
			}
			r, err := check(t.Context(), test.h)
			require.NoError(t, err)
			if test.name == "an unknown one that was seen has happened" {
				require.Less(t, r.Strongest, SnapshotIsolation, "%v", r)
				return
			}
			require.Equal(t, test.strongest, r.Strongest, "%v", r)
			require.True(t, r.Allows(test.strongest))
			require.False(t, r.Allows(test.strongest+1))
			if test.kind == "" {
				require.Empty(t, r.Anomalies)
				return
			}
			require.True(t, slices.ContainsFunc(r.Anomalies, func(a Anomaly) bool {
				return a.Kind == test.kind && a.Forbids == test.strongest+1
			}), "%v", r)
		})
	}
}

func TestMalformedTransactionsAreErrors(t *testing.T) {
	_, err := ListAppend(t.Context(), TxnHistory{txn(0, ap("x", 1)), txn(1, ap("x", 1))})
	require.EqualError(t, err, "consistency: malformed history: transactions 0 and 1 both append 1 to x")
	_, err = ListAppend(t.Context(), TxnHistory{txn(0, wr("x", 1))})
	require.EqualError(t, err, "consistency: malformed history: transaction 0 has a write on list x")
	_, err = ReadWrite(t.Context(), TxnHistory{txn(0, wr("x", 0))})
	require.ErrorIs(t, err, ErrHistory)
	_, err = ReadWrite(t.Context(), TxnHistory{txn(0, wr("x", 1), wr("x", 1))})
	require.ErrorIs(t, err, ErrHistory)
	_, err = ReadWrite(t.Context(), TxnHistory{txn(0, ap("x", 1))})
	require.ErrorIs(t, err, ErrHistory)
}

// serializable is the definition: one after the other, in an order that keeps precedes, the transactions read what
// they read. Those of unknown outcome may have happened.
func serializable(h TxnHistory, precedes func(a, b int) bool) bool {
	type world map[string][]int64
	return bruteForce(committedOnly(h), Model[world, []TxnOp, TxnOut]{
		Init: func() world { return nil },
		Step: func(state world, in []TxnOp, out *TxnOut) (world, bool) {
			next := make(world)
			maps.Copy(next, state)
			ops := in
			if out != nil {
				ops = out.Ops
			}
			for _, op := range ops {
				switch {
				case op.Kind == Append:
					next[op.Key] = append(slices.Clip(next[op.Key]), op.Value)
				case op.Kind == Write:
					next[op.Key] = []int64{op.Value}
				case out == nil:
				case op.List == nil && op.Value != 0:
					if !slices.Equal(next[op.Key], []int64{op.Value}) {
						return nil, false
					}
				default:
					if !slices.Equal(next[op.Key], op.List) {
						return nil, false
					}
				}
			}
			return next, true
		},
	}, precedes)
}

// committedOnly turns aborted transactions into ones without effect.
func committedOnly(h TxnHistory) TxnHistory {
	h = slices.Clone(h)
	for i := range h {
		if h[i].Out.Aborted {
			h[i].In, h[i].Out = nil, TxnOut{}
		}
	}
	return h
}

// randomTxns runs n small transactions at random on a store of a random degree of isolation: on snapshots of any age,
// on what is committed, or on what is written.
func randomTxns(rng *rand.Rand, n int, registers bool) TxnHistory {
	clients, keys := 1+rng.IntN(3), 1+rng.IntN(2)
	mode, unknown, aborts := rng.IntN(4), float64(rng.IntN(2))*0.2, float64(rng.IntN(2))*0.2
	type client struct {
		txn      int
		left     int
		snapshot map[string][]int64
		wrote    []TxnOp
	}
	store := map[string][]int64{}
	copyStore := func() map[string][]int64 {
		c := map[string][]int64{}
		for k, v := range store {
			c[k] = slices.Clone(v)
		}
		return c
	}
	apply := func(m map[string][]int64, op TxnOp) {
		if op.Kind == Write {
			m[op.Key] = []int64{op.Value}
		} else {
			m[op.Key] = append(slices.Clip(m[op.Key]), op.Value)
		}
	}
	var h TxnHistory
	var past []map[string][]int64
	state := make([]client, clients)
	for i := range state {
		state[i].txn = -1
	}
	value, open := int64(0), 0
	for now := 1; len(h) < n || open > 0; now++ {
		i := rng.IntN(clients)
		c := &state[i]
		if c.txn < 0 {
			if len(h) == n {
				continue
			}
			*c = client{txn: len(h), left: 1 + rng.IntN(3), snapshot: copyStore()}
			h = append(h, Operation[[]TxnOp, TxnOut]{Client: i, Call: time.Duration(now)})
			open++
			continue
		}
		t := &h[c.txn]
		if c.left > 0 {
			c.left--
			op := TxnOp{Key: string(rune('x' + rng.IntN(keys)))}
			view := c.snapshot
			if mode == 2 && len(c.wrote) == 0 { // read committed: a new view each time
				view = copyStore()
				c.snapshot = view
			}
			if mode == 3 {
				view = store
			}
			if rng.IntN(2) == 0 {
				value++
				op.Kind, op.Value = Append, value
				if registers {
					op.Kind = Write
				}
				apply(view, op)
				c.wrote = append(c.wrote, op)
			} else if list := view[op.Key]; registers {
				if len(list) > 0 {
					op.Value = list[len(list)-1]
				}
			} else {
				op.List = slices.Clone(list)
				if op.List == nil {
					op.List = []int64{}
				}
			}
			t.In = append(t.In, op)
			continue
		}
		if mode == 0 { // all at once, at the end; readers may be late
			view := copyStore()
			if len(c.wrote) == 0 && len(past) > 0 {
				view = past[rng.IntN(len(past))]
			}
			for j := range t.In {
				if op := &t.In[j]; op.Kind != Read {
					apply(view, *op)
				} else if list := view[op.Key]; registers {
					op.Value = 0
					if len(list) > 0 {
						op.Value = list[len(list)-1]
					}
				} else {
					op.List = append([]int64{}, list...)
				}
			}
		}
		t.Out.Ops = t.In
		t.Return = time.Duration(now)
		open--
		c.txn = -1
		switch f := rng.Float64(); {
		case f < aborts:
			t.Out.Aborted = true
			continue
		case f < aborts+unknown:
			t.Unknown, t.Out, t.Return = true, TxnOut{}, 0
			if rng.IntN(2) == 0 {
				continue
			}
		}
		if mode != 3 {
			past = append(past, copyStore())
			for _, op := range c.wrote {
				apply(store, op)
			}
		}
	}
	return h
}

func TestTransactionsAgreeWithBruteForce(t *testing.T) {
	counts := map[string]int{}
	for seed := range testsize.Seeds(t, 6_000, 200_000) {
		rng := rand.New(rand.NewPCG(seed, 5))
		h := randomTxns(rng, 1+rng.IntN(5), false)
		r, err := ListAppend(context.Background(), h)
		require.NoError(t, err, "%+v", h)
		never := func(int, int) bool { return false }
		for level, precedes := range map[Level]func(a, b int) bool{
			Serializable: never, StrongSessionSerializable: programOrder(h), StrictSerializable: realTime(h),
		} {
			want := serializable(h, precedes)
			require.Equal(t, want, r.Allows(level), "seed %d, %v: %+v\n%v", seed, level, h, r)
			counts[fmt.Sprint(level, want)]++
		}
		counts[r.Strongest.String()]++
		if r.Verdict == Violated {
			require.NotEmpty(t, r.Anomalies, "%v", h)
		}
		if seed%8 != 0 {
			continue // that definition takes long
		}
		snapshots := snapshotIsolation(h)
		if snapshots {
			require.True(t, r.Allows(SnapshotIsolation), "seed %d: %+v\n%v", seed, h, r)
		}
		counts[fmt.Sprint("snapshots ", snapshots, r.Allows(SnapshotIsolation))]++
	}
	t.Log(counts)
	if testsize.FixedSample() {
		require.Greater(t, counts["snapshots false false"], 50*counts["snapshots false true"])
		for l := NoLevel; l <= StrictSerializable; l++ {
			require.Greater(t, counts[l.String()], enough(10), "%v: %v", l, counts)
		}
	}
}

func TestRegisterTransactionsRaiseNoFalseAlarm(t *testing.T) {
	counts := map[string]int{}
	for seed := range testsize.Seeds(t, 4_000, 200_000) {
		rng := rand.New(rand.NewPCG(seed, 6))
		h := randomTxns(rng, 1+rng.IntN(5), true)
		r, err := ReadWrite(context.Background(), h)
		require.NoError(t, err, "%+v", h)
		never := func(int, int) bool { return false }
		for level, precedes := range map[Level]func(a, b int) bool{
			Serializable: never, StrongSessionSerializable: programOrder(h), StrictSerializable: realTime(h),
		} {
			want := serializable(h, precedes)
			if want {
				require.True(t, r.Allows(level), "seed %d, %v: %+v\n%v", seed, level, h, r)
			}
			counts[fmt.Sprint(level, want, r.Allows(level))]++
		}
	}
	t.Log(counts)
	if testsize.FixedSample() {
		require.Greater(t, counts["serializable false false"], 10*counts["serializable false true"], "what blind writes hide is little")
	}
}

// snapshotIsolation is the definition (Berenson et al. 1995, §4.2): each transaction starts and ends at one moment
// each, reads what had ended when it started and its own writes, and of two that overlap not both write a key.
func snapshotIsolation(h TxnHistory) bool {
	h = committedOnly(h)
	var try func(store map[string][]int64, started, ended []bool, snapshots []map[string][]int64, writers []map[string]bool) bool
	n := len(h)
	writes := func(i int) map[string]bool {
		keys := map[string]bool{}
		for _, op := range opsOf(h, i) {
			if op.Kind != Read {
				keys[op.Key] = true
			}
		}
		return keys
	}
	try = func(store map[string][]int64, started, ended []bool, snapshots []map[string][]int64, since []map[string]bool) bool {
		complete := true
		for i := range h {
			complete = complete && (ended[i] || h[i].Unknown)
		}
		if complete {
			return true
		}
		for i := range n {
			switch {
			case !started[i]:
				if !readsMatch(h, i, store) {
					continue
				}
				started[i] = true
				old := since[i]
				since[i] = map[string]bool{}
				if try(store, started, ended, snapshots, since) {
					return true
				}
				started[i], since[i] = false, old
			case !ended[i]:
				mine := writes(i)
				clash := false
				for k := range mine {
					clash = clash || since[i][k]
				}
				if clash {
					continue
				}
				next := map[string][]int64{}
				maps.Copy(next, store)
				for _, op := range opsOf(h, i) {
					if op.Kind == Append {
						next[op.Key] = append(slices.Clip(next[op.Key]), op.Value)
					}
				}
				after := make([]map[string]bool, n)
				for j := range n {
					after[j] = map[string]bool{}
					for k := range since[j] {
						after[j][k] = true
					}
					for k := range mine {
						after[j][k] = true
					}
				}
				ended[i] = true
				if try(next, started, ended, snapshots, after) {
					return true
				}
				ended[i] = false
			}
		}
		return false
	}
	return try(map[string][]int64{}, make([]bool, n), make([]bool, n), nil, make([]map[string]bool, n))
}

func opsOf(h TxnHistory, i int) []TxnOp {
	if h[i].Unknown {
		return h[i].In
	}
	return h[i].Out.Ops
}

// readsMatch reports whether a transaction that starts now reads what it read.
func readsMatch(h TxnHistory, i int, store map[string][]int64) bool {
	if h[i].Unknown {
		return true
	}
	view := map[string][]int64{}
	maps.Copy(view, store)
	for _, op := range h[i].Out.Ops {
		if op.Kind == Append {
			view[op.Key] = append(slices.Clip(view[op.Key]), op.Value)
		} else if !slices.Equal(view[op.Key], op.List) {
			return false
		}
	}
	return true
}
