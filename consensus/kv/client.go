package kv

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// ClientConfig says where the store is.
type ClientConfig struct {
	// Replica must have a Store as its state machine. It is a node of this process, or the result of consensus.Dial.
	// Wrap a node of this process by Watchable to watch it without polling. Required; not closed by the Client.
	//
	// If it is a consensus.Replica, the client opens a session. Each write is then applied exactly once, and is retried
	// until ctx is done. Otherwise an attempt is one Propose, and its errors are the errors of coterie.Replica.
	//
	// A Replica that is a [Backend] needs no Store.
	Replica coterie.Replica
	// LeaderTimeout is how long a read, a Watch and an Await try on while no leader answers. Then they return the reason,
	// coterie.ErrNotLeader for one. Default: until ctx is done; the error then has both.
	LeaderTimeout time.Duration
}

// Client is a typed client of a Store. Its methods are safe for concurrent use. Its reads are linearizable.
//
// Errors come from the store (ErrCompacted and so on) or from the replica. After a coterie.ErrUnknownOutcome a write
// may have been applied, or may be applied later.
type Client struct {
	replica coterie.Replica
	once    *consensus.Proposer // nil if the replica has no sessions
	waiter  consensus.Waiter    // nil if the replica is none
	backend Backend             // nil if the replica is none

	leaderTimeout time.Duration
}

// NewClient makes a client. It asks nothing yet. The error names the field of the config.
func NewClient(cfg ClientConfig) (*Client, error) {
	v := valid.New("kv: ClientConfig.")
	v.Refuse(cfg.Replica == nil, "Replica is required")
	v.Refuse(cfg.LeaderTimeout < 0, "LeaderTimeout is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	c := &Client{replica: cfg.Replica, leaderTimeout: cfg.LeaderTimeout}
	if c.backend, _ = cfg.Replica.(Backend); c.backend != nil {
		c.replica = translator{cfg.Replica, c.backend}
		return c, nil
	}
	if r, ok := cfg.Replica.(consensus.Replica); ok {
		c.once = consensus.NewProposer(r)
	}
	c.waiter, _ = cfg.Replica.(consensus.Waiter)
	return c, nil
}

// ExactlyOnce reports whether the client has sessions. Its writes are then applied exactly once, also if they are
// retried.
func (c *Client) ExactlyOnce() bool { return c.once != nil }

// Get returns a key, or ErrNotFound.
func (c *Client) Get(ctx context.Context, key string) (KV, error) {
	res, _, err := c.Range(ctx, Get{Span: Key(key)})
	if err != nil {
		return KV{}, err
	}
	if len(res.KVs) == 0 {
		return KV{}, fmt.Errorf("%w: %q", ErrNotFound, key)
	}
	return res.KVs[0], nil
}

// Range reads keys, and tells the revision that they are of, which is the newest if g.Revision is 0. A response has about
// a megabyte at most: if it has More, go on after its last key, at the same revision; or use All.
func (c *Client) Range(ctx context.Context, g Get) (res Result, revision uint64, err error) {
	ctx, loan := callopt.TakeLoan(ctx)
	q := query{kind: queryGet, brief: loan != nil, get: g}
	r, revision, err := c.ask(ctx, &q)
	if err != nil {
		return Result{}, 0, err
	}
	res = readResult(&r)
	if withheld := q.brief && r.Bool(); withheld {
		return borrowRange(loan, g)
	}
	if g.Revision != 0 {
		revision = g.Revision
	}
	return res, revision, wrong(r.Done())
}

// All yields the keys of a span in order, all of one revision, 0 for the newest, however many responses that takes. An
// error ends it.
func (c *Client) All(ctx context.Context, s Span, revision uint64) iter.Seq2[KV, error] {
	return func(yield func(KV, error) bool) {
		next := Get{Span: s, Revision: revision}
		for {
			res, at, err := c.Range(ctx, next)
			if err != nil {
				yield(KV{}, err)
				return
			}
			for _, k := range res.KVs {
				if !yield(k, nil) {
					return
				}
			}
			if !res.More {
				return
			}
			next.Span.From = Key(res.KVs[len(res.KVs)-1].Key).To
			next.Revision = at
			if next.Span.From == "" {
				return // it was the last key that can be
			}
		}
	}
}

// Put writes a key and returns the revision of that.
func (c *Client) Put(ctx context.Context, key string, value []byte) (revision uint64, err error) {
	res, err := c.Txn(ctx, Txn{Then: []Op{Put{Key: key, Value: value}}})
	return res.Revision, err
}

// Delete removes the keys of a span and returns how many there were. The zero Span is an ErrBadCommand; see [DeleteAll].
func (c *Client) Delete(ctx context.Context, s Span) (count int, err error) {
	res, err := c.Txn(ctx, Txn{Then: []Op{Delete{Span: s}}})
	if err != nil {
		return 0, err
	}
	return res.Results[0].Count, nil
}

// Rollback restores the keys of a span to their state at a revision. It makes a new revision, and returns how many keys
// changed. The zero Span is an ErrBadCommand; see [RollbackAll].
func (c *Client) Rollback(ctx context.Context, s Span, revision uint64) (changed int, err error) {
	res, err := c.Txn(ctx, Txn{Then: []Op{Rollback{Span: s, Revision: revision}}})
	if err != nil {
		return 0, err
	}
	return res.Results[0].Count, nil
}

// Txn does a transaction. Each Get in it returns at least one key, so many Gets of large values can make a result that
// is too large for the connection. The transaction is then done, and the error is [consensus.ErrResultTooLarge].
// Every replica builds that result in memory, unless it sets a limit by [Store.ApplyWithin], as package embed does.
func (c *Client) Txn(ctx context.Context, t Txn) (TxnResult, error) {
	command, err := t.Command()
	if err != nil {
		return TxnResult{}, err
	}
	r, revision, err := c.do(ctx, command)
	if err != nil {
		return TxnResult{}, err
	}
	res, err := readTxnResult(&r, revision)
	if err == nil && len(res.Results) != len(t.Then) && res.Succeeded {
		err = errors.New("kv: response to another transaction")
	}
	return res, err
}

// Grant makes a lease. The lease ends if it is not renewed for the TTL, by the log's clock. If no clock of a replica is
// wrong, that is at least a TTL after the call of Grant. Its keys go with it. Most callers want KeepAlive.
// A TTL under 1 ms is an ErrBadCommand.
func (c *Client) Grant(ctx context.Context, ttl time.Duration) (id uint64, err error) {
	if ttl <= 0 || ttl > MaxTTL {
		return 0, fmt.Errorf("%w: TTL %v is not from 1 ms to %v", ErrBadCommand, ttl, MaxTTL)
	}
	if err := valid.Unit("TTL", ttl); err != nil {
		return 0, fmt.Errorf("%w: %w", ErrBadCommand, err)
	}
	r, _, err := c.do(ctx, wire.AppendVarint(start(cmdGrant), int64(ttl)))
	if err != nil {
		return 0, err
	}
	id = r.Uvarint()
	return id, wrong(r.Done())
}

// Renew gives a lease its full TTL again. ErrNoLease means that the lease has ended forever. Renew retries without a
// session. A repeated renewal does no harm. In a session it would wait behind a thousand other commands while the lease
// runs out. A follower forwards the renewal to the leader, as it forwards the commands of a session.
func (c *Client) Renew(ctx context.Context, id uint64) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	command := wire.AppendUvarint(start(cmdKeepAlive), id)
	var b pacer
	for {
		a, err := c.replica.Propose(callopt.Forward(ctx), command)
		if err == nil {
			_, _, err = readReply(a)
			return err
		}
		if err = b.pause(ctx, err, false); err != nil {
			return err
		}
	}
}

// Revoke ends a lease and removes its keys. ErrNoLease says that it has ended before.
func (c *Client) Revoke(ctx context.Context, id uint64) error {
	_, _, err := c.do(ctx, wire.AppendUvarint(start(cmdRevoke), id))
	return err
}

// Compact makes the store forget the revisions before one. The newest is always kept.
func (c *Client) Compact(ctx context.Context, revision uint64) error {
	_, _, err := c.do(ctx, wire.AppendUvarint(start(cmdCompact), revision))
	return err
}

// LeaseInfo is the store's record of a lease.
type LeaseInfo struct {
	TTL  time.Duration `help:"The time that each renewal gives to the lease."`
	Left time.Duration `help:"The time until the lease ends, by the log's clock. That clock stands still while nothing is written."`
	Keys int           `help:"Keys that end with the lease."`
}

// Lease describes a lease, or returns ErrNoLease.
func (c *Client) Lease(ctx context.Context, id uint64) (LeaseInfo, error) {
	r, _, err := c.ask(ctx, &query{kind: queryLease, lease: id})
	if err != nil {
		return LeaseInfo{}, err
	}
	info := LeaseInfo{TTL: time.Duration(r.Varint()), Left: time.Duration(r.Varint()), Keys: r.Int(wire.MaxCount)}
	return info, wrong(r.Done())
}

// Status describes a Store.
type Status struct {
	Revision uint64 `help:"The newest revision."`
	Oldest   uint64 `help:"The oldest revision that can be read."`
	Keys     int    `help:"Keys in the newest revision."`
	Bytes    int64  `help:"Bytes of the keys and values, as Config.MaxBytes counts them."`
	Leases   int    `help:"Leases that have not ended."`
}

// Status describes the store. A [Backend] tells only its revisions: Keys, Bytes and Leases are then -1.
func (c *Client) Status(ctx context.Context) (Status, error) {
	r, revision, err := c.ask(ctx, &query{kind: queryStatus})
	if err != nil {
		return Status{}, err
	}
	if c.backend != nil {
		return Status{Revision: revision, Oldest: r.Uvarint(), Keys: -1, Bytes: -1, Leases: -1}, nil
	}
	s := Status{
		Revision: revision, Oldest: r.Uvarint(), Keys: r.Int(wire.MaxCount), Bytes: r.Int64(1 << 60), Leases: r.Int(wire.MaxCount),
	}
	return s, wrong(r.Done())
}

// Close ends the client's session. Leases are left alone. The Client must not be used after. If ctx is done first, Close returns
// its error, and goes on in the background for at most 5 s.
func (c *Client) Close(ctx context.Context) error {
	if c.once == nil {
		return nil
	}
	return c.once.Close(ctx)
}

// ask asks until there is a response: a question may be repeated.
func (c *Client) ask(ctx context.Context, q *query) (r wire.Reader, revision uint64, err error) {
	b := c.newPacer()
	for {
		r, revision, err = c.askOnce(ctx, q)
		if err == nil || !passing(err) {
			return r, revision, err
		}
		if err = b.pause(ctx, err, false); err != nil {
			return r, 0, err
		}
	}
}

func (c *Client) askOnce(ctx context.Context, q *query) (r wire.Reader, revision uint64, _ error) {
	b := q.encode()
	if _, err := readQuery(b); err != nil {
		return r, 0, err
	}
	if c.leaderTimeout > 0 { // a Client of consensus tries on by itself
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, valid.Clamp(c.leaderTimeout, 2)+q.wait)
		defer cancel()
	}
	var a []byte
	var err error
	if c.waiter != nil && q.wait > 0 {
		a, err = c.waiter.Wait(callopt.Probe(ctx, (&query{kind: queryStatus}).encode()), b, q.wait)
	} else {
		a, err = c.replica.Read(ctx, b)
	}
	return c.readResponse(a, err)
}

// do has a command applied, exactly once if there are sessions.
func (c *Client) do(ctx context.Context, b []byte) (r wire.Reader, revision uint64, err error) {
	if err := ctx.Err(); err != nil {
		return r, 0, err
	}
	var a []byte
	if c.once == nil {
		a, err = c.replica.Propose(callopt.Forward(ctx), b)
	} else {
		a, err = c.once.Propose(ctx, b)
	}
	return c.readResponse(a, err)
}

// readResponse decodes the result of a call to the replica. The Client has checked its request, so a server that finds it
// malformed is probably not a plain Store.
func (c *Client) readResponse(response []byte, err error) (r wire.Reader, revision uint64, _ error) {
	if err == nil {
		r, revision, err = readReply(response)
	}
	if _, dialed := c.replica.(*consensus.Client); dialed && errors.Is(err, ErrBadCommand) {
		err = fmt.Errorf("%w; for the nodes of package embed and of coterie serve, connect by embed.Dial, not by consensus.Dial", err)
	}
	return r, revision, err
}
