package embed

import (
	"cmp"
	"context"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
)

// The response to a write exists only when the write has happened, and then a 429 would be false. Transactions and takes therefore wait
// for room before they are proposed. They estimate their response from the state of this node. A wrong estimate overfills the room
// for a while, and fails no request.

// pageBytes is the most that a page of keys or messages is expected to have.
const pageBytes = 1 << 20

// expectedOfTxn estimates the bytes that the gets of a transaction return.
func (n *Node) expectedOfTxn(txn kv.Txn) int {
	view := n.machine.keys.View()
	return max(expectedOfOps(view, txn.Then), expectedOfOps(view, txn.Else))
}

func expectedOfOps(view kv.View, ops []kv.Op) (bytes int) {
	const keyOverhead = 64 // as in maxResultBytes
	for _, op := range ops {
		get, ok := op.(kv.Get)
		if !ok {
			continue
		}
		for k := range view.All(get.Span) {
			bytes += len(k.Key) + len(k.Value) + keyOverhead
			if bytes >= pageBytes { // beyond a page, each get returns only its first key
				break
			}
		}
	}
	return min(bytes, maxResultBytes)
}

// inspectLocally describes a queue as this node has applied it. It returns zeros for a missing queue; the request reports that error.
func (n *Node) inspectLocally(ctx context.Context, queue string) mq.Info {
	local, _ := mq.NewClient(mq.ClientConfig{Replica: localReplica{store: n.machine.queues}}) // the config is valid
	info, _ := local.Inspect(ctx, queue)
	return info
}

// expectedOfQueue estimates the bytes of some messages of a queue by their average size.
func expectedOfQueue(info mq.Info, messages int) int {
	if info.Depth == 0 {
		return 0
	}
	return int(min(info.Bytes/int64(info.Depth)*int64(min(messages, info.Depth)), pageBytes))
}

// peekWithRoom is mq.Client.Peek after a wait for room. If the estimate was too low, it drops the result and waits then.
func (n *Node) peekWithRoom(c *call, peek mq.Peek) ([]mq.Held, error) {
	expected := expectedOfQueue(n.inspectLocally(c.ctx, peek.Queue), cmp.Or(peek.Max, mq.DefaultReadMax))
	if expected < smallResponseBytes {
		held, err := n.queues.Peek(c.ctx, peek)
		expected = 0
		for i := range held {
			expected += len(held[i].Body)
		}
		if expected < smallResponseBytes {
			return held, err
		}
	}
	if err := c.reserveResult(expected); err != nil {
		return nil, err
	}
	return n.queues.Peek(c.ctx, peek)
}

// queryHook runs a query of a view on behalf of an HTTP request.
type queryHook func(query func() ([]byte, error)) ([]byte, error)

type queryHookKey struct{}

// aroundQuery runs a query, within the queryHook of the context if there is one.
func aroundQuery(ctx context.Context, query func() ([]byte, error)) ([]byte, error) {
	if hook, ok := ctx.Value(queryHookKey{}).(queryHook); ok {
		return hook(query)
	}
	return query()
}

// withRoomForTake returns the context of a take. A take waits for a message by a query, and then proposes its command. It reserves
// room between the two, so a long poll holds none.
func (n *Node) withRoomForTake(c *call, take mq.Take) context.Context {
	return context.WithValue(c.ctx, queryHookKey{}, queryHook(func(query func() ([]byte, error)) ([]byte, error) {
		c.leaveResponseRoom()
		response, err := query()
		if err != nil {
			return nil, err
		}
		info := n.inspectLocally(c.ctx, take.Queue)
		return response, c.reserveResult(expectedOfQueue(info, min(max(take.Max, 1), info.Waiting)))
	}))
}
