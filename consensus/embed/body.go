package embed

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/coterie-go/coterie"
)

const (
	maxBodyBytes   = 4 << 20
	smallBodyBytes = 64 << 10
	uploadBytes    = 64 << 20    // the large bodies that are being read, or have just arrived
	roomBytes      = 8 << 20     // the bodies of one class at work; each takes several times its size until it is applied
	workTime       = time.Second // a request that has waited needs this time; later it would only get an unknown outcome
)

// bodyRoom bounds the memory of the requests in flight. A large body first waits unread for a place among the uploads. A body takes
// the room of its class only when it has arrived, so no slow upload blocks a small request.
type bodyRoom struct{ uploads, small, large *semaphore.Weighted }

func newBodyRoom() bodyRoom {
	return bodyRoom{semaphore.NewWeighted(uploadBytes), semaphore.NewWeighted(roomBytes), semaphore.NewWeighted(roomBytes)}
}

var (
	errNoRoom    = fmt.Errorf("embed: other requests have filled the room for bodies until the timeout; try again later: %w", coterie.ErrOverloaded)
	errLargeBody = fmt.Errorf("embed: the body is %w: the limit is %d bytes", coterie.ErrTooLarge, maxBodyBytes)
)

// reserve waits for room, and then gives back the room that the call has held.
func (c *call) reserve(room *semaphore.Weighted, bytes int64) error {
	if !room.TryAcquire(bytes) {
		ctx, cancel := c.whileQueued()
		defer cancel()
		if room.Acquire(ctx, bytes) != nil {
			return errNoRoom
		}
	}
	c.leaveRoom()
	c.holds = room
	c.held = bytes
	return nil
}

// whileQueued returns the context of a wait for room. It ends while the call still has time for its work.
func (c *call) whileQueued() (context.Context, context.CancelFunc) {
	deadline, _ := c.ctx.Deadline()
	return context.WithDeadline(c.ctx, deadline.Add(-min(workTime, c.timeout()/4)))
}

func (c *call) leaveRoom() {
	if c.held > 0 {
		c.holds.Release(c.held)
		c.held = 0
	}
}

// Read reads the body. It fails if nothing arrives for stallTimeout. A call that holds room must also keep its own deadline.
func (c *call) Read(b []byte) (int, error) {
	control, end := http.NewResponseController(c.w), time.Now().Add(stallTimeout)
	if c.held > 0 {
		if err := c.ctx.Err(); err != nil {
			return 0, err
		}
		if deadline, _ := c.ctx.Deadline(); deadline.Before(end) {
			end = deadline
		}
	}
	_ = control.SetReadDeadline(end) // a wrapper of the writer may have no deadlines
	n, err := c.r.Body.Read(b)
	if err == nil || errors.Is(err, io.EOF) {
		_ = control.SetReadDeadline(time.Time{})
	}
	return n, err
}

// body returns the whole body, and holds its room until the call ends.
func (c *call) body() []byte {
	body, err := c.readBody()
	if errors.Is(err, errNoRoom) || errors.Is(err, errLargeBody) {
		c.leaveRoom()
		c.discardBody()
	}
	c.err = cmp.Or(c.err, err)
	return body
}

func (c *call) readBody() (body []byte, err error) {
	length := c.r.ContentLength
	if length > maxBodyBytes {
		return nil, errLargeBody
	}
	if length <= smallBodyBytes { // or unknown
		if body, err = c.readUpTo(nil, smallBodyBytes); err != nil {
			return nil, err
		}
		if len(body) <= smallBodyBytes {
			return body, c.reserve(c.room.small, int64(len(body)))
		}
		length = maxBodyBytes
	}
	// In HTTP/2 the unread bodies would fill the window of their connection, and stop the requests that have room.
	if c.r.ProtoMajor < 2 {
		if err := c.reserve(c.room.uploads, length); err != nil {
			return nil, err
		}
	}
	switch body, err = c.readUpTo(body, maxBodyBytes); {
	case err != nil:
		return nil, err
	case len(body) > maxBodyBytes:
		return nil, errLargeBody
	}
	return body, c.reserve(c.room.large, int64(len(body)))
}

// readUpTo appends the body to its begun part. The result exceeds the limit by one byte if the body is longer.
func (c *call) readUpTo(begun []byte, limit int) ([]byte, error) {
	body := bytes.NewBuffer(begun)
	body.Grow(int(min(max(c.r.ContentLength, 0), int64(limit))) + bytes.MinRead)
	_, err := body.ReadFrom(io.LimitReader(c, int64(limit+1-len(begun))))
	switch {
	case err == nil:
		return body.Bytes(), nil
	case c.held > 0 && (c.ctx.Err() != nil || errors.Is(err, os.ErrDeadlineExceeded)):
		return nil, fmt.Errorf("embed: the body has not arrived in time; give a slow upload a longer timeout: %w", context.DeadlineExceeded)
	}
	return nil, fmt.Errorf("%w: the body is incomplete: %s", errBadRequest, err.Error())
}

// discardBody reads a rejected body for a moment. Many clients see the response only after their upload, and else a broken connection.
func (c *call) discardBody() {
	control := http.NewResponseController(c.w)
	if c.r.Header.Get("Expect") != "" || control.SetReadDeadline(time.Now().Add(farewell)) != nil {
		return
	}
	if _, err := io.Copy(io.Discard, c.r.Body); err == nil {
		_ = control.SetReadDeadline(time.Time{})
	}
}

// addBodyParams adds the parameters in the body of a POST to the query. The body is a JSON object or a form.
// The server also notices a caller that leaves only after the end of the body.
func (c *call) addBodyParams() {
	body, err := c.readUpTo(nil, smallBodyBytes)
	c.err = cmp.Or(c.err, err)
	c.require(len(body) <= smallBodyBytes, "the parameters in the body have over %d bytes", smallBodyBytes)
	params, err := parseParams(body)
	c.require(err == nil, "the body is neither a JSON object nor a form with parameters: %v", err)
	for name, values := range params {
		inPath := c.r.PathValue(name) != "" && slices.Equal(values, []string{c.r.PathValue(name)})
		if !inPath && !slices.Equal(c.query[name], values) {
			c.query[name] = append(c.query[name], values...)
		}
	}
}

// addBodyTimeout takes the timeout from a body that may be any note. The timeout in the URL wins.
func (c *call) addBodyTimeout() {
	body, err := c.readUpTo(nil, smallBodyBytes)
	c.err = cmp.Or(c.err, err)
	if len(body) > smallBodyBytes {
		c.discardBody()
		return
	}
	params, _ := parseParams(body) // a note need not be well-formed
	timeout := params.Get("timeout")
	if _, ok := parseDuration(timeout); ok && !c.query.Has("timeout") {
		c.query.Set("timeout", timeout)
	}
}

// parseParams returns the readable parameters also with an error.
func parseParams(body []byte) (url.Values, error) {
	body = bytes.TrimSpace(bytes.TrimPrefix(body, []byte("\ufeff")))
	if slices.Contains([]string{"null", "[]", `""`, "'{}'"}, string(body)) { // some clients encode a missing body so
		return nil, nil
	}
	if !bytes.HasPrefix(body, []byte("{")) {
		return url.ParseQuery(string(body))
	}
	var fields object
	err, params := decodeStrictly(body, &fields), url.Values{}
	for name, value := range fields {
		switch value.(type) {
		case nil:
		case string, bool, json.Number:
			params.Set(name, fmt.Sprint(value))
		default:
			err = fmt.Errorf("%.40q is not a string, number or switch", name)
		}
	}
	return params, err
}
