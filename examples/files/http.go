package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"golang.org/x/net/webdav"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/transport/rpc"
)

// request is the webdav.FileSystem of one request. Package webdav would answer most failures with 404 or 405, and a client
// would take an outage for a missing file. So the request keeps its first failure, which decides the response and stops all changes.
type request struct {
	*http.Request
	node    *node
	seen    map[string]*entry // a listing asks for each entry several times
	replace string            // the name that the next change removes first
	err     error
}

// statusError is an error with its HTTP status.
type statusError struct {
	status int
	reason string
}

func (r statusError) Error() string { return r.reason }

var (
	errCondition = statusError{http.StatusPreconditionFailed, "a condition of the request does not hold"}
	errLongPath  = statusError{http.StatusRequestURITooLong, "a path is over 2 KiB"}
)

func (q *request) fail(err error) error {
	q.err = cmp.Or(q.err, err)
	return err
}

// check rejects a request before it changes anything.
func (q *request) check() error {
	destination, err := url.Parse(q.Header.Get("Destination"))
	if err != nil || q.Header.Get("Content-Range") != "" {
		return statusError{http.StatusBadRequest, "the destination is malformed, or the upload is partial"}
	}
	for _, name := range []string{q.URL.Path, destination.Path} {
		if len(name) > maxPath {
			return errLongPath
		} else if strings.Contains("/"+name+"/", "/../") || strings.Contains(name, "\x00") {
			return statusError{http.StatusBadRequest, "a path must not contain .. or a zero byte"}
		}
	}
	from, to := below(path.Clean("/"+q.URL.Path)), below(path.Clean("/"+destination.Path))
	if destination.Path != "" && (strings.HasPrefix(from, to) || strings.HasPrefix(to, from)) {
		return statusError{http.StatusForbidden, "the source and the destination contain each other"}
	}
	if q.Method == "COPY" { // the copy reads the same entry, from q.seen
		if source, err := q.lookup(q.URL.Path); err == nil && !q.holds(source) {
			return errCondition
		}
	}
	return nil
}

// holds evaluates If-Match, If-None-Match and If-Unmodified-Since for the entry of the request's own path, which may be nil.
func (q *request) holds(e *entry) bool {
	since, err := http.ParseTime(q.Header.Get("If-Unmodified-Since"))
	if err == nil && e != nil && q.Header.Get("If-Match") == "" && e.Time.Unix() > since.Unix() {
		return false
	}
	tag, _ := cmp.Or(e, new(entry)).ETag(q.Context())
	matches := func(list string) bool { return e != nil && (list == "*" || strings.Contains(list, tag)) }
	strong := strings.ReplaceAll(q.Header.Get("If-Match"), "W/"+tag, "-")
	return (strong == "" || matches(strong)) && !matches(q.Header.Get("If-None-Match"))
}

// response holds the status back until the first byte, so that a failed first read can still change it.
type response struct {
	http.ResponseWriter
	q      *request
	status int
	begun  bool
}

func (r *response) WriteHeader(status int) { r.status = status }

func (r *response) Write(b []byte) (int, error) {
	if r.q.err != nil {
		return 0, r.q.err
	}
	if !r.begun {
		r.ResponseWriter.WriteHeader(cmp.Or(r.status, http.StatusOK))
	}
	r.begun = true
	return r.ResponseWriter.Write(b)
}

// idleTimeoutBody ends an upload that is silent for a minute, because the upload locks its name.
type idleTimeoutBody struct {
	io.ReadCloser
	connection *http.ResponseController
}

func (b idleTimeoutBody) Read(p []byte) (n int, err error) {
	_ = b.connection.SetReadDeadline(time.Now().Add(time.Minute)) // Read reports a closed connection
	if n, err = b.ReadCloser.Read(p); errors.Is(err, io.EOF) {
		_ = b.connection.SetReadDeadline(time.Time{})
	}
	return n, err
}

func (n *node) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet && r.URL.Path == "/" {
		_ = json.NewEncoder(w).Encode(n.status.Load())
		return
	}
	if strings.Contains(r.Header.Get("Range"), ",") {
		r.Header.Del("Range") // net/http would read several ranges on another goroutine; the whole file is a valid response
	}
	if r.Method != http.MethodPut {
		r.Body = http.MaxBytesReader(w, r.Body, 64<<10)
	} else {
		r = r.WithContext(r.Context()) // the server looks at the original body
		r.Body = idleTimeoutBody{r.Body, http.NewResponseController(w)}
	}
	r.Header.Set("Overwrite", cmp.Or(r.Header.Get("Overwrite"), "T"))
	w.Header().Set("Content-Security-Policy", "sandbox") // a stored page runs no script
	q := &request{Request: r, node: n, seen: map[string]*entry{}}
	out := &response{ResponseWriter: w, q: q}
	if q.fail(q.check()) == nil {
		(&webdav.Handler{FileSystem: q, LockSystem: n.locks}).ServeHTTP(out, r)
	}
	if _, _ = out.Write(nil); q.err == nil {
		return
	}
	status := http.StatusServiceUnavailable
	if rejected, ok := errors.AsType[statusError](q.err); ok {
		status = rejected.status
	} else if errors.Is(q.err, coterie.ErrTooLarge) {
		status = http.StatusRequestEntityTooLarge
	} else if errors.Is(q.err, kv.ErrFull) || rpc.CodeOf(q.err) == codeFull {
		status = http.StatusInsufficientStorage
	}
	if status >= 500 && r.Context().Err() == nil {
		slog.Warn("files: a request has failed", "method", r.Method, "file", r.URL.Path, "err", q.err)
	}
	if out.begun {
		panic(http.ErrAbortHandler)
	}
	clear(w.Header())
	http.Error(w, r.URL.Path+": "+q.err.Error(), status)
}
