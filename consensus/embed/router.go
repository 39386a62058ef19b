package embed

import (
	"context"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/raft"
)

// router is the replica of the whole machine. It lets each waiting query wait at the store of its part.
type router struct {
	*raft.Node
	waiters   [kindCustom + 1]consensus.Replica
	responses *responseRoom
}

func newRouter(node *raft.Node, m *machine, responses *responseRoom) *router {
	r := &router{Node: node, responses: responses}
	for kind, p := range m.parts {
		if store, ok := coterie.As[consensus.Waitable](p.StateMachine); ok {
			r.waiters[kind] = consensus.Watchable(queries{node, byte(kind)}, store)
		}
	}
	r.waiters[kindKeys] = kv.Watchable(queries{node, kindKeys}, m.keys) // it also obeys a callopt.Loan
	return r
}

func (r *router) Read(ctx context.Context, query []byte) ([]byte, error) {
	switch {
	case len(query) == 0 || query[0] > kindCustom || r.waiters[query[0]] == nil:
		return r.Node.Read(ctx, query)
	case query[0] == kindKeys && ctx.Value(remoteKey{}) != nil:
		return r.responses.readForRemote(ctx, r.waiters[kindKeys], query[1:])
	}
	return r.waiters[query[0]].Read(ctx, query[1:])
}

func (r *router) Wait(ctx context.Context, query []byte, _ time.Duration) ([]byte, error) {
	return r.Read(ctx, query)
}

// queries sends the queries of one part to the node. It embeds the node, so that consensus.Watchable sees changes of the leader.
type queries struct {
	*raft.Node
	kind byte
}

func (q queries) Read(ctx context.Context, query []byte) ([]byte, error) {
	return q.Node.Read(ctx, append(append(make([]byte, 0, 1+len(query)), q.kind), query...))
}
