// Package historyload holds the shared benchmark work of replication/consistency.
package historyload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/coterie-go/coterie/replication/consistency"
)

type (
	access   = consistency.Access[string]
	response = consistency.Answer[string]
)

// Clients describes clients that are always busy on a linearizable store.
type Clients struct {
	Count, Keys int
	Kinds       []consistency.AccessKind // each operation chooses one kind
	Values      int                      // the number of values that the clients write; 0 makes each value unique
	Model       func() consistency.Model[string, access, response]
}

// RegisterClients returns clients that read and write one register.
func RegisterClients(count int) Clients {
	return Clients{
		Count: count, Keys: 1, Kinds: []consistency.AccessKind{consistency.Read, consistency.Write},
		Model: func() consistency.Model[string, access, response] { return consistency.Register("") },
	}
}

// Record generates a history: each client's operation takes effect at a random moment between its call and
// its return, and the next follows at once.
func (w Clients) Record(ops int) consistency.History[access, response] {
	rng := rand.New(rand.NewPCG(1, 2))
	type client struct {
		op      int
		applied bool
	}
	h := make(consistency.History[access, response], 0, ops)
	clients := make([]client, w.Count)
	for i := range clients {
		clients[i].op = -1
	}
	store := map[string]string{}
	value := 0
	for now, done := time.Duration(0), 0; done < ops; now++ {
		n := rng.IntN(w.Count)
		c := &clients[n]
		switch {
		case c.op < 0 && len(h) < ops:
			in := access{Kind: w.Kinds[rng.IntN(len(w.Kinds))], Key: fmt.Sprint(rng.IntN(w.Keys))}
			value++
			next := value
			if w.Values > 0 {
				next = 1 + rng.IntN(w.Values)
				in.Old = fmt.Sprint(1 + rng.IntN(w.Values))
			}
			if in.Kind != consistency.Read {
				in.Value = fmt.Sprint(next, ".")
			}
			if in.Kind == consistency.CompareAndSet {
				in.Old += "."
			} else {
				in.Old = ""
			}
			*c = client{op: len(h)}
			h = append(h, consistency.Operation[access, response]{Client: n, In: in, Call: now})
		case c.op < 0:
		case !c.applied:
			c.applied = true
			switch op := &h[c.op]; op.In.Kind {
			case consistency.Read:
				op.Out.Value = store[op.In.Key]
			case consistency.Write:
				store[op.In.Key] = op.In.Value
			case consistency.Append:
				store[op.In.Key] += op.In.Value
			case consistency.CompareAndSet:
				if op.Out.OK = store[op.In.Key] == op.In.Old; op.Out.OK {
					store[op.In.Key] = op.In.Value
				}
			}
		default:
			h[c.op].Return = now
			c.op = -1
			done++
		}
	}
	return h
}

// Judge checks a history of the clients, which must be linearizable.
func (w Clients) Judge(b *testing.B, h consistency.History[access, response]) {
	b.Helper()
	r, err := consistency.Linearizable(context.Background(), h, w.Model())
	if err != nil || r.Verdict != consistency.Holds {
		b.Fatal(r, err)
	}
}

// ListAppends generates list-append transactions of 20 clients on a serializable store: one to four operations each
// on ten keys, a key giving way to a new one after 32 appends.
func ListAppends(n int) consistency.TxnHistory {
	rng := rand.New(rand.NewPCG(3, 4))
	type list struct {
		name   string
		values []int64
	}
	lists := make([]list, 10)
	next := 0
	renew := func(i int) {
		lists[i] = list{name: fmt.Sprint(next)}
		next++
	}
	for i := range lists {
		renew(i)
	}
	value := int64(0)
	h := make(consistency.TxnHistory, n)
	for t := range h {
		ops := make([]consistency.TxnOp, 1+rng.IntN(4))
		for j := range ops {
			i := rng.IntN(len(lists))
			l := &lists[i]
			if rng.IntN(2) == 0 {
				ops[j] = consistency.TxnOp{Key: l.name, List: slices.Clip(l.values)}
				continue
			}
			value++
			l.values = append(l.values, value)
			ops[j] = consistency.TxnOp{Kind: consistency.Append, Key: l.name, Value: value}
			if len(l.values) == 32 {
				renew(i)
			}
		}
		at := time.Duration(t)
		h[t] = consistency.Operation[[]consistency.TxnOp, consistency.TxnOut]{
			Client: t % 20, In: ops, Out: consistency.TxnOut{Ops: ops},
			Call: 10*at - time.Duration(rng.IntN(90)), Return: 10*at + time.Duration(rng.IntN(90)),
		}
	}
	return h
}

// JudgeListAppends checks a history of [ListAppends], which must be strictly serializable.
func JudgeListAppends(b *testing.B, h consistency.TxnHistory) {
	b.Helper()
	r, err := consistency.ListAppend(context.Background(), h)
	if err != nil || r.Verdict != consistency.Holds {
		b.Fatal(r, err)
	}
}
