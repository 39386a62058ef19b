package main

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie/consensus/internal/httpgate"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/exposure"
)

const (
	slack      = 3 * time.Second // for the way to a node and back
	repeatTime = 4 * time.Minute // a cluster knows an Idempotency-Key for five minutes
)

// request is one call to the cluster. All requests of the command go through client.do.
type request struct {
	method, path string
	query        url.Values
	body         []byte
	upload       io.Reader // takes the place of body; it cannot begin again, so the request has one attempt
	once         bool      // the route obeys an Idempotency-Key
	// silence is the longest wait for the next byte. With 0 the request waits as long as its node answers probes.
	silence time.Duration
	whole   *[]byte // gets the whole response; nil for a stream
}

// outcome says how a failed attempt has ended.
type outcome int

const (
	rejected  outcome = iota // another node would say the same
	untouched                // nothing was sent, or a node says that it has done nothing
	keysFull                 // the table of Idempotency-Keys has rejected it
	undecided                // a node says that it may take effect
	lost                     // it may have arrived, but no response of a node has come back
)

// do tries one node after the other. It repeats a write only if that cannot apply it twice. The caller closes the stream, unless
// the request has a place for the whole response.
func (c *client) do(r request) (*stream, error) {
	if _, err := c.pick(r.path != statusPath); err != nil {
		return nil, err
	}
	key := ""
	if r.once {
		key = rand.Text()
	}
	var errs error
	doubtful, begun := false, time.Now()
	for try, tries := 0, len(c.urls); try < tries; try++ {
		s, result, err := c.attempt(r, key)
		if err == nil {
			return s, nil
		}
		if result == keysFull && key != "" && !doubtful {
			key = ""
			tries++
			continue
		}
		errs = errors.Join(errs, err)
		doubtful = doubtful || (result >= undecided && r.method != http.MethodGet)
		harmless := !doubtful || (key != "" && time.Since(begun)+r.silence < repeatTime)
		if result == rejected || result == keysFull || !harmless || r.upload != nil || c.ctx.Err() != nil {
			break
		}
		if result == lost && key != "" {
			tries = max(tries, 2) // the only URL may be a proxy with further nodes
		}
		c.nextNode()
	}
	if doubtful {
		return nil, exitError{exitUnknown, fmt.Errorf("%s; the change may have happened, so check coterie status and read the state before you repeat it", errs.Error())}
	}
	return nil, errs
}

func (c *client) nextNode() { c.urls = append(c.urls[1:], c.urls[0]) }

// attempt asks the first node.
func (c *client) attempt(r request, key string) (*stream, outcome, error) {
	s, ctx := c.newStream(r.silence)
	var connected atomic.Bool // after the handshake of TLS
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	out, err := http.NewRequestWithContext(ctx, r.method, c.urls[0]+r.path+"?"+r.query.Encode(), cmp.Or[io.Reader](r.upload, bytes.NewReader(r.body)))
	if err != nil {
		s.Close()
		return nil, rejected, c.usage(err)
	}
	if token := strings.TrimSpace(os.Getenv("COTERIE_TOKEN")); token != "" { // a flag would show in the list of processes
		out.Header.Set("Authorization", "Bearer "+token)
	}
	if c.cluster != "" {
		out.Header.Set(headerCluster, c.cluster)
	}
	if key != "" {
		out.Header.Set("Idempotency-Key", key)
	}
	stop := s.watch()
	s.response, err = httpgate.Do(c.http, out, c.insecure) //nolint:bodyclose // the stream closes it
	stop()
	if err == nil && s.response.StatusCode == http.StatusOK && r.whole == nil {
		return s, 0, nil
	}
	defer s.Close()
	if err == nil && s.response.StatusCode != http.StatusOK {
		result, err := judge(s)
		return nil, result, err
	}
	if err == nil {
		if *r.whole, err = io.ReadAll(s); err == nil {
			return nil, 0, nil
		}
	}
	if errors.Is(err, exposure.ErrExposed) {
		return nil, rejected, c.usage(err)
	}
	// In TLS 1.3 the rejection of a client certificate comes after the handshake.
	if alert, ok := errors.AsType[*net.OpError](err); !connected.Load() || (ok && alert.Op == "remote error") {
		return nil, untouched, fmt.Errorf("%w; check that the node runs, and -url and the certificates", err)
	}
	return nil, lost, err
}

// judge reads an error. A proxy answers 503 also after it has passed the request on, so only the codes of a node count.
func judge(s *stream) (outcome, error) {
	switch f, err := rejection(s.response, s); {
	case f.Code == "unavailable":
		return untouched, fmt.Errorf("%w; nothing was changed by this attempt; check coterie status", err)
	case f.Code == "unknown_outcome":
		return undecided, err
	case f.Code == "overloaded" && strings.Contains(f.Error, "table of Idempotency-Keys"): // the code is the same for a full queue
		return keysFull, err
	case s.response.StatusCode >= http.StatusInternalServerError && !slices.Contains([]string{"internal", "diverged", "full"}, f.Code):
		return lost, err
	default:
		return rejected, err
	}
}

// stream is the body of a response. A Read fails if the node stalls.
type stream struct {
	response *http.Response
	silence  time.Duration // as in request
	heard    atomic.Bool   // a Read has returned since the last probe
	end      context.CancelCauseFunc
}

var errStalled = errors.New("the node has stopped answering")

func (c *client) newStream(silence time.Duration) (*stream, context.Context) {
	ctx, end := context.WithCancelCause(c.ctx)
	s := &stream{silence: silence, end: end}
	if silence == 0 {
		go func(node string) {
			for backoff.Sleep(ctx, c.probeTime()) == nil {
				if !s.heard.Swap(false) && !c.answers(ctx, node, c.probeTime()) {
					end(errStalled)
				}
			}
		}(c.urls[0])
	}
	return s, ctx
}

// watch bounds one wait for the node. The time that the caller needs between two reads does not count.
func (s *stream) watch() (stop func() bool) {
	return time.AfterFunc(cmp.Or(s.silence, math.MaxInt64), func() { s.end(errStalled) }).Stop
}

func (s *stream) Read(b []byte) (int, error) {
	defer s.heard.Store(true)
	defer s.watch()()
	return s.response.Body.Read(b)
}

func (s *stream) Close() {
	s.end(nil)
	if s.response != nil {
		_ = s.response.Body.Close() // nothing is lost
	}
}
