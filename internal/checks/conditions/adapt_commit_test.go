package conditions

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/paxoscommit"
	"github.com/coterie-go/coterie/txn/twophase"
)

// ledger holds the databases of all participants. They have disks of their own, which no scenario harms.
type ledger struct {
	mu    sync.Mutex
	trial *trial
	all   map[txn.ID]*transaction
}

type transaction struct {
	key, value         string
	participants       []id
	committed, aborted []id
	acknowledged       bool
}

// stuck is the key of the transactions whose Prepare never answers.
const stuck = "stuck"

// update changes a known transaction, and checks that its decision is not split.
func (l *ledger) update(tx txn.ID, f func(*transaction)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.all[tx]
	if t == nil {
		return
	}
	f(t)
	l.trial.print(fmt.Sprintf("transaction %q: %+v", tx, *t))
	if len(t.aborted) > 0 && (t.acknowledged || len(t.committed) > 0) {
		l.trial.wrong("the decision on %q splits: %v commit and %v abort", t.key, t.committed, t.aborted)
	}
}

// database is the txn.Participant of one node.
type database struct {
	*ledger
	id id
}

func databaseOf(p *process) database {
	return database{beside(p, func() *ledger { return &ledger{trial: p.group.trial, all: map[txn.ID]*transaction{}} }), p.id}
}

func (d database) Prepare(ctx context.Context, tx txn.ID) (txn.Vote, error) {
	var key string
	d.update(tx, func(t *transaction) { key = pick(!slices.Contains(t.aborted, d.id), t.key) })
	switch key {
	case "":
		return txn.No, txn.ErrUnknown
	case stuck:
		<-ctx.Done()
		return txn.No, ctx.Err()
	}
	return txn.Yes, nil
}

func (d database) Commit(_ context.Context, tx txn.ID) error {
	d.update(tx, func(t *transaction) { t.committed = append(t.committed, d.id) })
	return nil
}

func (d database) Abort(_ context.Context, tx txn.ID) error {
	d.update(tx, func(t *transaction) {
		if !slices.Contains(t.committed, d.id) {
			t.aborted = append(t.aborted, d.id)
		}
	})
	return nil
}

// read returns the newest value that a transaction has committed at this node, or without this node.
func (d database) read(_ context.Context, key string) (value string, _ error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, t := range d.all {
		if t.key == key && (slices.Contains(t.committed, d.id) || len(t.committed) > 0 && !slices.Contains(t.participants, d.id)) {
			value = max(value, t.value)
		}
	}
	return value, nil
}

// committer is a Node of a commit protocol.
type committer interface {
	Run(ctx context.Context, participants []id, work func(context.Context, txn.ID) error) error
	Err() error
	Close() error
}

// node runs each write as a transaction. Its participants are the coordinator and the nodes without a broken link.
func (d database) node(g *group, c committer) *node {
	write := func(ctx context.Context, key string, value []byte) error {
		participants, began := append(without(g.connected(), d.id), d.id), txn.ID("")
		err := c.Run(ctx, participants, func(_ context.Context, tx txn.ID) error {
			d.mu.Lock()
			defer d.mu.Unlock()
			if earlier := d.all[tx]; earlier != nil { // a node without its journal may repeat an ID
				d.all[tx+txn.ID(earlier.key)] = earlier
			}
			began, d.all[tx] = tx, &transaction{key: key, value: brief(value), participants: participants}
			return nil
		})
		d.update(began, func(t *transaction) { t.acknowledged = err == nil })
		return err
	}
	return &node{close: c.Close, err: c.Err, write: write, read: d.read, wait: func(ctx context.Context) error { return write(ctx, stuck, nil) }}
}

var twophaseAdapter = adapter{
	name: "txn/twophase", has: peers | journal | waits | eventual | direct | procedure, settings: []string{"PrepareTimeout"},
	swap: swapByStart,
	start: func(p *process) (*node, error) {
		d := databaseOf(p)
		n, err := twophase.Start(lifted(p.lifter, twophase.Config{
			ID: p.id, Peers: tuned(p, named, "Peers", twophase.NewPeers(p.peers...)), AcceptJournal: acceptJournal(p),
			Transport: p.link(0), Journal: p.journal(), Resource: p.wrapParticipant(d), Log: p.log,
			PrepareTimeout: pick(p.setting != "", time.Second),
		}))
		if err != nil {
			return nil, err
		}
		return d.node(p.group, n), nil
	},
	replace: func(g *group, lost id) error {
		g.ids = append(without(g.ids, lost), "z")
		for _, n := range g.up() {
			g.restart(n)
		}
		return g.try("z")
	},
}

var paxoscommitAdapter = adapter{
	name: "txn/paxoscommit", has: peers | journal | waits | eventual, settings: []string{"Acceptors"},
	start: func(p *process) (*node, error) {
		d, acceptors := databaseOf(p), p.peers
		if p.setting == "Acceptors" {
			acceptors = p.peers[1:2]
		}
		n, err := paxoscommit.Start(lifted(p.lifter, paxoscommit.Config{
			ID: p.id, Acceptors: acceptors,
			Transport: p.link(0), Journal: p.journal(), Resource: p.wrapParticipant(d), Log: p.log, AcceptJournal: acceptJournal(p),
		}))
		if err != nil {
			return nil, err
		}
		return d.node(p.group, n), nil
	},
}
