package primarybackup

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/coterie-go/coterie/replication/internal/position"
)

// SessionStore makes a Node a Store of package replication/session. Reads work on any node, and writes on the primary.
// It is safe for concurrent use.
//
// A position that a failover has lost gives session.ErrLost. So does a position that the node cannot check any more.
// A node knows the last 65,536 terms; each view and each start of a primary begins a term. Snapshots keep these terms
// once all members of a view have run together. After the restore of an older snapshot, a node knows no term before that snapshot.
type SessionStore struct {
	Node    *Node                                 // required
	Command func(key string, value []byte) []byte // returns the command that writes a key; required for Write
	Query   func(key string) []byte               // returns the query whose result is the value of a key; required
	// Linearizable makes each read up to date, as session.Config.MaxAge needs. Reads then work on the primary only.
	Linearizable bool
	Patience     time.Duration // how long a backup may catch up, until session.ErrBehind; default 100 ms
}

// Read answers from this node's state as soon as the state includes after.
func (s SessionStore) Read(ctx context.Context, key string, after []byte) (value, reached []byte, err error) {
	group, point, err := s.begin(ctx, after)
	if err != nil {
		return nil, nil, err
	}
	read := localRead{query: s.Query(key), after: point}
	var a localResponse
	if s.Linearizable {
		a = s.readConfirmed(ctx, read)
	} else if a = s.Node.readLocal(ctx, read); errors.Is(a.err, position.ErrBehind) {
		a = s.catchUp(ctx, read)
	}
	switch {
	case a.err != nil:
		return nil, nil, a.err
	case a.logPoint == point:
		return a.result, after, nil
	}
	return a.result, a.encode(group), nil
}

// Write proposes a command if the log includes after. Its other errors are the errors of [Node.Propose]. If the primary
// is replaced and returns during the call, session.ErrLost may come after the write.
func (s SessionStore) Write(ctx context.Context, key string, value, after []byte) (reached []byte, err error) {
	if s.Command == nil {
		return nil, errors.New("primarybackup: SessionStore.Command is required for Write")
	}
	group, point, err := s.begin(ctx, after)
	if err != nil {
		return nil, err
	}
	check := localRead{query: s.Query(key), after: point, checkOnly: true}
	before := s.Node.readLocal(ctx, check)
	if errors.Is(before.err, position.ErrBehind) {
		before = s.readConfirmed(ctx, check)
	}
	if before.err != nil {
		return nil, before.err
	}
	o := s.Node.proposeAndWait(ctx, s.Command(key, value))
	if o.err == nil && o.at.term != before.term {
		if err := s.Node.readLocal(ctx, check).err; errors.Is(err, position.ErrLost) {
			o.err = err
		}
	}
	if o.err != nil {
		return nil, o.err
	}
	return o.at.encode(group), nil
}

func (s SessionStore) begin(ctx context.Context, after []byte) (group uint64, point logPoint, err error) {
	if s.Node == nil || s.Query == nil {
		return 0, point, errors.New("primarybackup: SessionStore.Node and SessionStore.Query are required")
	}
	// A group may stay without an identity, so most calls do not ask the core again.
	if n := s.Node; n.group.Load() == 0 && n.groupMisses.Add(1)%64 == 1 {
		if err := n.host.Do(ctx, func(_ time.Time, c *Core) { n.group.Store(uint64(c.identity.directory.Group)) }); err != nil {
			return 0, point, err
		}
	}
	group = s.Node.group.Load()
	point, err = decodePoint(after, group)
	return group, point, err
}

func (s SessionStore) catchUp(ctx context.Context, read localRead) (a localResponse) {
	if s.Node.View().Primary == s.Node.cfg.ID {
		return s.readConfirmed(ctx, read)
	}
	err := position.Await(ctx, cmp.Or(s.Patience, 100*time.Millisecond), func() error {
		a = s.Node.readLocal(ctx, read)
		return a.err
	})
	a.err = err
	return a
}

// readConfirmed reads after the backups have confirmed this primary. A position that is still ahead is in no log.
func (s SessionStore) readConfirmed(ctx context.Context, read localRead) localResponse {
	if o := s.Node.readAndWait(ctx, read.query); o.err != nil && o.at.index == 0 { // else the error is the query's
		return localResponse{err: o.err}
	}
	a := s.Node.readLocal(ctx, read)
	if errors.Is(a.err, position.ErrBehind) {
		a.err = read.after.lost()
	}
	return a
}
