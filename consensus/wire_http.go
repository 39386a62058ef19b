package consensus

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/httpgate"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/transport/rpc"
)

// maxRequest is the most bytes in one command or query over HTTP.
const maxRequest = 16 << 20

// The headers by which Handler and Client speak to each other.
const (
	headerError   = "Coterie-Error"   // a key of faults
	headerLeader  = "Coterie-Leader"  // the leader, with the error "not-leader"
	headerCause   = "Coterie-Cause"   // a further error that errors.Is finds, see remoteError; there may be several
	headerCluster = "Coterie-Cluster" // the cluster for which a request is meant, in decimal digits
	headerSession = "Coterie-Session" // the Tag of a command, with the next two headers
	headerSeq     = "Coterie-Seq"
	headerLow     = "Coterie-Low"
)

// otherCluster is the headerError of errOtherCluster. Only a request with headerCluster can get it.
const otherCluster = "other-cluster"

// faults are the errors that keep their meaning over HTTP, the first that matches counts.
//
// The unknown outcome must stay first. An error can also be "closed", and by that name a client would repeat an applied command.
var faults = []struct {
	name   string
	err    error
	status int
}{
	{"unknown-outcome", coterie.ErrUnknownOutcome, http.StatusGatewayTimeout},
	{"session-expired", ErrSessionExpired, http.StatusGone},
	{"not-leader", coterie.ErrNotLeader, http.StatusMisdirectedRequest},
	{"overloaded", coterie.ErrOverloaded, http.StatusTooManyRequests},
	{"too-large", coterie.ErrTooLarge, http.StatusRequestEntityTooLarge},
	{"no-quorum", coterie.ErrNoQuorum, http.StatusServiceUnavailable},
	{"closed", coterie.ErrClosed, http.StatusServiceUnavailable},
	{"unauthenticated", rpc.ErrUnauthenticated, http.StatusUnauthorized},
	{"forbidden", rpc.ErrForbidden, http.StatusForbidden},
}

// Handler serves a replica over HTTP, for curl or for a [Client] whose addresses are URLs. [Serve] is faster.
//
// A caller beyond the loopback gets the status 403, unless one of these holds:
//   - The http.Server has verified the caller's client certificate. Such a caller has full access to the replica.
//   - The replica checks its callers, and says so by the method Guarded() bool. A kv.Guard does that. It gets the request's
//     bearer token from rpc.TokenOf. A wrapper around the guard does not count, unless it has that method too.
//   - The handler has the option [Insecure].
//
// A proxy on the same machine makes each caller look local, so that proxy must authenticate the callers. It may also need [Hosts].
// Requests from the web pages of another origin are always rejected. Rejections cause a rare warning in slog.Default.
//
//	POST   /propose       the body is a command, the response its result
//	POST   /read          the body is a query, the response its result
//	POST   /session       the response is a new session's id; the body "ttl" adds a space and its TTL, or 0s if that is unknown
//	DELETE /session/{id}  ends a session
//	GET    /status        coterie.Status as JSON
//
// A command of a session has the headers Coterie-Session, Coterie-Seq and Coterie-Low, see Tag. An error has the header
// Coterie-Error, which is unknown-outcome, session-expired, not-leader (then Coterie-Leader may name it), overloaded,
// too-large, no-quorum, closed, unauthenticated, forbidden or other; the body has details. A request body is limited to 16 MiB.
//
// A request may have the header Coterie-Cluster, with the Cluster of /status. Any other cluster rejects it with other-cluster.
func Handler(replica Replica, options ...HandlerOption) http.Handler {
	gate := &httpgate.Gate{HowToOpen: "use kv.Guard as the outermost wrapper, or pass consensus.Insecure()", HostsName: "consensus.Hosts"}
	// Not coterie.As: a wrapper around a guard may answer a call by itself, as a cache does. That call would be unguarded.
	if guard, ok := replica.(interface{ Guarded() bool }); ok {
		gate.Open = guard.Guarded()
	}
	for _, option := range options {
		option(gate)
	}
	s := httpServer{replica, &clusterCheck{replica: replica}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /propose", s.propose)
	mux.HandleFunc("POST /read", s.read)
	mux.HandleFunc("POST /session", s.open)
	mux.HandleFunc("DELETE /session/{id}", s.end)
	mux.HandleFunc("GET /status", s.status)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := gate.Check(r); err != nil {
			respond(w, nil, fmt.Errorf("%w: %w", rpc.ErrForbidden, err))
			return
		}
		if s.admit(w, r) {
			mux.ServeHTTP(w, r.WithContext(here(callopt.Bearer(r.Context(), r.Header.Get("Authorization")))))
		}
	})
}

// HandlerOption is an option of [Handler], and of Serve in the packages pbft, hotstuff and tendermint.
type HandlerOption func(*httpgate.Gate)

// Insecure lets a handler serve callers beyond the loopback that have no client certificate. Use it behind your own
// authentication or proxy, or on a network with only trusted hosts. The handler still rejects foreign web pages.
func Insecure() HandlerOption { return func(g *httpgate.Gate) { g.Open = true } }

// Hosts adds names under which plain HTTP may reach a handler on the loopback, as from a proxy. Addresses and localhost always
// may. Other names are rejected, because a web page can point its own name at the loopback.
func Hosts(names ...string) HandlerOption {
	return func(g *httpgate.Gate) { g.Hosts = append(g.Hosts, names...) }
}

type httpServer struct {
	replica Replica
	check   *clusterCheck
}

// admit responds to a request for another cluster, and reports whether the request may go on.
func (s httpServer) admit(w http.ResponseWriter, r *http.Request) bool {
	meant, err := strconv.ParseUint(cmp.Or(r.Header.Get(headerCluster), "0"), 10, 64)
	if err != nil {
		http.Error(w, fmt.Sprintf("%s %q is not a number", headerCluster, r.Header.Get(headerCluster)), http.StatusBadRequest)
		return false
	}
	if err := s.check.admit(meant); err != nil {
		w.Header().Set(headerError, otherCluster)
		http.Error(w, err.Error(), http.StatusConflict)
		return false
	}
	return true
}

func (s httpServer) propose(w http.ResponseWriter, r *http.Request) {
	tag, err := readTag(r.Header)
	// A command with a broken tag must not run without its session. Each retry would be applied again.
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	command, ok := readBody(w, r)
	// A part of a command must not be applied; see readBody.
	if !ok {
		return
	}
	var result []byte
	// Propose does not deduplicate. If a tagged command went there, a retry after a lost response would be applied twice.
	if tag == (Tag{}) {
		result, err = s.replica.Propose(r.Context(), command)
	} else {
		result, err = s.replica.ProposeAs(r.Context(), tag, command)
	}
	respond(w, result, err)
}

func (s httpServer) read(w http.ResponseWriter, r *http.Request) {
	query, ok := readBody(w, r)
	if !ok {
		return
	}
	result, err := s.replica.Read(r.Context(), query)
	respond(w, result, err)
}

func (s httpServer) open(w http.ResponseWriter, r *http.Request) {
	request, _ := io.ReadAll(io.LimitReader(r.Body, int64(len(wantTTL))+1)) // any other body is ignored, also a broken one
	response, err := serveOpen(r.Context(), s.replica, request)
	respond(w, response, err)
}

func (s httpServer) end(w http.ResponseWriter, r *http.Request) {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 64)
	if err != nil {
		http.Error(w, fmt.Sprintf("session %q is not a number", r.PathValue("id")), http.StatusBadRequest)
		return
	}
	respond(w, nil, s.replica.EndSession(r.Context(), id))
}

func (s httpServer) status(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.check.status()) // the client has gone
}

// readTag is zero if the headers name no session.
// A tag that passed for none would let each retry be applied again.
func readTag(h http.Header) (Tag, error) {
	if h.Get(headerSession) == "" {
		return Tag{}, nil
	}
	var tag Tag
	for name, field := range map[string]*uint64{headerSession: &tag.Session, headerSeq: &tag.Seq, headerLow: &tag.Low} {
		v, err := strconv.ParseUint(h.Get(name), 10, 64)
		if err != nil || v == 0 {
			return Tag{}, fmt.Errorf("%s %q is not a positive integer", name, h.Get(name))
		}
		*field = v
	}
	// The command would acknowledge itself, and the session would drop results that its retries still need.
	if tag.Low > tag.Seq {
		return Tag{}, fmt.Errorf("%s %d is over %s %d", headerLow, tag.Low, headerSeq, tag.Seq)
	}
	return tag, nil
}

func readBody(w http.ResponseWriter, r *http.Request) (body []byte, ok bool) {
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxRequest))
	// If a connection breaks within the body, the first part of a command must not be proposed as a whole command.
	if err == nil {
		return body, true
	}
	if large := (*http.MaxBytesError)(nil); errors.As(err, &large) {
		respond(w, nil, fmt.Errorf("consensus: request %w: over %d bytes", coterie.ErrTooLarge, large.Limit))
		return nil, false
	}
	http.Error(w, err.Error(), http.StatusBadRequest)
	return nil, false
}

func respond(w http.ResponseWriter, result []byte, err error) {
	// A client takes the status 200 for an acknowledgement, so a failed write must never get it.
	if err == nil {
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(result) // the client has gone
		return
	}
	name := "other"
	status := http.StatusUnprocessableEntity
	for _, f := range faults {
		// The first match wins; see faults for the failure.
		if errors.Is(err, f.err) {
			name = f.name
			status = f.status
			break
		}
	}
	w.Header().Set(headerError, name)
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	for _, cause := range causesOf(err) {
		w.Header().Add(headerCause, cause)
	}
	if not := (*coterie.NotLeaderError)(nil); errors.As(err, &not) && not.Leader != "" {
		w.Header().Set(headerLeader, string(not.Leader))
	}
	http.Error(w, err.Error(), status)
}

// askHTTP makes one request to one node that Handler serves.
func (c *Client) askHTTP(ctx context.Context, node coterie.NodeID, a ask) ([]byte, error) {
	if len(a.body) > maxRequest {
		return nil, fmt.Errorf("consensus: request %w: %d bytes, at most %d", coterie.ErrTooLarge, len(a.body), maxRequest)
	}
	var arrivals callopt.Arrivals
	ctx, cancel := extendByGrace(ctx, &arrivals)
	defer cancel()
	method, path := a.verb.httpRequest(a.id)
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(c.cfg.Addrs[node], "/")+path, bytes.NewReader(a.body))
	if err != nil {
		return nil, fmt.Errorf("consensus: %w", err)
	}
	// Without these headers the replica could not deduplicate, and a retry would be applied twice.
	if a.tag != (Tag{}) {
		req.Header.Set(headerSession, strconv.FormatUint(a.tag.Session, 10))
		req.Header.Set(headerSeq, strconv.FormatUint(a.tag.Seq, 10))
		req.Header.Set(headerLow, strconv.FormatUint(a.tag.Low, 10))
	}
	if a.cluster != 0 {
		req.Header.Set(headerCluster, strconv.FormatUint(a.cluster, 10))
	}
	if token, _ := callopt.TokenOf(ctx); strings.ContainsFunc(token, unicode.IsControl) { // Do would fail as after a lost response
		return nil, fmt.Errorf("consensus: the token has a line break or another control character: %w", rpc.ErrUnauthenticated)
	} else if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := httpgate.Do(c.http, req, c.cfg.Insecure)
	if errors.Is(err, exposure.ErrExposed) { // nothing was sent, and a retry would not help
		return nil, fmt.Errorf("consensus: %s: %w", node, err)
	}
	if err != nil {
		// Only a failed dial proves that nothing was sent. After another error the command may be applied; see requests.mayBeApplied.
		if op := (*net.OpError)(nil); errors.As(err, &op) && op.Op == "dial" {
			return nil, fmt.Errorf("consensus: %s is %w: %w", node, errUnreachable, err)
		}
		return nil, fmt.Errorf("consensus: %s: %w", node, errkind.Unknown(err))
	}
	b, err := io.ReadAll(notedBody{resp.Body, &arrivals})
	_ = resp.Body.Close() // read to its end or given up
	// The replica may have applied the command. A part of the body would be a wrong result, and a plain error would invite a repeat.
	if err != nil {
		return nil, fmt.Errorf("consensus: %s: %w", node, errkind.Unknown(err))
	}
	// A redirect can end at a page for logging in, which is a success by its status.
	// The caller would take that page for the acknowledgement of a write that no replica has seen.
	if last := resp.Request; last != nil && (last.Method != method || !strings.HasSuffix(last.URL.Path, path)) {
		return nil, fmt.Errorf("consensus: %s: redirected to %s, which is not a replica; the request may lack credentials",
			node, last.URL.Redacted())
	}
	// A gateway can answer 202 or 204 by itself. As a success, that would acknowledge a write that no replica has applied.
	if resp.StatusCode == http.StatusOK {
		return b, nil
	}
	return nil, withCauses(httpError(node, resp, b), resp.Header.Values(headerCause))
}

// extendByGrace returns a context that ends with ctx, or later within its callopt.Grace.
func extendByGrace(ctx context.Context, arrivals *callopt.Arrivals) (context.Context, context.CancelFunc) {
	grace := callopt.GraceOf(ctx)
	if grace == nil || ctx.Err() != nil { // after the end of ctx nothing must be sent
		return ctx, func() {}
	}
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		grace.Await(extended.Done(), arrivals, func() bool { return true })
		cancel()
	})
	return extendedContext{ctx, extended, grace.Caller}, func() {
		stop()
		cancel()
	}
}

// extendedContext has the values and the error of an attempt, and a later end.
type extendedContext struct {
	context.Context
	end, caller context.Context
}

// Deadline is the caller's. An http.Client would drop its own Timeout for the earlier deadline of the attempt.
func (c extendedContext) Deadline() (time.Time, bool) { return c.caller.Deadline() }

func (c extendedContext) Done() <-chan struct{} { return c.end.Done() }

// AfterFunc saves each derived context a goroutine.
func (c extendedContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.end, f) }

func (c extendedContext) Err() error {
	if c.end.Err() == nil {
		return nil
	}
	return cmp.Or(c.Context.Err(), c.end.Err())
}

// notedBody records the arrivals of a response.
type notedBody struct {
	io.Reader
	arrivals *callopt.Arrivals
}

func (b notedBody) Read(p []byte) (int, error) {
	b.arrivals.Note() // the header or the previous part has just arrived
	// With the chunked encoding, a Read returns only when its buffer is full.
	return b.Reader.Read(p[:min(len(p), 16<<10)])
}

// httpError is the error that a replica answered with, or a gateway in its place.
//
// An unknown outcome must keep its meaning, and must not pass for a rejection. The caller would repeat an applied command.
func httpError(node coterie.NodeID, resp *http.Response, body []byte) error {
	text := strings.TrimSpace(string(body))
	name := resp.Header.Get(headerError)
	if name == "" {
		var meaning error
		switch {
		// After a plain error the caller would repeat the command, and it could be applied twice.
		case resp.StatusCode >= http.StatusInternalServerError:
			meaning = coterie.ErrUnknownOutcome // the replica can have done the work, and died before it answered
		case resp.StatusCode == http.StatusTooManyRequests:
			meaning = coterie.ErrOverloaded
		case resp.StatusCode == http.StatusRequestEntityTooLarge:
			meaning = coterie.ErrTooLarge
		default:
			return fmt.Errorf("consensus: %s: status %s: %.200s", node, resp.Status, text)
		}
		return fmt.Errorf("consensus: %s: %w: status %s, not from the replica: %.200s", node, meaning, resp.Status, text)
	}
	if name == "not-leader" {
		rejection := &coterie.NotLeaderError{Leader: coterie.NodeID(resp.Header.Get(headerLeader))}
		if _, cause, ok := strings.Cut(text, rejection.Error()+"; "); ok && rejection.Leader == "" { // see driver.explain
			return fmt.Errorf("consensus: %s: %w; %s", node, rejection, cause)
		}
		return fmt.Errorf("consensus: %s: %w", node, rejection)
	}
	if name == otherCluster {
		return fmt.Errorf("consensus: %s: %w", node, otherClusterError{text})
	}
	// This says that nothing was done. A command that the closed replica may have applied comes as an unknown outcome; see faults.
	if name == "closed" {
		return fmt.Errorf("consensus: %s is %w: %s", node, errUnreachable, text)
	}
	for _, f := range faults {
		if code := rpc.CodeOf(f.err); f.name == name && rejectsCaller(code) {
			return fmt.Errorf("consensus: %s: %w", node, &rpc.Error{Code: code, Message: text, NotRun: true})
		} else if f.name == name {
			return fmt.Errorf("consensus: %s: %w (%s)", node, f.err, text)
		}
	}
	return fmt.Errorf("consensus: %s: %s", node, text)
}

// httpRequest is how a verb is said over HTTP.
// A command on another path could get the status 200, which would acknowledge a write that no replica has applied.
func (v verb) httpRequest(session uint64) (method, path string) {
	switch v {
	case verbPropose:
		return http.MethodPost, "/propose"
	case verbRead:
		return http.MethodPost, "/read"
	case verbOpen:
		return http.MethodPost, "/session"
	case verbEnd:
		return http.MethodDelete, "/session/" + strconv.FormatUint(session, 10)
	default:
		return http.MethodGet, "/status"
	}
}
