package kv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Check returns nil if the caller of a context may read and write these spans; see [Span.Covers]. The caller of a rejected call
// gets rpc.ErrForbidden and no reason. Only rpc.ErrUnauthenticated and coterie.ErrOverloaded keep their meaning.
// One call may be checked in several parts. Many goroutines call a Check at once.
type Check func(ctx context.Context, reads, writes []Span) error

// Guard returns a replica that checks each call but its own Status first. Give it to consensus.Serve or consensus.Handler. It must be the
// outermost wrapper: Guard(Watchable(node, store), check). Its method Guarded tells consensus.Handler to admit callers without a
// client certificate. So the Check must authenticate each caller, and the server should have HTTPS to protect the tokens.
//
//	call                         reads                      writes
//	Get, Range, Watch, Await     their keys
//	Txn, in both branches        conditions, Get, Rollback  Put, Delete, Rollback; the whole prefix of a sequential Put
//	Lease                        the keys of the lease
//	Renew, Revoke, Put.Lease                                the keys of the lease
//	backup                       all keys
//	Compact, restore                                        all keys
//	Grant, Status, sessions      no keys                    no keys
//
// Unknown commands are rejected. A watch is checked before each response. To find the keys of a lease costs one more read. A
// lease with over 1,024 keys counts as 1,024 spans, which include the keys between its keys.
//
// A session and a lease without keys belong to the callers that know the id. So they get random ids, which costs two more entries
// of the log. That needs Raft or Paxos. Other groups number them in order.
// So does a replica without a Guard: give the clients in the node's own process a Guard that permits all.
//
// Each reader of a key sees the id of its lease. Once that lease has no keys, such a reader may revoke it, or take it over by a key
// of its own. A key that joins a lease between the check and the revocation goes with the lease.
//
// The port on which the nodes reach each other has no guard. Give the callers certificates of another authority.
func Guard(replica consensus.Replica, check Check) consensus.Waiter { return &guard{replica, check} }

// guard does not embed the replica, so that no method is unguarded by default.
type guard struct {
	replica consensus.Replica
	check   Check
}

// Guarded is the optional method that consensus.Handler looks for.
func (g *guard) Guarded() bool { return true }

func (g *guard) Status() coterie.Status { return g.replica.Status() }

func (g *guard) Close() error { return g.replica.Close() }

func (g *guard) OpenSession(ctx context.Context) (uint64, error) {
	if err := g.permit(ctx, nil, nil); err != nil {
		return 0, err
	}
	return g.replica.OpenSession(callopt.Secret(ctx))
}

func (g *guard) EndSession(ctx context.Context, id uint64) error {
	if err := g.permit(ctx, nil, nil); err != nil {
		return err
	}
	return g.replica.EndSession(ctx, id)
}

func (g *guard) Propose(ctx context.Context, command []byte) ([]byte, error) {
	ctx, err := g.permitCommand(ctx, command)
	if err != nil {
		return nil, err
	}
	return g.replica.Propose(ctx, command)
}

func (g *guard) ProposeAs(ctx context.Context, tag consensus.Tag, command []byte) ([]byte, error) {
	ctx, err := g.permitCommand(ctx, command)
	if err != nil {
		return nil, err
	}
	return g.replica.ProposeAs(ctx, tag, command)
}

func (g *guard) Read(ctx context.Context, query []byte) ([]byte, error) { return g.Wait(ctx, query, 0) }

func (g *guard) Wait(ctx context.Context, b []byte, _ time.Duration) (response []byte, err error) {
	q, err := readQuery(b)
	if err != nil {
		return appendFault(0, err), nil // as a Store does, so that the client gets the same error
	}
	if err := g.permitQuery(ctx, &q); err != nil {
		return nil, err
	}
	if waiter, ok := g.replica.(consensus.Waiter); ok {
		response, err = waiter.Wait(ctx, b, q.wait)
	} else {
		response, err = g.replica.Read(ctx, b)
	}
	if q.wait > 0 && err == nil && g.permitQuery(ctx, &q) != nil { // a Client asks again, perhaps with a new token
		return nil, fmt.Errorf("kv: the caller's right ended during the wait: %w", coterie.ErrUnknownOutcome)
	}
	return response, err
}

func rejection(code rpc.Code) error {
	return &rpc.Error{Code: code, Message: "rpc: " + code.String(), NotRun: true}
}

func (g *guard) permit(ctx context.Context, reads, writes []Span) error {
	err := g.check(ctx, reads, writes)
	if err == nil {
		return nil
	}
	if explained, ok := errors.AsType[denial.ExplainedError](err); ok { // only the Check of package embed can make this error
		return explained
	}
	if code := rpc.CodeOf(err); code == rpc.Unauthenticated || code == rpc.Overloaded {
		return rejection(code)
	}
	return rejection(rpc.Forbidden)
}

func (g *guard) permitQuery(ctx context.Context, q *query) error {
	switch q.kind {
	case queryGet:
		return g.permit(ctx, []Span{q.get.Span}, nil)
	case queryFollow:
		return g.permit(ctx, []Span{q.span}, nil)
	case queryTurn:
		return g.permit(ctx, append([]Span{Key(q.turn.Key)}, q.turn.Spans...), nil)
	case queryLease:
		keys, err := g.keysOf(ctx, q.lease)
		if err != nil {
			return err
		}
		return g.permit(denial.ForLease(ctx), keys, nil)
	case queryStatus:
		return g.permit(ctx, nil, nil)
	case queryPin, queryPage, queryUnpin, queryLeaseKeys:
		return g.permit(ctx, []Span{{}}, nil)
	}
	return rejection(rpc.Forbidden)
}

// permitCommand returns the context for the replica.
func (g *guard) permitCommand(ctx context.Context, b []byte) (context.Context, error) {
	var reads, writes []Span
	var leases []uint64
	switch c, _ := readCommand(b); c.kind { // after an error the kind is 0
	case cmdTxn:
		reads, writes, leases = c.txn.spans()
	case cmdGrant:
		ctx = callopt.Secret(ctx)
	case cmdKeepAlive, cmdRevoke:
		leases = []uint64{c.lease}
	case cmdCompact, cmdRestore:
		writes = []Span{{}}
	default:
		return ctx, rejection(rpc.Forbidden)
	}
	err := g.permit(ctx, reads, writes)
	for i := 0; i < len(leases) && err == nil; i++ {
		if writes, err = g.keysOf(ctx, leases[i]); err == nil {
			err = g.permit(denial.ForLease(ctx), nil, writes)
		}
	}
	return ctx, err
}

// spans returns the keys and the leases that a transaction may touch.
func (t Txn) spans() (reads, writes []Span, leases []uint64) {
	for _, c := range t.If {
		if c.Field != FieldCount {
			c.Span = Key(c.Key)
		}
		reads = append(reads, c.Span)
	}
	for _, op := range slices.Concat(t.Then, t.Else) {
		switch op := op.(type) {
		case Get:
			reads = append(reads, op.Span)
		case Delete:
			writes = append(writes, op.Span)
		case Rollback: // its count tells whether a guess equals an old value
			reads, writes = append(reads, op.Span), append(writes, op.Span)
		case Put:
			if writes = append(writes, Key(op.Key)); op.Sequential {
				writes[len(writes)-1] = Prefix(op.Key)
			}
			if op.Lease != 0 && !slices.Contains(leases, op.Lease) {
				leases = append(leases, op.Lease)
			}
		default:
			reads, writes = append(reads, Span{}), append(writes, Span{})
		}
	}
	return reads, writes, leases
}

func (g *guard) keysOf(ctx context.Context, lease uint64) (keys []Span, _ error) {
	response, err := g.replica.Read(ctx, (&query{kind: queryLeaseKeys, lease: lease}).encode())
	if err != nil {
		return nil, err
	}
	r, _, err := readReply(response)
	for err == nil && r.Len() > 0 {
		keys = append(keys, Span{From: r.String(), To: r.String()})
		err = wrong(r.Err())
	}
	return keys, err
}

// maxLeaseSpans bounds the work of one queryLeaseKeys.
const maxLeaseSpans = 1024

// appendKeys appends spans that cover the keys of a lease. The lease may be nil.
func (l *lease) appendKeys(b []byte) []byte {
	if l == nil {
		return b
	}
	n := l.keys.len()
	for i, step := 0, (n+maxLeaseSpans-1)/maxLeaseSpans; i < n; i += step {
		b = wire.AppendString(wire.AppendString(b, l.keys.nth(i).key()), Key(l.keys.nth(min(i+step, n)-1).key()).To)
	}
	return b
}
