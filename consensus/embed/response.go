package embed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/callopt"
)

const (
	smallResponseBytes = callopt.SmallResponseBytes // a shorter response never waits for the responseRoom
	writeBytes         = 16 << 10                   // each chunk of a large response has its own stallTimeout
)

var (
	errNoResponseRoom = fmt.Errorf("embed: other requests have filled the room for large responses until the timeout; try again later: %w",
		coterie.ErrOverloaded)
	errEvicted = errors.New("embed: the reader has stalled, and other responses needed its room")
)

// encoded is a response, or a line of a watch, that is ready to be sent.
type encoded struct {
	head   []byte
	body   *payload // may be nil
	origin *origin  // nil if the body cannot be made again
	tail   []byte
}

// marshal encodes a value of this package. These types have no errors.
func marshal(v any) []byte {
	text, _ := json.Marshal(v)
	return text
}

// lend returns a context in which a large read of the keys first calls admit, and then shares the memory of the store.
func (n *Node) lend(c *call, admit func() error) context.Context {
	return callopt.Lend(c.ctx, &callopt.Loan{Store: n.machine.keys, Admit: admit})
}

// takeTurn waits until the call may prepare a large response. The call must not block again before leaveResponseRoom.
func (c *call) takeTurn(ctx context.Context) error {
	c.leaveResponseRoom()
	err := c.responses.enter(ctx)
	c.hasTurn = err == nil
	return err
}

// admitLarge is takeTurn with the time limit and the error of a wait for room.
func (c *call) admitLarge() error {
	ctx, cancel := c.whileQueued()
	defer cancel()
	if c.takeTurn(ctx) != nil {
		return errNoResponseRoom
	}
	return nil
}

// reserveResponse waits for room if the expected response is large. It serves the calls that wait for the cluster afterwards,
// and so must not keep a turn.
func (c *call) reserveResponse(expectedBytes int) error {
	if expectedBytes < smallResponseBytes {
		return nil
	}
	if err := c.admitLarge(); err != nil {
		return err
	}
	const copies = 3 // the result of the store, its decoded form, and the JSON
	c.responses.reserve(copies * expectedBytes)
	c.leaveResponseRoom()
	c.reserved = copies * expectedBytes
	return nil
}

// leaveResponseRoom gives back the turn and the reservation, if the call has them.
func (c *call) leaveResponseRoom() {
	if c.reserved > 0 {
		c.responses.reserve(-c.reserved)
		c.reserved = 0
	}
	if c.hasTurn {
		c.responses.turns.Release(1)
		c.hasTurn = false
	}
}

// encodeJSON returns a response that has no origin.
func (c *call) encodeJSON(response any) encoded {
	c.w.Header().Set("Content-Type", "application/json")
	text := append(marshal(response), '\n')
	if len(text) < smallResponseBytes {
		return encoded{head: text}
	}
	return encoded{body: c.responses.share(fingerprintOf(formBytes, kv.KV{Value: text}), func() []byte { return text })}
}

// respond sends the response of a route: an encoded, or any other value as JSON.
func (c *call) respond(response any) {
	e, ok := response.(encoded)
	if !ok {
		e = c.encodeJSON(response)
	}
	c.leaveResponseRoom()
	if e.body == nil {
		_, _ = c.w.Write(e.head) // the caller has left
		return
	}
	_ = c.send(e)  // the caller has left
	c.limitWrite() // for the end of the response, which the server writes
}

// send writes an encoded with a body, and releases the body.
func (c *call) send(e encoded) (err error) {
	defer func() { c.responses.release(e.body) }()
	if len(e.head) > 0 {
		_, err = c.Write(e.head)
	}
	if err == nil {
		err = c.sendBody(&e)
	}
	if err == nil && len(e.tail) > 0 {
		_, err = c.Write(e.tail)
	}
	// The status has left, so only a broken connection tells the caller. Only an http.Server recovers from this panic.
	if errors.Is(err, errEvicted) && c.r.Context().Value(http.ServerContextKey) != nil {
		panic(http.ErrAbortHandler)
	}
	return err
}

// sendBody writes copies of the chunks. A blocked write of a sub-slice would keep the whole payload in memory. It may replace e.body.
func (c *call) sendBody(e *encoded) error {
	chunk, protect := make([]byte, writeBytes), stalledAfter
	if e.origin == nil {
		protect = lostAfter
	}
	for offset := 0; ; {
		rest, ok := c.responses.rest(e.body, offset, protect)
		if !ok {
			if !c.reloadBody(e) {
				return errEvicted
			}
			continue
		}
		n, begun := copy(chunk, rest), time.Now()
		last := n == len(rest)
		if _, err := c.Write(chunk[:n]); err != nil || last {
			return err
		}
		offset += n
		// A slow link accepts data in bursts. A reader that has returned from a pause may pause for longer.
		protect = min(max(protect, 4*time.Since(begun)), stallTimeout)
	}
}

// reloadBody reports whether it has replaced an evicted body.
func (c *call) reloadBody(e *encoded) bool {
	if e.origin == nil {
		return false
	}
	again := e.origin.reload(c, e.body.key)
	if again == nil {
		return false
	}
	c.responses.release(e.body)
	e.body = again
	return true
}
