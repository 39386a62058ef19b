package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/resend"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/rpc"
)

// The methods by which Serve and Client speak to each other, by verb. Requests and responses are bytes.
var methods = [...]string{
	verbPropose: "consensus/propose", // format, session, seq and low, which are 0 without a session, and the command
	verbRead:    "consensus/read",    // the query
	verbOpen:    "consensus/open",    // see serveOpen
	verbEnd:     "consensus/end",     // the session's id in decimal digits
	verbStatus:  "consensus/status",  // answered by coterie.Status as JSON
}

const (
	codeExpired      = rpc.FirstAppCode     // ErrSessionExpired
	codeOtherCluster = rpc.FirstAppCode + 1 // errOtherCluster; only a request that names its cluster can get it
)

// ErrResultTooLarge is returned when a command was applied, but its result is over the limit of a connection. It wraps
// coterie.ErrUnknownOutcome, because the caller does not learn the result. Do not repeat the command. Ask for less in one
// command, or raise rpc.ServerConfig.MaxMessage. A follower can count on results up to the payload limit of its transport.
var ErrResultTooLarge = fmt.Errorf("consensus: the command was applied, but its result is too large (%w)", coterie.ErrUnknownOutcome)

// Serve exposes a replica to the clients of [Dial]. It registers the methods consensus/propose, read, open, end and status with
// the server. Of these, propose, open and end are writes. They also have suffixed names, which appear only in the server's
// metrics: interceptors always see the plain name.
//
// A server serves one replica, and may have other methods too. Beyond the loopback it needs rpc.ServerConfig.TLS or Insecure.
// Each caller that the server accepts has full access to the replica, unless a kv.Guard limits it. Commands, queries and results
// are limited to a few bytes less than rpc.ServerConfig.MaxMessage. ServerConfig.Codec must keep its default.
//
// It panics if the server serves a replica already.
func Serve(server *rpc.Server, replica Replica) {
	check := &clusterCheck{replica: replica}
	handle := func(v verb, serve func(ctx context.Context, body []byte) ([]byte, error)) {
		fn := func(ctx context.Context, body []byte) ([]byte, error) {
			if err := check.admitRPC(ctx); err != nil {
				return nil, &rpc.Error{Code: codeOtherCluster, Message: err.Error()}
			}
			return serve(ctx, body)
		}
		rpc.Handle(server, methods[v], func(ctx context.Context, body []byte) ([]byte, error) {
			result, err := fn(here(ctx), body)
			return result, toRPC(err)
		})
		if v == verbPropose || v == verbOpen {
			rpc.Handle(server, methods[v]+callopt.SecretSuffix, func(ctx context.Context, body []byte) ([]byte, error) {
				result, err := fn(callopt.Secret(here(ctx)), body)
				return result, toRPC(err)
			})
		}
		if v != verbRead && v != verbStatus {
			rpc.Handle(server, methods[v]+callopt.ForwardSuffix, func(ctx context.Context, body []byte) ([]byte, error) {
				result, err := fn(ctx, body)
				return result, toRPC(err)
			})
		}
	}
	handle(verbPropose, func(ctx context.Context, body []byte) ([]byte, error) {
		tag, command, err := decodeProposal(body)
		switch {
		// A request that cannot be decoded has no tag and no command. The next case would acknowledge it, although the write is lost.
		case err != nil:
			return nil, &rpc.Error{Code: rpc.BadRequest, Message: err.Error(), NotRun: true}
		// Propose does not deduplicate. If a tagged command went there, a retry after a lost response would be applied twice.
		case tag == Tag{}:
			return replica.Propose(ctx, command)
		}
		return replica.ProposeAs(ctx, tag, command)
	})
	handle(verbRead, replica.Read)
	handle(verbOpen, func(ctx context.Context, body []byte) ([]byte, error) { return serveOpen(ctx, replica, body) })
	handle(verbEnd, func(ctx context.Context, body []byte) ([]byte, error) {
		id, err := strconv.ParseUint(string(body), 10, 64)
		if err != nil {
			return nil, &rpc.Error{Code: rpc.BadRequest, Message: fmt.Sprintf("session %q is not a number", body), NotRun: true}
		}
		return nil, replica.EndSession(ctx, id)
	})
	handle(verbStatus, func(context.Context, []byte) ([]byte, error) { return json.Marshal(check.status()) })
}

// toRPC is the error by which a replica's error travels.
func toRPC(err error) error {
	// Only a success may travel as nil. The client would otherwise take a failed write for acknowledged.
	if err == nil {
		return nil
	}
	// The code would hide an unknown outcome. A Proposer would then repeat the command in a new session, and could apply it twice.
	if errors.Is(err, ErrSessionExpired) && !errors.Is(err, coterie.ErrUnknownOutcome) {
		return &rpc.Error{Code: codeExpired, Message: err.Error()}
	}
	// With NotLeader the Detail names the leader.
	code := rpc.CodeOf(err)
	if code == rpc.NotLeader {
		return err
	}
	failure := &rpc.Error{Code: code, Message: err.Error(), Detail: strings.Join(causesOf(err), "\n")}
	// The code of the last try would deny that an earlier try may be applied.
	if errors.Is(err, coterie.ErrUnknownOutcome) && !errors.Is(failure, coterie.ErrUnknownOutcome) {
		failure.Code = rpc.UnknownOutcome
	}
	return failure
}

func rejectsCaller(code rpc.Code) bool { return code == rpc.Unauthenticated || code == rpc.Forbidden }

// proposalFormat is the first byte of a proposal's request.
const proposalFormat = 1

func appendProposal(b []byte, tag Tag, command []byte) []byte {
	return append(appendTag(append(b, proposalFormat), tag), command...)
}

func appendTag(b []byte, tag Tag) []byte {
	return wire.AppendUvarint(wire.AppendUvarint(wire.AppendUvarint(b, tag.Session), tag.Seq), tag.Low)
}

func decodeTag(r *wire.Reader) Tag {
	tag := Tag{Session: r.Uvarint(), Seq: r.Uvarint(), Low: r.Uvarint()}
	// A command of the session 0 could pass for an entry of the driver, and be acknowledged without being applied.
	// With Low above Seq, the session would drop results that its retries still need.
	if tag != (Tag{}) && (tag.Session == 0 || tag.Low == 0 || tag.Low > tag.Seq) {
		r.Fail("command %d of session %d, with %d the oldest", tag.Seq, tag.Session, tag.Low)
	}
	return tag
}

func decodeProposal(b []byte) (tag Tag, command []byte, err error) {
	r := wire.NewReader(b)
	// In a newer format the fields may stand elsewhere. The replica would apply a wrong command, or take it for a retry of another.
	if _, err := r.Format(proposalFormat, "proposal"); err != nil {
		return Tag{}, nil, err
	}
	tag = decodeTag(&r)
	// A truncated tag could pass for none. The replica would acknowledge an empty command in place of the write.
	if err := r.Err(); err != nil {
		return Tag{}, nil, fmt.Errorf("consensus: proposal: %w", err)
	}
	return tag, r.Rest(), nil
}

// maxCalls is how many calls a Client has in flight at one replica. Most of so many are reads that wait.
const maxCalls = 1 << 18

// makeRPC makes a client of each replica whose address is not a URL. They connect when they are asked.
func (c *Client) makeRPC(ctx context.Context) error {
	c.rpc = make(map[coterie.NodeID]*rpc.Client)
	for id, addr := range c.cfg.Addrs {
		if isURL(addr) {
			continue
		}
		cfg := rpc.ClientConfig{
			Addr: addr, ID: c.cfg.ID, TLS: c.cfg.Identity, MaxMessage: maxRequest, DialTimeout: c.cfg.TryTimeout,
			MaxCalls: maxCalls, Insecure: c.cfg.Insecure, Log: c.cfg.Log,
			// The default TryTimeout is two election timeouts. The default of package rpc would outlast a lease.
			IdleTimeout: resend.ConnectionTimeout(c.cfg.TryTimeout / 2),
		}
		cfg.DialAddr, _ = ctx.Value(callopt.DialKey{}).(func(context.Context, string) (net.Conn, error))
		if cfg.TLS != nil {
			cfg.Peer = id
		}
		client, err := rpc.NewClient(cfg)
		if err != nil {
			for _, made := range c.rpc {
				_ = made.Close() // it has no error
			}
			return fmt.Errorf("consensus: ClientConfig: replica %s: %w", id, err)
		}
		c.rpc[id] = client
	}
	return nil
}

// askRPC makes one request to one node that Serve serves. It tries once. The Client decides whether to retry.
func askRPC(ctx context.Context, remote *rpc.Client, node coterie.NodeID, a ask) ([]byte, error) {
	body := a.body
	switch a.verb {
	// The tag must travel with the command, or a retry would be applied twice.
	case verbPropose:
		body = appendProposal(make([]byte, 0, 24+len(body)), a.tag, body)
	case verbEnd:
		body = strconv.AppendUint(nil, a.id, 10)
	default:
	}
	method := methods[a.verb]
	if a.forward {
		method += callopt.ForwardSuffix
	} else if callopt.IsSecret(ctx) && a.verb != verbStatus {
		method += callopt.SecretSuffix
	}
	if a.cluster != 0 {
		ctx = callopt.ForCluster(ctx, a.cluster)
	}
	response, err := rpc.Call[[]byte, []byte](ctx, remote, method, body)
	// Only a response of the replica acknowledges a write. After any error the write may be lost.
	if err == nil {
		return response, nil
	}
	return nil, fromRPC(ctx, node, a.verb, err)
}

// fromRPC returns the meaning of the error of a call.
func fromRPC(ctx context.Context, node coterie.NodeID, v verb, err error) error {
	failure, _ := errors.AsType[*rpc.Error](err)
	switch {
	case failure != nil && failure.Code == rpc.TooLarge && errors.Is(failure, coterie.ErrUnknownOutcome):
		// The response is too large, and would be so in every further try.
		// The command was applied. ErrTooLarge would deny that, and the caller could apply it again in smaller parts.
		if v == verbPropose {
			err = fmt.Errorf("%w: %s", ErrResultTooLarge, failure.Message)
		} else {
			err = fmt.Errorf("%w: %s", rpc.ErrTooLarge, failure.Message)
		}
	// An unknown outcome must not reach the cases that say "nothing was done". The caller would repeat an applied command.
	case errors.Is(err, coterie.ErrUnknownOutcome), errors.Is(err, coterie.ErrNotLeader):
	case failure != nil && rejectsCaller(failure.Code):
		failure.NotRun = true // the handler of Serve has run, but not the replica behind its guard
	case failure != nil && failure.Code == codeExpired:
		err = fmt.Errorf("%w (%w)", ErrSessionExpired, err)
	case failure != nil && failure.Code == codeOtherCluster && strings.HasPrefix(failure.Message, errOtherCluster.Error()):
		err = otherClusterError{failure.Message} // the text tells it from an application's code
	// Only another ClientConfig helps, so this error must not pass for an unreachable replica, which is retried.
	case errors.Is(err, exposure.ErrExposed):
		err = adviseIdentity(err)
	case failure != nil && failure.Code == rpc.Unavailable, errors.Is(err, rpc.ErrUnreachable):
		// Another replica may stand in for a closed replica. The error must show that the Client itself is not closed.
		err = fmt.Errorf("%w: %s", errUnreachable, err.Error())
	case failure == nil && ctx.Err() != nil:
		err = fmt.Errorf("%w: %w", errUnreachable, err) // it ended before anything was sent
	case failure != nil && (failure.Code == rpc.Canceled || failure.Code == rpc.DeadlineExceeded):
		// The context of the replica ended, perhaps because the replica was closed. The context of this call may go on.
		// The command may still commit, so a plain error would be wrong; see requests.mayBeApplied.
		err = fmt.Errorf("%w: %s", coterie.ErrUnknownOutcome, err.Error())
	}
	if failure != nil && failure.Code != rpc.NotLeader && failure.Detail != "" {
		err = withCauses(err, strings.Split(failure.Detail, "\n"))
	}
	return fmt.Errorf("consensus: %s: %w", node, err)
}

// A Proposer must know the Config.SessionTTL of the node that has opened its session. Replica.OpenSession returns only an id,
// and users wrap that method. So the TTL returns through the context. In a response, it follows the id.

// wantTTL is the body of a verbOpen whose caller can read a TTL. Any other caller, such as a script over HTTP, gets only the id.
const wantTTL = "ttl"

type ttlKey struct{}

// withTTLReport returns a context for OpenSession, and a function that returns the reported TTL, or 0 without a report.
func withTTLReport(ctx context.Context) (_ context.Context, reported func() time.Duration) {
	ttl := new(atomic.Int64) // a user's Replica may ask several nodes at once
	return context.WithValue(ctx, ttlKey{}, ttl), func() time.Duration { return time.Duration(ttl.Load()) }
}

func reportTTL(ctx context.Context, ttl time.Duration) {
	if report, ok := ctx.Value(ttlKey{}).(*atomic.Int64); ok {
		report.Store(int64(ttl))
	}
}

// serveOpen responds to a verbOpen with the id in decimal digits. On request the TTL follows, as in "17 1h0m0s".
func serveOpen(ctx context.Context, replica Replica, request []byte) ([]byte, error) {
	ctx, ttl := withTTLReport(ctx)
	id, err := replica.OpenSession(ctx)
	if string(request) == wantTTL {
		return fmt.Appendf(nil, "%d %v", id, ttl()), err
	}
	return strconv.AppendUint(nil, id, 10), err
}

// decodeSession returns the id in a response of serveOpen, and reports the TTL.
func decodeSession(ctx context.Context, response []byte) (uint64, error) {
	digits, rest, hasTTL := strings.Cut(string(response), " ")
	id, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("consensus: session id: %w", err)
	}
	if hasTTL {
		ttl, err := time.ParseDuration(rest)
		if err != nil {
			return 0, fmt.Errorf("consensus: session TTL: %w", err)
		}
		reportTTL(ctx, ttl)
	}
	return id, nil
}
