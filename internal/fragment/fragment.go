// Package fragment carries payloads that are longer than a transport takes. It splits them on one side and joins them on the
// other side. So the limits of a protocol do not depend on the limit of its transport.
//
// The fragments for a peer form a numbered stream. The peer acknowledges each one, and few are in flight. So a payload also
// passes a transport that loses or reorders messages, or whose queue is shorter than the payload.
//
// The result is still best effort: a payload may be lost or repeated, and short payloads overtake it. A copy of a slow payload is
// dropped until the peer has acknowledged that payload.
package fragment

import (
	"errors"
	"fmt"
	"sync"

	"github.com/coterie-go/coterie"
)

// MaxPayload is the longest payload that is split, in bytes. A receiver holds one such payload for each peer.
const MaxPayload = 128 << 20

// Transport is a coterie.Transport that takes longer payloads than the transport below it. Receive(nil) ends its goroutines.
type Transport struct {
	coterie.Transport

	// Set these fields before the first call. The functions may be nil, and must not block.
	Split   func(to coterie.NodeID, bytes int) // a payload was too long, so the protocol may choose shorter ones
	Joining func()                             // a fragment has arrived, so short payloads may be overtaking a long one
	Stalled func(to coterie.NodeID, err error) // payloads were dropped, because no fragment was acknowledged

	mu      sync.Mutex // guards the fields below, and the queues of the senders
	senders map[coterie.NodeID]*sender
	joiners map[coterie.NodeID]*joiner
	stop    chan struct{} // closed by Receive(nil); nil while there is no handler
	running sync.WaitGroup
}

// New returns a Transport over another transport.
func New(below coterie.Transport) *Transport { return &Transport{Transport: below} }

// Send sends a payload, in fragments if the transport below finds it too long.
func (t *Transport) Send(to coterie.NodeID, payload []byte) error {
	err := t.Transport.Send(to, payload)
	if !errors.Is(err, coterie.ErrTooLarge) || len(payload) <= leastFragment || len(payload) > MaxPayload {
		return err
	}
	if t.Split != nil {
		t.Split(to, len(payload))
	}
	t.enqueue(to, payload)
	return nil
}

// Receive sets the handler, which gets whole payloads. It also gets a malformed fragment, so that the protocol reports it.
func (t *Transport) Receive(handle func(from coterie.NodeID, payload []byte)) {
	if handle == nil {
		t.Transport.Receive(nil)
		t.halt()
		return
	}
	t.mu.Lock()
	if t.stop == nil {
		t.stop = make(chan struct{})
	}
	t.mu.Unlock()
	t.Transport.Receive(func(from coterie.NodeID, payload []byte) {
		if len(payload) == 0 || payload[0] != mark {
			handle(from, payload)
			return
		}
		whole, err := t.take(from, payload)
		if err != nil {
			handle(from, payload)
		}
		for _, joined := range whole {
			handle(from, joined)
		}
	})
}

// Close also closes the transport below.
func (t *Transport) Close() error {
	t.halt()
	return t.Transport.Close()
}

func (t *Transport) halt() {
	t.mu.Lock()
	if t.stop != nil {
		close(t.stop)
	}
	t.stop, t.senders, t.joiners = nil, nil, nil
	t.mu.Unlock()
	t.running.Wait()
}

// take handles a message of this package, and returns the payloads that it completes.
func (t *Transport) take(from coterie.NodeID, payload []byte) (whole [][]byte, err error) {
	if len(payload) > 1 && payload[1] == burstFormat {
		return nil, nil // the stream brings the same payload
	}
	m, err := decode(payload)
	if err != nil {
		return nil, fmt.Errorf("fragment: %w", err)
	}
	switch m.kind {
	case kindMore, kindLast:
		if t.Joining != nil {
			t.Joining()
		}
		var response message
		whole, response = t.joiner(from).add(m)
		_ = t.Transport.Send(from, response.encode()) // the peer repeats the fragment
	case kindAck, kindReset:
		t.answered(from, m)
	}
	return whole, nil
}

// Fits reports whether a transport takes a payload of a size. It finds out by sending one, which the receiver drops.
func Fits(t coterie.Transport, to coterie.NodeID, bytes int) bool {
	head := message{kind: kindProbe}.encode()
	probe := make([]byte, max(bytes, len(head)))
	copy(probe, head)
	return !errors.Is(t.Send(to, probe), coterie.ErrTooLarge)
}

const (
	headBytes = 1 << 10 // the room for a protocol's own fields beside the data of a message
	maxProbe  = 1 << 30 // a transport that takes so many bytes counts as unlimited
)

// Longest takes the bytes that a Config allows in one message. It returns fewer if so many could travel neither in fragments nor whole.
// In an ordered history, such a message would block all later messages.
func Longest(t coterie.Transport, bytes int) int {
	const inFragments = MaxPayload - headBytes
	if bytes <= inFragments || Fits(t, t.LocalID(), min(bytes, maxProbe)+headBytes) {
		return bytes
	}
	return inFragments
}
