package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Backend is another system that stands in for a Store, such as the etcd of package consensus/kv/etcd. If ClientConfig.Replica
// is a Backend, the Client calls these methods in place of Propose and Read. Package consensus/kv/kvtest checks the result.
//
// A method with a namesake in [Client] has the same contract, but makes only one try. The Client checks the arguments, retries,
// resumes watches, and adds the revisions to a plain ErrCompacted. An outage is coterie.ErrNotLeader, coterie.ErrNoQuorum or
// coterie.ErrOverloaded if nothing was written, and otherwise coterie.ErrUnknownOutcome. A call that the system cannot serve
// with the same guarantee returns errors.ErrUnsupported. Revision 1 has no keys. All methods are safe for concurrent use.
//
// Txn gets a [DeleteAll] as a Delete of the zero Span, and a [RollbackAll] as a Rollback of the zero Span.
type Backend interface {
	Range(ctx context.Context, g Get) (res Result, newest uint64, err error)
	Txn(ctx context.Context, t Txn) (TxnResult, error)
	Compact(ctx context.Context, revision uint64) error
	Grant(ctx context.Context, ttl time.Duration) (id uint64, err error)
	Renew(ctx context.Context, id uint64) error
	Revoke(ctx context.Context, id uint64) error
	Lease(ctx context.Context, id uint64) (LeaseInfo, error)
	// Revisions returns the range of revisions that can be read. It is linearizable.
	Revisions(ctx context.Context) (oldest, newest uint64, err error)
	// Follow passes the changes of a span after a revision to yield, in order, over one connection. Each call has all further
	// events up to the revision through, so a revision must not be split between calls. The first call has no events: it says that
	// the connection stands. Follow returns nil when yield returns false. It returns an error when the connection breaks, and must
	// not connect again. Its ErrCompacted is a *CompactedError.
	Follow(ctx context.Context, s Span, after uint64, yield func(through uint64, events []Event) bool) error
}

var errNoBackup = fmt.Errorf("kv: a Backend has no backups: %w", errors.ErrUnsupported)

// translator answers the commands and the plain queries of a Client by a Backend.
type translator struct {
	coterie.Replica
	backend Backend
}

// Propose retries a command until ctx is done, but only while it is certain that nothing was written.
func (t translator) Propose(ctx context.Context, b []byte) ([]byte, error) {
	c, err := readCommand(b)
	if err != nil {
		return nil, err
	}
	var pauses pacer
	for {
		a, err := t.execute(ctx, &c)
		if !passing(err) || errors.Is(err, coterie.ErrUnknownOutcome) {
			return a, err
		}
		if err := pauses.pause(ctx, err, false); err != nil {
			return nil, err
		}
	}
}

func (t translator) execute(ctx context.Context, c *command) ([]byte, error) {
	switch c.kind {
	case cmdTxn:
		res, err := t.backend.Txn(ctx, c.txn)
		return appendTxnResult(answer(res.Revision), &res), t.withRevisions(ctx, err, c.txn.Then, c.txn.Else)
	case cmdGrant:
		id, err := t.backend.Grant(ctx, c.ttl)
		return wire.AppendUvarint(answer(0), id), err
	case cmdKeepAlive:
		return answer(0), t.backend.Renew(ctx, c.lease)
	case cmdRevoke:
		return answer(0), t.backend.Revoke(ctx, c.lease)
	case cmdCompact:
		return answer(0), t.backend.Compact(ctx, c.revision)
	}
	return nil, errNoBackup
}

// Read makes one try of a query.
func (t translator) Read(ctx context.Context, b []byte) ([]byte, error) {
	q, err := readQuery(b)
	if err != nil {
		return nil, err
	}
	switch q.kind {
	case queryGet:
		res, newest, err := t.backend.Range(ctx, q.get)
		return appendResult(answer(newest), &res), t.withRevisions(ctx, err, []Op{q.get})
	case queryLease:
		info, err := t.backend.Lease(ctx, q.lease)
		a := wire.AppendVarint(wire.AppendVarint(answer(0), int64(info.TTL)), int64(info.Left))
		return wire.AppendUvarint(a, uint64(info.Keys)), err
	case queryStatus:
		oldest, newest, err := t.backend.Revisions(ctx)
		return wire.AppendUvarint(answer(newest), oldest), err
	}
	return nil, errNoBackup
}

// withRevisions turns an ErrCompacted into a *CompactedError for the oldest Get of the acts. A failed transaction does not tell
// which branch it chose.
func (t translator) withRevisions(ctx context.Context, err error, acts ...[]Op) error {
	if !errors.Is(err, ErrCompacted) {
		return err
	}
	var compacted CompactedError
	for _, op := range slices.Concat(acts...) {
		if g, ok := op.(Get); ok && g.Revision != 0 {
			compacted.Asked = min(cmp.Or(compacted.Asked, g.Revision), g.Revision)
		}
	}
	if compacted.Oldest, _, err = t.backend.Revisions(ctx); err != nil {
		return err
	}
	return &compacted
}
