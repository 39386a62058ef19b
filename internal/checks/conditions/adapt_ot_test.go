package conditions

import (
	"context"
	"crypto/rand"
	"strings"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/crdt/ot"
)

// otAdapter runs a text on Raft. A write inserts its key and value, and replaces the padding of the value's length at the end of the text.
// So the history grows with the values, and the text stays within its limit.
var otAdapter = adapter{
	name: "crdt/ot", has: replicated&^(leases|bounded) | procedure,
	restore: recoverRaft, swap: swapRaft, largest: 128 << 10, capacity: 1 << 20, historyBytes: ot.MaxHistoryBytes,
	start: func(p *process) (*node, error) {
		s := new(ot.Server)
		var sm coterie.StateMachine = s
		if p.otherMachine {
			sm = newStore(p)
		}
		r, err := openRaft(p, sm)
		if err != nil {
			return nil, err
		}
		return &node{
			api: r, close: r.Close, err: r.Err,
			leader:  func() id { return r.Status().Leader },
			propose: func(ctx context.Context, command []byte) error { return second(r.Propose(ctx, command)) },
			write: func(ctx context.Context, key string, value []byte) error {
				doc := s.Doc()
				padding := len(doc.Text) - len(strings.TrimRight(doc.Text, "."))
				op := ot.Replace(len(doc.Text)-padding, padding, strings.Repeat(".", len(value))).Compose(ot.Insert(0, ";"+key+"="+brief(value)+";"))
				return second(ot.Propose(ctx, r, ot.Edit{ID: rand.Text(), Rev: doc.Rev, Op: op}))
			},
			read: func(ctx context.Context, key string) (string, error) {
				doc, err := ot.Load(ctx, r)
				return newest(doc.Text, key), err
			},
		}, nil
	},
}
