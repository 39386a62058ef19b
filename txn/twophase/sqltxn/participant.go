package sqltxn

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/recent"
	"github.com/coterie-go/coterie/txn/internal/resource"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// Participant is one database as the Resource of one twophase.Node. The Node's journal has the votes, and Config.Dir has the identity
// of the branches. So keep both on one disk, and keep the name of the database. It is safe for concurrent use.
type Participant struct {
	unshared

	c       *Coordinator
	db      *database
	joining singleflight.Group

	mu    sync.Mutex
	open  map[txn.ID]*Tx
	ended recent.Map[xid] // late work must not begin a transaction again; the xid is set if an abort may have overtaken the PREPARE
}

type unshared = resource.Unshared

var _ txn.Recoverer = (*Participant)(nil)

func newParticipant(c *Coordinator, d *database) *Participant {
	return &Participant{c: c, db: d, open: map[txn.ID]*Tx{}, ended: recent.Map[xid]{Limit: recent.MaxAborted}}
}

// Participant returns the Participant of a database. The error says that Config.Databases lacks the name.
func (c *Coordinator) Participant(database string) (*Participant, error) {
	m, err := c.member(database)
	if err != nil {
		return nil, err
	}
	return m.participant, nil
}

// Join returns the Tx of a transaction, and begins it at the first call. The Tx keeps a connection until the decision, also after
// ctx has ended. For a remote coordinator, call Node.Enlist next.
//
// The error is txn.ErrUnknown if the transaction is over. It is coterie.ErrTooLarge if the ID has over 64 bytes, escaped as in a URL.
// A coordinator's name of 40 letters and digits leaves enough room.
func (p *Participant) Join(ctx context.Context, id txn.ID) (*Tx, error) {
	x := newXID(id, p.c.journal.identity, p.db.name)
	if len(x.global()) > maxGlobal {
		return nil, fmt.Errorf("sqltxn: the ID %q is %w, over %d bytes: shorten the name of its coordinator", id, coterie.ErrTooLarge, maxGlobal)
	}
	if err := p.c.enter(); err != nil {
		return nil, err
	}
	defer p.c.running.Done()
	t, err, _ := p.joining.Do(string(id), func() (any, error) { return p.join(ctx, x) })
	return t.(*Tx), err
}

func (p *Participant) join(ctx context.Context, x xid) (*Tx, error) {
	if t, err := p.admit(x.id, nil); t != nil || err != nil {
		return t, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.c.life, cancel)()
	t, err := p.db.begin(ctx, p.c.life, x, p.c.isolation)
	if err != nil {
		return nil, fmt.Errorf("sqltxn: %w", err)
	}
	if _, err := p.admit(x.id, t); err != nil { // an abort has come meanwhile
		t.end(ctx, false)
		return nil, err
	}
	return t, nil
}

// admit returns the open Tx of a transaction, or nil. It stores t first, unless t is nil.
func (p *Participant) admit(id txn.ID, t *Tx) (*Tx, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !ofNode(id) || p.ended.Has(id) {
		return nil, fmt.Errorf("sqltxn: %q is over, or is no ID of a Node: %w", id, txn.ErrUnknown)
	}
	if t != nil {
		p.open[id] = t
	}
	return p.open[id], nil
}

// ofNode reports false for the IDs of Coordinator.Run.
func ofNode(id txn.ID) bool {
	_, _, _, ok := txnid.Parse(id)
	return ok
}

// Prepare implements txn.Participant. It never votes ReadOnly.
func (p *Participant) Prepare(ctx context.Context, id txn.ID) (txn.Vote, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	t, err := p.admit(id, nil)
	switch {
	case t != nil:
		defer context.AfterFunc(ctx, t.stop)() // the abort comes only after this call, so a blocked statement must not hold it up
		err = t.prepare(ctx)
	case err == nil:
		var ids []txn.ID
		if ids, err = p.Prepared(ctx); err == nil && !slices.Contains(ids, id) {
			err = fmt.Errorf("sqltxn: no work has joined %s: %w", id, txn.ErrUnknown)
		}
	}
	if err != nil {
		return txn.No, err
	}
	return txn.Yes, nil
}

// Commit implements txn.Participant.
func (p *Participant) Commit(ctx context.Context, id txn.ID) error { return p.end(ctx, id, true) }

// Abort implements txn.Participant. It interrupts a running statement of the work.
func (p *Participant) Abort(ctx context.Context, id txn.ID) error { return p.end(ctx, id, false) }

func (p *Participant) end(ctx context.Context, id txn.ID, commit bool) error {
	p.mu.Lock()
	t := p.open[id]
	delete(p.open, id)
	if !p.ended.Has(id) {
		p.ended.Put(id, xid{})
	}
	p.mu.Unlock()
	if t != nil && t.end(ctx, commit) {
		return nil
	}
	if t != nil && !commit {
		p.mu.Lock()
		p.ended.Put(id, t.xid)
		p.mu.Unlock()
	}
	return p.db.finish(ctx, p.c.journal.identity, id, commit)
}

// prepareWasLost reports whether the branch was aborted without a confirmation. The server may prepare it later.
func (p *Participant) prepareWasLost(x xid) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	lost, _ := p.ended.Get(x.id)
	return lost == x
}

// Prepared implements txn.Recoverer. It lists only the branches of this Participant.
func (p *Participant) Prepared(ctx context.Context) (ids []txn.ID, err error) {
	found, err := p.db.list(ctx)
	for _, x := range found {
		if x.journal == p.c.journal.identity && x.database == p.db.name && ofNode(x.id) {
			ids = append(ids, x.id)
		}
	}
	return ids, err
}

func (p *Participant) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range p.open {
		t.abandon()
	}
	clear(p.open)
}
