package embed

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/connlimit"
	"github.com/coterie-go/coterie/consensus/internal/httpgate"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/replication/backup"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

const (
	defaultTimeout = 10 * time.Second // the time for a request, beside the time that it asks to wait
	stallTimeout   = 30 * time.Second // for each read of a body, and each write of a stream
	maxGets        = 128              // the gets of one transaction; each get returns at least one value, of any size
)

// route is one pattern of an http.ServeMux.
type route struct {
	pattern string
	params  string // the permitted query parameters beside timeout, with spaces between them
	traits  traits
	handle  func(c *call) (response any, err error) // see call.respond; the response is nil if handle has answered
}

type traits uint8

const (
	once    traits = 1 << iota // it makes one command, which an Idempotency-Key deduplicates
	waits                      // it counts for Config.MaxWaiting, as a request with the parameter wait does
	guarded                    // it obeys If-Match and If-None-Match
	endless                    // it has no default timeout
	hasBody                    // the body of this POST is data; in any other POST it has parameters
	hasNote                    // the body of this POST may be any note; only a timeout in it applies
)

// takesNote reports whether the body of a request can be ignored without harm. Elsewhere an unknown name may be a misspelt
// parameter, or a filter that a purge would not obey. A retry shares its route with verbs that have no parameters.
func (route route) takesNote(r *http.Request) bool {
	return route.traits&hasNote != 0 && r.PathValue("verb") != "retry"
}

// Handler serves [Node.DataHandler] and [Node.AdminHandler] together. docs/http.md describes the routes.
//
// The handlers pass the bearer token of each request but the probes to Config.Guard. Without a Guard, a caller beyond the
// loopback needs a client certificate that your http.Server has verified. Other such callers get only the probes. Set
// Config.Insecure if your own authentication or proxy protects the handlers. They always reject the pages of another origin.
//
// A proxy on the same machine makes each caller look local, so that proxy must authenticate the callers. It may also need Config.Hosts.
//
// Bound the connections of your http.Server well below the limit of open files. A node stops if its log cannot open a file.
// "Connections" in docs/http.md has the rule.
func (n *Node) Handler() http.Handler {
	return n.handler(slices.Concat(n.keyRoutes(), n.queueRoutes(), n.adminRoutes()))
}

// DataHandler serves the keys and the queues, /healthz and /readyz.
func (n *Node) DataHandler() http.Handler {
	return n.handler(append(n.keyRoutes(), n.queueRoutes()...))
}

// AdminHandler serves /v1/admin/, /metrics, the status page at /, /healthz and /readyz. A backup shows all data to its caller.
func (n *Node) AdminHandler() http.Handler { return n.handler(n.adminRoutes()) }

func (n *Node) handler(routes []route) http.Handler {
	mux := http.NewServeMux()
	for _, r := range routes {
		mux.Handle(r.pattern, n.serve(r))
	}
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) {
		select {
		case <-n.Done():
			writeProbe(w, cmp.Or(n.raft.Err(), errStopping))
		default:
			writeProbe(w, nil)
		}
	})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) { writeProbe(w, n.Ready(r.Context())) })
	gate := &httpgate.Gate{
		Open: n.cfg.Guard != nil || n.cfg.Insecure, Hosts: n.cfg.Hosts, Log: n.cfg.Log,
		HowToOpen: "set Config.Guard, or set Config.Insecure", HostsName: "Config.Hosts",
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		check := gate.Check
		if r.URL.Path == "/healthz" || r.URL.Path == "/readyz" {
			check = gate.CheckProbe
		}
		if err := check(r); err != nil {
			err = fmt.Errorf("%w: %w", errForbidden, err)
			n.traffic.count("", 0, err)
			writeError(w, err)
			return
		}
		if err := n.checkCluster(w, r); err != nil {
			n.traffic.count("", 0, err)
			writeError(w, err)
			return
		}
		if key, ok := strings.CutPrefix(r.URL.Path, "/v1/kv/"); ok && strings.ContainsAny(key, "/.") {
			// The mux would redirect the key "a//b" or "a/../b" to another key.
			r = r.Clone(r.Context())
			r.URL.RawPath = "/v1/kv/" + strings.ReplaceAll(url.PathEscape(key), ".", "%2E")
		}
		mux.ServeHTTP(w, r)
	})
}

func (n *Node) serve(route route) http.HandlerFunc {
	params := append(strings.Fields(route.params), "timeout")
	return func(w http.ResponseWriter, r *http.Request) {
		c, begun := &call{w: w, r: r, room: n.bodies, responses: n.responses, results: n.results}, time.Now()
		defer c.leaveResponseRoom()
		if c.query, c.err = url.ParseQuery(r.URL.RawQuery); c.err != nil {
			c.err = fmt.Errorf("%w: %w", errBadRequest, c.err)
		}
		switch {
		case r.Method != http.MethodPost, r.Body == nil, route.traits&hasBody != 0:
		case route.takesNote(r):
			c.addBodyTimeout()
		default:
			c.addBodyParams()
		}
		c.permitParams(params)
		c.require(route.traits&guarded != 0 || r.Method == http.MethodGet || r.Method == http.MethodHead || r.Header["If-Match"] == nil && r.Header["If-None-Match"] == nil,
			"only the write of one key obeys If-Match and If-None-Match; use /v1/txn")
		response, err := n.run(route, c)
		timed := route.pattern
		if route.traits&endless != 0 || c.query.Has("wait") {
			timed = ""
		}
		n.traffic.count(timed, time.Since(begun), err)
		if c.limitWrite(); err != nil {
			c.leaveResponseRoom()
			n.closeIfUnready(c, err)
			c.reject(err)
		} else if response != nil {
			c.respond(response)
		}
	}
}

// run gives a call its context, and counts it.
func (n *Node) run(route route, c *call) (response any, err error) {
	limit, wait := c.duration("timeout"), c.duration("wait")
	if route.traits&endless == 0 {
		limit = cmp.Or(limit, defaultTimeout) + wait
	}
	ctx, waiting := c.r.Context(), route.traits&waits != 0 || wait > 0
	var lapse context.CancelCauseFunc // ends a wait whose token or right has ended
	if waiting {
		ctx, lapse = context.WithCancelCause(ctx)
		defer lapse(nil)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(limit, kv.MaxTTL))
	defer cancel()
	if n.cfg.Guard != nil {
		// The check of the token may ask an issuer. Neither a wait nor a stream lengthens its time.
		timer := time.AfterFunc(c.timeout(), cancel)
		ctx, err = n.admit(c.r.WithContext(ctx), route.pattern)
		timer.Stop()
	}
	if err := cmp.Or(err, c.err); err != nil {
		return nil, err
	}
	if !connlimit.Permits(ctx, waiting) {
		return nil, errCrowded
	}
	if err := n.enter(); err != nil {
		return nil, err
	}
	defer n.requests.Done()
	defer c.leaveRoom()
	if waiting {
		defer n.waiting.Add(-1)
		if n.waiting.Add(1) > int64(n.cfg.MaxWaiting) {
			return nil, fmt.Errorf("embed: %d requests wait, the limit of Config.MaxWaiting: %w", n.cfg.MaxWaiting, coterie.ErrOverloaded)
		}
		defer context.AfterFunc(n.running, cancel)()
		defer callopt.Hold(ctx, lapse)()
	}
	if key := c.r.Header.Get("Idempotency-Key"); key != "" && route.traits&once != 0 {
		if n.cfg.Guard != nil {
			key += "\n" + access.CallerOf(ctx).Name // no header has a line break
		}
		ctx = withOnce(ctx, key)
	}
	c.ctx = ctx
	if response, err = route.handle(c); err != nil && ctx.Err() != nil {
		if reason := n.diagnose(c); reason != nil {
			err = fmt.Errorf("%s (%w)", reason.Error(), err)
		}
		if lapsed := c.lapsed(); lapsed != nil {
			err = fmt.Errorf("%w%.0w", lapsed, err) // err may have an unknown outcome
		}
	}
	return response, err
}

// lapsed returns the reason if the caller's token or right has ended during a wait.
func (c *call) lapsed() error {
	if err := context.Cause(c.ctx); errors.Is(err, rpc.ErrUnauthenticated) || errors.Is(err, rpc.ErrForbidden) {
		return err
	}
	return nil
}

var (
	errBadRequest = errors.New("embed: bad request")
	errForbidden  = errors.New("embed: forbidden")
	errCrowded    = fmt.Errorf("embed: the node has no file descriptors for more connections; ask another node, or raise its limit of open files: %w",
		coterie.ErrOverloaded)
)

// statuses gives an error its status and its code. The first match counts.
var statuses = []struct {
	status int
	code   string
	causes []error
}{
	{http.StatusGatewayTimeout, "unknown_outcome", []error{coterie.ErrUnknownOutcome}},
	{http.StatusRequestEntityTooLarge, "too_large", []error{coterie.ErrTooLarge}},
	{http.StatusBadRequest, "bad_request", []error{errBadRequest, kv.ErrBadCommand, kv.ErrInvalid, kv.ErrFuture, mq.ErrInvalid, raft.ErrInvalidChange, backup.ErrForeign}},
	{http.StatusUnauthorized, "unauthenticated", []error{rpc.ErrUnauthenticated}},
	{http.StatusForbidden, "forbidden", []error{errForbidden, rpc.ErrForbidden}},
	{http.StatusNotFound, "not_found", []error{kv.ErrNotFound, kv.ErrNoLease, mq.ErrNotFound, mq.ErrUnrouted}},
	{http.StatusConflict, "conflict", []error{mq.ErrStale, mq.ErrConflict, backup.ErrNotEmpty, raft.ErrBusy}},
	{http.StatusGone, "compacted", []error{kv.ErrCompacted}},
	{http.StatusPreconditionFailed, "condition", []error{ErrCondition}},
	{http.StatusUnprocessableEntity, "key_reused", []error{errKeyReused}},
	{http.StatusTooManyRequests, "overloaded", []error{coterie.ErrOverloaded, errKeysFull}},
	{http.StatusInsufficientStorage, "full", []error{kv.ErrFull}},
	{http.StatusInternalServerError, "diverged", []error{ErrDiverged}},
	{http.StatusServiceUnavailable, "unavailable", []error{
		coterie.ErrNotLeader, coterie.ErrNoQuorum, coterie.ErrClosed, errors.ErrUnsupported, raft.ErrNotCaughtUp, raft.ErrTransferFailed,
		context.DeadlineExceeded, context.Canceled,
	}},
}

type errorJSON struct {
	Error string `json:"error"`
	Code  string `json:"code"`
}

func describe(err error) (status int, _ errorJSON) {
	for _, s := range statuses {
		if slices.ContainsFunc(s.causes, func(cause error) bool { return errors.Is(err, cause) }) {
			return s.status, errorJSON{err.Error(), s.code}
		}
	}
	return http.StatusInternalServerError, errorJSON{err.Error(), "internal"}
}

// reject sends an error. An EventSource gives up at any status but 200, so it gets an error that may pass as an event.
func (c *call) reject(err error) {
	status, _ := describe(err)
	if !c.wantsEvents() || (status != http.StatusServiceUnavailable && status != http.StatusTooManyRequests) {
		writeError(c.w, err)
		return
	}
	f := watchStream{c: c}
	f.setHeaders()
	f.fail(err)
}

func writeError(w http.ResponseWriter, err error) {
	status, body := describe(err)
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeJSON(w, status, body)
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // the caller has left
}

func writeProbe(w http.ResponseWriter, problem error) {
	if problem != nil {
		w.Header().Set("Connection", "close") // see closeIfUnready
		http.Error(w, problem.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/plain")
	_, _ = w.Write([]byte("ok\n"))
}
