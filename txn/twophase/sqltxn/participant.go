package sqltxn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/recent"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// Participant is one database as the Resource of one twophase.Node. The Node's journal has the votes, and Config.Dir has the identity
// of the branches. So keep both on one disk, and keep the name of the database. It is safe for concurrent use.
type Participant struct {
	c       *Coordinator
	db      *database
	joining singleflight.Group

	mu    sync.Mutex
	open  map[txn.ID]*session
	ended recent.Map[xid] // late work must not begin a transaction again; the xid is set if an abort may have overtaken the PREPARE
}

var _ txn.Recoverer = (*Participant)(nil)

func newParticipant(c *Coordinator, d *database) *Participant {
	return &Participant{c: c, db: d, open: map[txn.ID]*session{}, ended: recent.Map[xid]{Limit: recent.MaxAborted}}
}

// Participant returns the Participant of a database. The error says that Config.Databases lacks the name,
// or that Config.Dir is not set.
func (c *Coordinator) Participant(database string) (*Participant, error) {
	m, err := c.member(database)
	if err != nil {
		return nil, err
	}
	if c.journal == nil {
		return nil, errors.New("sqltxn: a Participant needs Config.Dir, beside the journal of its Node")
	}
	return m.participant, nil
}

// Join returns the Tx of a transaction, and begins it at the first call. The Tx keeps a connection until the decision, also after
// ctx is done. For a remote coordinator, call Node.Enlist next. [Coordinator.Run] has the rules for the work.
//
// The error is txn.ErrUnknown if the transaction is over. It is coterie.ErrTooLarge if the ID has over 64 bytes, escaped as in a URL.
// A coordinator's name of 40 letters and digits leaves enough room.
func (p *Participant) Join(ctx context.Context, id txn.ID) (*sql.Tx, error) {
	x := newXID(id, p.c.journal.identity, p.db.name)
	if len(x.global()) > maxGlobal {
		return nil, fmt.Errorf("sqltxn: the ID %q is %w, over %d bytes: shorten the name of its coordinator", id, coterie.ErrTooLarge, maxGlobal)
	}
	if err := p.c.enter(); err != nil {
		return nil, err
	}
	defer p.c.running.Done()
	s, err, _ := p.joining.Do(string(id), func() (any, error) { return p.join(ctx, x) })
	if err != nil {
		return nil, err
	}
	return s.(*session).tx, nil
}

func (p *Participant) join(ctx context.Context, x xid) (*session, error) {
	if s, err := p.admit(x.id, nil); s != nil || err != nil {
		return s, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.c.lifetime, cancel)()
	s, err := p.db.begin(ctx, p.c.lifetime, x, p.c.isolation)
	if err != nil {
		return nil, fmt.Errorf("sqltxn: %w", err)
	}
	if _, err := p.admit(x.id, s); err != nil { // an abort has come meanwhile
		s.end(ctx, false)
		return nil, err
	}
	return s, nil
}

// admit returns the open session of a transaction, or nil. It stores s first, unless s is nil.
func (p *Participant) admit(id txn.ID, s *session) (*session, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !ofNode(id) || p.ended.Has(id) {
		return nil, fmt.Errorf("sqltxn: %q is over, or is not an ID of a Node: %w", id, txn.ErrUnknown)
	}
	if s != nil {
		p.open[id] = s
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
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	s, err := p.admit(id, nil)
	switch {
	case s != nil:
		err = s.prepare(ctx)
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
	s := p.open[id]
	delete(p.open, id)
	if !p.ended.Has(id) {
		p.ended.Put(id, xid{})
	}
	p.mu.Unlock()
	if s != nil && s.end(ctx, commit) {
		return nil
	}
	if s != nil && !commit {
		p.mu.Lock()
		p.ended.Put(id, s.xid)
		p.mu.Unlock()
	}
	if err := p.db.finish(ctx, xid{id: id, journal: p.c.journal.identity}, commit); err != nil || !commit {
		return err
	}
	// The coordinator must not forget a commit whose branch has the identity of a lost directory.
	left, err := p.db.list(ctx)
	if s == nil && slices.ContainsFunc(left, func(x xid) bool { return x.id == id && x.database == p.db.name }) {
		return fmt.Errorf("sqltxn: %s was prepared with another Config.Dir: use that directory, or commit by Resolve", id)
	}
	return err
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
	for _, s := range p.open {
		s.abandon()
	}
	clear(p.open)
}
