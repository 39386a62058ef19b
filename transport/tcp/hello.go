package tcp

import (
	"fmt"
	"io"
	"math"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// These are the kinds of frames on a connection. Package frame defines the format of a frame.
const (
	kindHello   byte = 1 // the first frame on a connection: the node that connects, and the node that it wants to reach
	kindWelcome byte = 2 // the response to it: come in, or why not
	kindData    byte = 3 // a payload
	kindPing    byte = 4 // from the node that connected: are you there? With the number of its process, see newPing
	kindPong    byte = 5 // the response to a ping; also sent unasked now and then while much data arrives
)

func newReader(from io.Reader, limit int) *frame.Reader {
	return &frame.Reader{From: from, Limit: limit, What: "tcp frame"}
}

// maxHello bounds the payload of hello and welcome frames.
const maxHello = 4 << 10

// hello names the node that connects and the node that it wants to reach.
type hello struct{ from, to coterie.NodeID }

func (h hello) encode() []byte { return wire.AppendString(wire.AppendString(nil, h.from), h.to) }

func decodeHello(payload []byte) (hello, error) {
	r := wire.NewReader(payload)
	h := hello{from: coterie.NodeID(r.String()), to: coterie.NodeID(r.String())}
	if r.Err() == nil && (h.from == "" || h.to == "") {
		r.Fail("empty node id")
	}
	if err := r.Done(); err != nil {
		return hello{}, fmt.Errorf("hello: %w", err)
	}
	return h, nil
}

// welcome answers a hello: the reason for which it is rejected, or none.
type welcome struct{ rejection string }

func (w welcome) encode() []byte { return wire.AppendString(nil, w.rejection) }

func decodeWelcome(payload []byte) (welcome, error) {
	r := wire.NewReader(payload)
	w := welcome{rejection: r.String()}
	if err := r.Done(); err != nil {
		return welcome{}, fmt.Errorf("welcome: %w", err)
	}
	return w, nil
}

// pong answers a ping. An unasked sign of life is an empty pong.
type pong struct {
	maxPayload uint64 // Config.MaxPayload of the node that answers; 0 if it is not known
	conflict   string // why the other process should not have the name that it has, or empty

	// signInterval comes from the node that answers, in whole milliseconds. It is optional, and 0 if it is not known.
	signInterval time.Duration
}

func (p pong) frame() []byte {
	if p == (pong{}) {
		return frame.New(kindPong, nil)
	}
	b := wire.AppendString(wire.AppendUvarint(nil, p.maxPayload), p.conflict)
	if p.signInterval > 0 {
		b = wire.AppendUvarint(b, uint64(p.signInterval/time.Millisecond))
	}
	return frame.New(kindPong, b)
}

func decodePong(payload []byte) (p pong, err error) {
	if len(payload) == 0 {
		return pong{}, nil
	}
	r := wire.NewReader(payload)
	p = pong{maxPayload: r.Uvarint(), conflict: r.String()}
	if r.Len() > 0 {
		p.signInterval = time.Duration(min(r.Uvarint(), math.MaxInt32)) * time.Millisecond
	}
	if err := r.Err(); err != nil { // a later version may add to it
		return pong{}, fmt.Errorf("pong: %w", err)
	}
	return p, nil
}
