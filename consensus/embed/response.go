package embed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
)

// A large response is of one of three kinds:
//   - A raw value is sent from the store's own memory, and needs no room.
//   - A listing or a watch event is a payload in call.responses. It can be made again, so a slow reader may lose it to others.
//   - Any other result exists only once, and a take may have consumed its messages. It counts in call.results until it is sent.

const (
	smallResponseBytes = callopt.SmallResponseBytes // a shorter response never waits for room
	writeBytes         = 16 << 10                   // each chunk of a large response has its own stallTimeout
)

var (
	errNoResponseRoom = fmt.Errorf("embed: other requests have filled the room for large responses until the timeout; try again later: %w",
		coterie.ErrOverloaded)
	errEvicted = errors.New("embed: other responses needed the room of a slow reader, and its keys have changed since")
)

// encoded is a response, or a line of a watch, that is ready to be sent.
type encoded struct {
	head   []byte
	body   *payload // may be nil
	origin origin   // makes the body again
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

// admitAtOnce is for a read that only refers to the store's memory.
func admitAtOnce() error { return nil }

// takeTurn waits until the call may make a payload. The call must not block again before leaveTurn.
func (c *call) takeTurn(ctx context.Context) error {
	c.leaveTurn()
	err := c.responses.enter(ctx)
	c.hasTurn = err == nil
	return err
}

func (c *call) leaveTurn() {
	if c.hasTurn {
		c.responses.turns.Release(1)
		c.hasTurn = false
	}
}

// admitListing is takeTurn with the time limit and the error of a wait for room.
func (c *call) admitListing() error {
	ctx, cancel := c.whileQueued()
	defer cancel()
	if c.takeTurn(ctx) != nil {
		return errNoResponseRoom
	}
	return nil
}

// load makes a payload for a response that has begun. The timeout of a request does not cover the sending of its response.
func (c *call) load(from origin) *payload {
	defer c.leaveTurn()
	return from(func() error { return c.takeTurn(c.r.Context()) })
}

// reserveResult waits for room if the expected result is large.
func (c *call) reserveResult(expectedBytes int) error {
	if expectedBytes < smallResponseBytes {
		return nil
	}
	ctx, cancel := c.whileQueued()
	defer cancel()
	if c.results.enter(ctx) != nil {
		return errNoResponseRoom
	}
	defer c.results.turns.Release(1)
	const copies = 3 // the result of the store, its decoded form, and the JSON
	c.countResult(copies * expectedBytes)
	return nil
}

// countResult sets the bytes that the call counts in the room for results.
func (c *call) countResult(bytes int) {
	if bytes != c.reserved {
		c.results.reserve(bytes - c.reserved)
		c.reserved = bytes
	}
}

// leaveResponseRoom gives back the turn and the reservation, if the call has them.
func (c *call) leaveResponseRoom() {
	c.leaveTurn()
	c.countResult(0)
}

// respond sends the response of a route: an encoded, or any other value as JSON.
func (c *call) respond(response any) {
	c.leaveTurn()
	e, ok := response.(encoded)
	if !ok {
		c.w.Header().Set("Content-Type", "application/json")
		e.head = append(marshal(response), '\n')
		if len(e.head) < smallResponseBytes {
			c.countResult(0)
		} else {
			c.countResult(len(e.head))
		}
	}
	if e.body == nil && len(e.head) < smallResponseBytes {
		_, _ = c.w.Write(e.head) // the caller has left
		return
	}
	_ = c.send(e)  // the caller has left
	c.limitWrite() // for the end of the response, which the server writes
}

// send writes an encoded, and releases its body.
func (c *call) send(e encoded) error {
	defer func() {
		if e.body != nil {
			c.responses.release(e.body)
		}
	}()
	err := c.writeChunks(e.head)
	if err == nil && e.body != nil {
		err = c.sendBody(&e)
	}
	if err == nil {
		err = c.writeChunks(e.tail)
	}
	// The status has left, so only a broken connection tells the caller. Only an http.Server recovers from this panic.
	if errors.Is(err, errEvicted) && c.r.Context().Value(http.ServerContextKey) != nil {
		panic(http.ErrAbortHandler)
	}
	return err
}

func (c *call) writeChunks(b []byte) error {
	for chunk := range slices.Chunk(b, writeBytes) {
		if _, err := c.Write(chunk); err != nil {
			return err
		}
	}
	return nil
}

// sendBody writes copies of the chunks. A blocked write of a sub-slice would keep the whole payload in memory. It may replace e.body.
func (c *call) sendBody(e *encoded) error {
	chunk := make([]byte, writeBytes)
	for offset := 0; ; {
		rest, ok := c.responses.rest(e.body, offset)
		if !ok {
			if !c.reloadBody(e) {
				return errEvicted
			}
			continue
		}
		n := copy(chunk, rest)
		last := n == len(rest)
		if _, err := c.Write(chunk[:n]); err != nil || last {
			return err
		}
		offset += n
	}
}

// reloadBody reports whether it has replaced an evicted body.
func (c *call) reloadBody(e *encoded) bool {
	done, err := c.responses.awaitReload(c.r.Context())
	if err != nil {
		return false
	}
	defer done()
	again := c.load(e.origin)
	if again == nil {
		return false
	}
	c.responses.release(e.body)
	e.body = again
	return true
}
