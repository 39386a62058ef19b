package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config says where the cluster is.
type Config struct {
	// Client is required, and is not closed by the Replica. The Replica uses its connection, and so passes by a wrapper
	// such as clientv3/namespace. Set its DialKeepAliveTime and DialKeepAliveTimeout, as the Example does. Otherwise a server
	// that has lost power keeps its share of the requests for many minutes, and each of them times out.
	Client *clientv3.Client
	// Prefix begins all keys in etcd; default "coterie/". The key k is stored as Prefix+"keys/"+k. The key Prefix+"sequence"
	// orders the sequential keys. No Prefix may begin with another one.
	Prefix string
	// Timeout limits one write; default 5 s. A read or a renewal gets half of it, and is then tried again. With 10 s or more,
	// kv/catalog and kv/config give up a read before its second try.
	Timeout time.Duration
}

// Replica stands for an etcd cluster. Give it to kv.NewClient or leased.New, which call its methods. It is safe for concurrent
// use, and has no goroutines of its own.
type Replica struct {
	cfg         Config
	keys        string // the prefix of the user's keys
	sequenceKey []byte
	kv          pb.KVClient
	leases      pb.LeaseClient
	ctx         context.Context // ends with Close, and with the Client
	end         context.CancelFunc

	sequence chan uint64   // the last digits that this Replica has written; empty while a sequential Put is in flight
	logins   chan struct{} // full while a watch logs in; nil if the Client has no password
	oldest   atomic.Uint64 // the last known oldest revision

	conflicts, unknown atomic.Uint64
}

var _ kv.Backend = (*Replica)(nil)

// New returns a Replica. It sends no request yet. The error names the wrong field of the Config.
func New(cfg Config) (*Replica, error) {
	v := valid.New("etcd: Config.")
	v.Refuse(cfg.Client == nil, "Client is required")
	v.Refuse(cfg.Client != nil && cfg.Client.ActiveConnection() == nil, "Client has no gRPC connection; make it by clientv3.New")
	v.Refuse(cfg.Timeout < 0, "Timeout %v is negative", cfg.Timeout)
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Prefix, cfg.Timeout = cmp.Or(cfg.Prefix, "coterie/"), cmp.Or(cfg.Timeout, 5*time.Second)
	r := &Replica{cfg: cfg, keys: cfg.Prefix + "keys/", sequenceKey: []byte(cfg.Prefix + "sequence"), sequence: make(chan uint64, 1)}
	// These stubs lack the retries of clientv3, which would hide a missing leader until the timeout, or revoke a lease twice.
	r.kv, r.leases = pb.NewKVClient(cfg.Client.ActiveConnection()), pb.NewLeaseClient(cfg.Client.ActiveConnection())
	r.ctx, r.end = context.WithCancel(cfg.Client.Ctx())
	r.sequence <- 0
	if cfg.Client.Username != "" {
		r.logins = make(chan struct{}, 1)
	}
	return r, nil
}

var errCommands = fmt.Errorf("etcd: give the Replica itself to kv.NewClient; etcd runs no state machine: %w", errors.ErrUnsupported)

// Propose returns errors.ErrUnsupported. So consensus.Serve cannot pass a Replica on.
func (*Replica) Propose(context.Context, []byte) ([]byte, error) { return nil, errCommands }

// Read returns errors.ErrUnsupported.
func (*Replica) Read(context.Context, []byte) ([]byte, error) { return nil, errCommands }

// Status returns the zero Status, because the Replica is not a member of the cluster.
func (*Replica) Status() coterie.Status { return coterie.Status{} }

// Close ends the calls in progress with coterie.ErrClosed. Leases are left alone. Closing twice is harmless.
func (r *Replica) Close() error {
	r.end()
	return nil
}

// Metrics counts the events of one Replica.
type Metrics struct {
	Conflicts       uint64 `help:"Transactions that were sent again because a counted key or the sequence had changed."`
	UnknownOutcomes uint64 `help:"Writes that may or may not have been applied."`
}

// Metrics returns a snapshot. It sends no request.
func (r *Replica) Metrics() Metrics {
	return Metrics{Conflicts: r.conflicts.Load(), UnknownOutcomes: r.unknown.Load()}
}

// anySize lifts gRPC's limit of 4 MiB on responses.
var anySize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// bind returns a context that is cancelled with the Replica. With it, a server without a leader rejects a request at once.
func (r *Replica) bind(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	stop := context.AfterFunc(r.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// effect says what a request does.
type effect bool

const (
	repeatable effect = false // a second try does no harm
	writes     effect = true
)

// call sends one request, and translates its error.
func call[Request, Response any](
	ctx context.Context, r *Replica, e effect, send func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) (response Response, err error) {
	if r.ctx.Err() != nil {
		return response, fmt.Errorf("etcd: %w", coterie.ErrClosed)
	}
	bound, unbind := r.bind(ctx)
	defer unbind()
	limit := r.cfg.Timeout
	if e == repeatable { // a silent server must leave time for a try at another server
		limit /= 2
	}
	bound, cancel := context.WithTimeout(bound, limit)
	defer cancel()
	// gRPC names the server if any try has got a stream, and no later try clears the name. The name is also absent if an
	// interceptor has dropped the options, but then the call does not report its end.
	var server peer.Peer
	var ended atomic.Bool
	response, err = send(bound, request, grpc.WaitForReady(true), anySize, grpc.Peer(&server), grpc.OnFinish(func(error) { ended.Store(true) }))
	if err != nil {
		if ended.Load() && server.Addr == nil { // the request was never sent
			e = repeatable
		}
		err = r.translate(ctx, e, err)
	}
	return response, err
}

// rejections are the errors by which etcd says that it has not applied a request.
var rejections = map[error]error{
	rpctypes.ErrCompacted:       kv.ErrCompacted,
	rpctypes.ErrFutureRev:       kv.ErrFuture,
	rpctypes.ErrLeaseNotFound:   kv.ErrNoLease,
	rpctypes.ErrNoLeader:        coterie.ErrNotLeader,
	rpctypes.ErrTooManyRequests: coterie.ErrOverloaded,
	rpctypes.ErrRequestTooLarge: fmt.Errorf("%w for etcd's --max-request-bytes", coterie.ErrTooLarge),
	rpctypes.ErrTooManyOps:      fmt.Errorf("%w: %w for etcd's --max-txn-ops", errors.ErrUnsupported, coterie.ErrTooLarge),
	rpctypes.ErrDuplicateKey:    errors.ErrUnsupported,
}

// staleTokens are the errors that a new login cures. A server can reject even a new token, if another server has just issued it.
var staleTokens = []error{rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision, rpctypes.ErrGRPCUserEmpty}

// stale reports whether the text of an error, or the reason for the end of a watch, asks for a login that the Client can make.
func (r *Replica) stale(text string) bool {
	return r.logins != nil && slices.ContainsFunc(staleTokens, func(e error) bool { return strings.HasSuffix(text, rpctypes.ErrorDesc(e)) })
}

// translate gives an error of etcd or gRPC its meaning. A write has an unknown outcome unless the error proves the opposite.
func (r *Replica) translate(ctx context.Context, e effect, err error) error {
	code, meaning := status.Code(err), error(nil)
	if known, ok := errors.AsType[rpctypes.EtcdError](rpctypes.Error(err)); ok {
		code, meaning, err = known.Code(), rejections[known], known
	}
	switch {
	case meaning != nil:
	case r.stale(err.Error()):
		meaning = coterie.ErrNoQuorum
	case code == codes.ResourceExhausted && strings.Contains(err.Error(), "received message larger"):
		meaning = coterie.ErrTooLarge // the server's gRPC has rejected the request
	case code == codes.InvalidArgument, code == codes.PermissionDenied, code == codes.Unauthenticated, code == codes.Unimplemented:
		return fmt.Errorf("etcd: %w", err)
	case e == writes:
		r.unknown.Add(1)
		meaning = coterie.ErrUnknownOutcome
	case errors.Is(err, rpctypes.ErrNoSpace):
		meaning = kv.ErrFull
	default:
		meaning = coterie.ErrNoQuorum
	}
	if r.ctx.Err() != nil {
		meaning = errors.Join(meaning, coterie.ErrClosed)
	}
	return errors.Join(fmt.Errorf("etcd: %w: %w", meaning, err), ctx.Err())
}

// Grant implements [kv.Backend].
func (r *Replica) Grant(ctx context.Context, ttl time.Duration) (id uint64, err error) {
	if ttl%time.Second != 0 {
		return 0, fmt.Errorf("etcd: TTL %v is not a whole number of seconds: %w", ttl, errors.ErrUnsupported)
	}
	// A repeated grant leaves only a lease without keys, which expires.
	granted, err := call(ctx, r, repeatable, r.leases.LeaseGrant, &pb.LeaseGrantRequest{TTL: int64(ttl / time.Second)})
	if err != nil {
		return 0, err
	}
	if least := time.Duration(granted.TTL) * time.Second; least != ttl { // etcd raises a TTL silently; the lease expires soon
		return 0, fmt.Errorf("etcd: TTL %v is below the least TTL of the cluster, %v: %w", ttl, least, errors.ErrUnsupported)
	}
	return uint64(granted.ID), nil
}

// Renew implements [kv.Backend].
func (r *Replica) Renew(ctx context.Context, id uint64) error {
	renew := func(ctx context.Context, id clientv3.LeaseID, options ...grpc.CallOption) (renewed bool, _ error) {
		// clientv3 logs in for each stream, but not for a unary call. A server answers both alike; a proxy may need the stream.
		if r.logins != nil {
			request, response := &pb.LeaseKeepAliveRequest{ID: int64(id)}, &pb.LeaseKeepAliveResponse{}
			err := r.cfg.Client.ActiveConnection().Invoke(ctx, pb.Lease_LeaseKeepAlive_FullMethodName, request, response, options...)
			if err == nil && response.TTL > 0 {
				return true, nil
			}
		}
		_, err := r.cfg.Client.KeepAliveOnce(ctx, id)
		return err == nil, err
	}
	_, err := call(ctx, r, repeatable, renew, clientv3.LeaseID(id))
	return err
}

// Revoke implements [kv.Backend].
func (r *Replica) Revoke(ctx context.Context, id uint64) error {
	_, err := call(ctx, r, writes, r.leases.LeaseRevoke, &pb.LeaseRevokeRequest{ID: int64(id)})
	return err
}

// Lease implements [kv.Backend].
func (r *Replica) Lease(ctx context.Context, id uint64) (kv.LeaseInfo, error) {
	info, err := call(ctx, r, repeatable, r.leases.LeaseTimeToLive, &pb.LeaseTimeToLiveRequest{ID: int64(id), Keys: true})
	if err != nil {
		return kv.LeaseInfo{}, err
	}
	if info.GrantedTTL == 0 {
		return kv.LeaseInfo{}, fmt.Errorf("%w: %d", kv.ErrNoLease, id)
	}
	return kv.LeaseInfo{
		TTL: time.Duration(info.GrantedTTL) * time.Second, Left: time.Duration(max(info.TTL, 0)) * time.Second, Keys: len(info.Keys),
	}, nil
}
