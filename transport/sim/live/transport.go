package live

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/inlet"
)

// Transport wraps the transport of a node. Closing the result closes the wrapped transport.
// Find the optional methods of the wrapped transport, such as SetPeer, by [coterie.As].
//
// While a fault holds on a link, Send cannot return the errors of the wrapped transport. A rejected message counts in Metrics.Lost.
// When the fault ends, its delayed messages leave at once.
func (f *Faults) Transport(below coterie.Transport) coterie.Transport {
	self := below.LocalID()
	f.mu.Lock()
	f.transports = append(outside(f.transports, []coterie.NodeID{self}), self)
	clear(f.implied)
	f.mu.Unlock()

	return f.wrap(below)
}

func (f *Faults) wrap(below coterie.Transport) *faultyTransport {
	self := below.LocalID()
	t := &faultyTransport{wrapper: newWrapper(below), faults: f, out: map[coterie.NodeID]*link{}, in: map[coterie.NodeID]*link{}}
	for _, peer := range f.cfg.Nodes {
		if peer != self {
			t.out[peer] = &link{owner: t, from: self, to: peer, wake: make(chan struct{}, 1)}
			t.in[peer] = &link{owner: t, from: peer, to: self, wake: make(chan struct{}, 1), incoming: true}
		}
	}
	return t
}

type faultyTransport struct {
	wrapper
	faults   *Faults
	out, in  map[coterie.NodeID]*link // by peer; the maps never change
	draining atomic.Int32             // links with a goroutine
	closed   atomic.Bool

	receiveMu sync.Mutex  // keeps the two copies of the handler equal
	handler   inlet.Inlet // for delayed messages

	sideMu sync.Mutex       // guards side
	side   *faultyTransport // nil until Side has found one
}

// Side returns the side of the wrapped transport, under the same faults.
func (t *faultyTransport) Side() coterie.Transport {
	t.sideMu.Lock()
	defer t.sideMu.Unlock()
	if t.side == nil || t.side.closed.Load() {
		below := t.wrapper.Side()
		if below == nil {
			return nil
		}
		t.side = t.faults.wrap(below)
	}
	return t.side
}

// quiet reports whether messages may bypass the links.
func (t *faultyTransport) quiet() bool { return t.faults.state.Load() == nil && t.draining.Load() == 0 }

func (t *faultyTransport) Send(to coterie.NodeID, payload []byte) error {
	if t.quiet() {
		return t.below.Send(to, payload)
	}
	if t.closed.Load() {
		return fmt.Errorf("live: send: %w", coterie.ErrClosed)
	}
	if t.out[to].take(payload) {
		return nil
	}
	return t.below.Send(to, payload)
}

func (t *faultyTransport) SendParts(to coterie.NodeID, head, payload []byte) error {
	if t.quiet() {
		return t.sendParts(to, head, payload)
	}
	return t.Send(to, slices.Concat(head, payload))
}

func (t *faultyTransport) Receive(handle func(from coterie.NodeID, payload []byte)) {
	t.receiveMu.Lock()
	defer t.receiveMu.Unlock()
	t.handler.Set(handle)
	if handle == nil {
		t.below.Receive(nil)
		return
	}
	t.below.Receive(func(from coterie.NodeID, payload []byte) {
		if t.quiet() || !t.in[from].take(payload) {
			handle(from, payload)
		}
	})
}

func (t *faultyTransport) Close() error {
	t.closed.Store(true)
	err := t.below.Close()
	for peer := range t.out {
		t.out[peer].close()
		t.in[peer].close()
	}
	t.sideMu.Lock()
	defer t.sideMu.Unlock()
	if t.side != nil {
		err = errors.Join(err, t.side.Close())
	}
	return err
}
