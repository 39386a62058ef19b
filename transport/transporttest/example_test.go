package transporttest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/transporttest"
)

const (
	maxPayload  = 64 << 10 // bytes
	queueLength = 256      // messages
)

type message struct {
	from    coterie.NodeID
	payload []byte
}

// link is a whole coterie.Transport. Its channels stand for your network or message bus.
type link struct {
	id      coterie.NodeID
	inboxes map[coterie.NodeID]chan message // the queues of all nodes; the map never changes
	open    context.Context
	cancel  context.CancelFunc
	reader  sync.WaitGroup

	mu     sync.Mutex // held while handle runs; Send must not take it, because a handler may send
	handle func(from coterie.NodeID, payload []byte)
}

func newLink(id coterie.NodeID, inboxes map[coterie.NodeID]chan message) *link {
	l := &link{id: id, inboxes: inboxes}
	l.open, l.cancel = context.WithCancel(context.Background())
	l.reader.Go(l.read)
	return l
}

func (l *link) LocalID() coterie.NodeID { return l.id }

func (l *link) Send(to coterie.NodeID, payload []byte) error {
	inbox, known := l.inboxes[to]
	switch {
	case l.open.Err() != nil:
		return coterie.ErrClosed
	case !known:
		return fmt.Errorf("send to %q: %w", to, transport.ErrUnknownPeer)
	case len(payload) > maxPayload:
		return fmt.Errorf("send %d bytes, limit %d: %w", len(payload), maxPayload, transport.ErrTooLarge)
	}
	select {
	case inbox <- message{l.id, payload}:
	default: // Send must not block, and the protocols repeat lost messages
	}
	return nil
}

func (l *link) Receive(handle func(from coterie.NodeID, payload []byte)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.handle = handle
}

func (l *link) Close() error {
	l.cancel()
	l.reader.Wait()
	return nil
}

func (l *link) read() {
	for {
		select {
		case <-l.open.Done():
			return
		case m := <-l.inboxes[l.id]:
			l.mu.Lock()
			if l.handle != nil {
				l.handle(m.from, m.payload)
			}
			l.mu.Unlock()
		}
	}
}

// newLinks is the transporttest.Factory of link.
func newLinks(_ *testing.T, ids ...coterie.NodeID) *transporttest.Cluster {
	inboxes := map[coterie.NodeID]chan message{}
	for _, id := range ids {
		inboxes[id] = make(chan message, queueLength)
	}
	cluster := &transporttest.Cluster{MaxPayload: maxPayload}
	for _, id := range ids {
		cluster.Nodes = append(cluster.Nodes, newLink(id, inboxes))
	}
	return cluster
}

// A Transport needs only four methods. The type link passes the suite. Test your transport in the same way.
func Example() {
	_ = func(t *testing.T) { // TestConforms
		transporttest.Run(t, newLinks)
	}
	// Output:
}
