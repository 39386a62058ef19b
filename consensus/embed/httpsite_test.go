package embed

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// site is a real HTTP server and its client, joined by pipes without a buffer. It works inside synctest.Test.
type site struct {
	t      *testing.T
	conns  chan net.Conn
	closed chan struct{}
	client *http.Client
}

func newSite(t *testing.T, handler http.Handler) *site {
	s := &site{t: t, conns: make(chan net.Conn), closed: make(chan struct{})}
	s.client = &http.Client{
		Transport:     &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return s.dial(), nil }},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       10 * time.Minute, // a test fails instead of waiting forever
	}
	server := &http.Server{Handler: handler}
	go server.Serve(s)
	t.Cleanup(func() { server.Close(); s.client.CloseIdleConnections() })
	return s
}

// singleSite serves a cluster of one node. The function change may be nil.
func singleSite(t *testing.T, change func(*Config)) (*site, *Node) {
	c := newCluster(t)
	c.change = change
	node := c.start("a", "a").ready("a").nodes["a"]
	return newSite(t, node.Handler()), node
}

func (s *site) Accept() (net.Conn, error) {
	select {
	case conn := <-s.conns:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *site) Close() error { close(s.closed); return nil }

func (*site) Addr() net.Addr { return &net.TCPAddr{} }

func (s *site) dial() net.Conn {
	near, far := net.Pipe()
	s.conns <- far
	return near
}

// raw sends the text of a request, and reads nothing.
func (s *site) raw(text string) net.Conn {
	conn := s.dial()
	s.t.Cleanup(func() { conn.Close() })
	must(io.WriteString(conn, text))
	return conn
}

// open sends a request such as "GET /v1/kv". The headers are pairs of a name and a value.
func (s *site) open(request, body string, headers ...string) *http.Response {
	method, target, _ := strings.Cut(request, " ")
	r := must(http.NewRequestWithContext(s.t.Context(), method, "http://localhost"+target, strings.NewReader(body)))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	return must(s.client.Do(r))
}

// page is a whole response.
type page struct {
	request string
	status  int
	header  http.Header
	body    string
}

func (s *site) do(request, body string, headers ...string) page {
	r := s.open(request, body, headers...)
	defer r.Body.Close()
	return page{request, r.StatusCode, r.Header, string(must(io.ReadAll(r.Body)))}
}

// ok returns the body of a response with the status 200.
func (s *site) ok(request, body string, headers ...string) string {
	s.t.Helper()
	p := s.do(request, body, headers...)
	require.Equal(s.t, http.StatusOK, p.status, "%.200s: %s", request, p.body)
	return p.body
}

func (s *site) gives(want, request, body string, headers ...string) {
	s.t.Helper()
	assert.JSONEq(s.t, want, s.ok(request, body, headers...), request)
}

// fails checks the status of an error and the form of its body, and returns its text.
func (s *site) fails(status int, request, body string, headers ...string) string {
	s.t.Helper()
	return s.do(request, body, headers...).fault(s.t, status)
}

var codeOfStatus = map[int]string{
	400: "bad_request", 401: "unauthenticated", 403: "forbidden", 404: "not_found", 409: "conflict", 410: "compacted", 412: "condition", 413: "too_large",
	422: "key_reused", 429: "overloaded", 503: "unavailable", 504: "unknown_outcome", 507: "full",
}

func (p page) fault(t *testing.T, status int) string {
	t.Helper()
	var e struct{ Error, Code string }
	if assert.Equal(t, status, p.status, "%.200s: %.300s", p.request, p.body) && assert.NoError(t, json.Unmarshal([]byte(p.body), &e), p.body) {
		assert.Equal(t, codeOfStatus[status], e.Code)
	}
	return e.Error
}

// later makes a request in the background.
func (s *site) later(request string) <-chan page {
	done := make(chan page, 1)
	go func() { done <- s.do(request, "") }()
	return done
}

func parsed[T any](text string) (v T) {
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		panic(err.Error() + ": " + text)
	}
	return v
}

// shownKV is a key as a client in another language decodes it.
type shownKV struct {
	Key, Value any
	Lease      string
}

type shownRange struct {
	Count    int
	Revision int
	KVs      []shownKV
	Next     any
}

type shownMessages struct {
	Messages []struct {
		Message      map[string]any
		Token, Place string
		Attempt      int
		LastError    string `json:"last_error"`
	}
}

// token takes one message of a queue.
func (s *site) token(queue string) string {
	s.t.Helper()
	taken := parsed[shownMessages](s.ok("POST /v1/queues/"+queue+"/take?wait=1m", "")).Messages
	require.Len(s.t, taken, 1)
	return taken[0].Token
}

func (s *site) depth(queue string) int {
	s.t.Helper()
	return parsed[struct{ Depth int }](s.ok("GET /v1/queues/"+queue, "")).Depth
}

type watchLine struct {
	Type, Resume, Code string
	KV                 shownKV
	More               bool
}

// parseLine gives the resume in its short form.
func parseLine(text string) watchLine {
	line := parsed[watchLine](text)
	line.Resume = regexp.MustCompile(`^\d+\.\d+`).FindString(line.Resume)
	return line
}

// feed is an open watch.
type feed struct {
	io.Closer
	lines *bufio.Reader
	begin string // the position of the first line
}

func (s *site) watch(query string) *feed {
	s.t.Helper()
	r := s.open("GET /v1/watch?"+query, "")
	require.Equal(s.t, http.StatusOK, r.StatusCode, query)
	f := &feed{Closer: r.Body, lines: bufio.NewReader(r.Body)}
	first := parseLine(must(f.lines.ReadString('\n')))
	require.Equal(s.t, "begin", first.Type)
	f.begin = first.Resume
	return f
}

// next and rest skip the reports of progress.
func (f *feed) next() watchLine {
	for {
		if line := parseLine(must(f.lines.ReadString('\n'))); line.Type != "begin" {
			return line
		}
	}
}

// rest reads the lines up to the end of the stream.
func (f *feed) rest() (lines []watchLine) {
	for text := range strings.Lines(string(must(io.ReadAll(f.lines)))) {
		if line := parseLine(text); line.Type != "begin" {
			lines = append(lines, line)
		}
	}
	return lines
}

// await reads the next change in the background, because the pipe of a site has no room for the reports of progress.
func (f *feed) await() <-chan watchLine {
	line := make(chan watchLine, 1)
	go func() { line <- f.next() }()
	return line
}
