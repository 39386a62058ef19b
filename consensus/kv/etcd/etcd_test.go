package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/etcd"
)

func TestConfigNamesTheField(t *testing.T) {
	_, err := etcd.New(etcd.Config{Timeout: -1})
	require.ErrorContains(t, err, "Config.Client")
	require.ErrorContains(t, err, "Config.Timeout")
	_, err = etcd.New(etcd.Config{Client: clientv3.NewCtxClient(t.Context())})
	require.ErrorContains(t, err, "Config.Client has no gRPC connection")
}

func TestOneServer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	for name, test := range map[string]func(*testing.T, *cluster){
		"limits": limits, "prefix": ownPrefix, "outcomes": outcomes, "guards": guards, "progress": progress, "close": closing,
		"lost sequence": lostSequence, "racing rebuild": racingRebuild, "copied keys": copiedKeys, "slow process": slowProcess,
		"fresh reads": freshReads, "first yield": firstYield, "time limits": timeLimits,
	} {
		t.Run(name, func(t *testing.T) { test(t, c) })
	}
}

func limits(t *testing.T, c *cluster) {
	ctx := limited(t)
	replica, client := c.connect(t, etcd.Config{Prefix: c.prefix()})
	for _, ttl := range []time.Duration{time.Second, 2500 * time.Millisecond} {
		require.ErrorIs(t, second(client.Grant(ctx, ttl)), errors.ErrUnsupported)
	}
	require.NoError(t, second(client.Grant(ctx, kv.MaxTTL)))
	for _, size := range []int{1600 << 10, 3 << 20} { // over the limit of etcd, and over the limit of its gRPC server
		err := second(client.Put(ctx, "a", make([]byte, size)))
		require.ErrorIs(t, err, coterie.ErrTooLarge)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
	}
	var ops []kv.Op
	for i := range 129 {
		ops = append(ops, kv.Put{Key: fmt.Sprint(i)})
	}
	require.ErrorIs(t, second(client.Txn(ctx, kv.Txn{Then: ops})), coterie.ErrTooLarge)
	require.NoError(t, second(client.Txn(ctx, kv.Txn{Then: ops[:128]})))
	for _, err := range []error{
		second(client.Txn(ctx, kv.Txn{If: []kv.Compare{{Field: kv.FieldCount, Is: kv.Equal, Number: 128}}})),
		second(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Delete{Span: kv.Prefix("a")}, kv.Put{Key: "a"}}})),
		second(client.Rollback(ctx, kv.Prefix("a"), 1)),
		client.CheckRestore(ctx, strings.NewReader("")),
		second(replica.Propose(ctx, nil)),
		second(replica.Read(ctx, nil)),
	} {
		require.ErrorIs(t, err, errors.ErrUnsupported)
	}
	status := must(client.Status(ctx))(t)
	require.Equal(t, []any{-1, int64(-1), -1}, []any{status.Keys, status.Bytes, status.Leases})
}

func ownPrefix(t *testing.T, c *cluster) {
	ctx, plain := limited(t), c.dial(t)
	_, client := c.connect(t, etcd.Config{Client: plain})
	must(plain.Put(ctx, "coterie0", "foreign"))(t)
	res := must(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "a"}, kv.Put{Key: "q/", Sequential: true}}}))(t)
	stored := func() (keys []string) {
		for _, k := range must(plain.Get(ctx, "coterie", clientv3.WithPrefix()))(t).Kvs {
			keys = append(keys, string(k.Key))
		}
		return keys
	}
	require.Equal(t, []string{"coterie/keys/a", "coterie/keys/" + res.Results[1].Key, "coterie/sequence", "coterie0"}, stored())
	require.Equal(t, 2, must(client.Delete(ctx, kv.Span{From: "a"}))(t))
	require.Equal(t, []string{"coterie/sequence", "coterie0"}, stored())
}

// intercept leaves each unary call to a function.
func intercept(f func(ctx context.Context, request any, send func() error) error) grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			return f(ctx, in, func() error { return invoke(ctx, method, in, out, conn, options...) })
		})
}

// onFirstTxn returns a connection that leaves its first transaction to a function.
func onFirstTxn(t *testing.T, c *cluster, f func(send func() error) error) *clientv3.Client {
	t.Helper()
	var done atomic.Bool
	return c.dial(t, intercept(func(_ context.Context, request any, send func() error) error {
		if _, ok := request.(*pb.TxnRequest); !ok || done.Swap(true) {
			return send()
		}
		return f(send)
	}))
}

// A write has an unknown outcome unless gRPC shows that it was never sent.
func TestUnsentWrite(t *testing.T) {
	t.Parallel()
	write := func(address string, timeout time.Duration, options ...grpc.DialOption) error {
		client := must(clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop(), DialOptions: options}))(t)
		defer client.Close()
		return second(must(etcd.New(etcd.Config{Client: client, Timeout: timeout}))(t).Txn(limited(t), kv.Txn{Then: []kv.Op{kv.Put{}}}))
	}
	listener := must(net.Listen("tcp", freeAddress(t)))(t)
	address := listener.Addr().String()
	reject := grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return nil, errors.New("connection refused") })
	err := write(address, 50*time.Millisecond, reject)
	require.ErrorIs(t, err, coterie.ErrNoQuorum)
	require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)

	dropOptions := func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, _ ...grpc.CallOption) error {
		return invoke(ctx, method, in, out, conn)
	}
	require.ErrorIs(t, write(address, 50*time.Millisecond, reject, grpc.WithChainUnaryInterceptor(dropOptions)), coterie.ErrUnknownOutcome)

	var group errgroup.Group
	var crashing *grpc.Server
	crashing = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		group.Go(func() error { crashing.Stop(); return nil })
		<-stream.Context().Done()
		return nil
	}))
	group.Go(func() error { return crashing.Serve(listener) })
	require.ErrorIs(t, write(address, maxWait), coterie.ErrUnknownOutcome)
	require.NoError(t, group.Wait())
}

// No request allows a server to answer from its own state, which may be stale.
func freshReads(t *testing.T, c *cluster) {
	ctx, requests := limited(t), 0
	_, client := c.connect(t, etcd.Config{Prefix: c.prefix(), Client: c.dial(t, intercept(func(_ context.Context, request any, send func() error) error {
		switch request := request.(type) {
		case *pb.RangeRequest:
			require.False(t, request.Serializable)
		case *pb.TxnRequest:
			require.False(t, txn.IsTxnReadonly(request) && txn.IsTxnSerializable(request))
		}
		requests++
		return send()
	}))})
	must(client.Status(ctx))(t)
	must(client.Txn(ctx, kv.Txn{If: []kv.Compare{kv.Present("a")}}))(t)
	must(client.Txn(ctx, kv.Txn{If: []kv.Compare{{Field: kv.FieldCount, Is: kv.Less, Number: 2}}}))(t)
	require.ErrorIs(t, second(client.Get(ctx, "a")), kv.ErrNotFound)
	require.Greater(t, requests, 4)
}

// etcd confirms a new watch with its newest revision. The watch has not reached that revision yet.
func firstYield(t *testing.T, c *cluster) {
	ctx := limited(t)
	replica, client := c.connect(t, etcd.Config{Prefix: c.prefix()})
	after := must(client.Put(ctx, "a", nil))(t)
	newest := must(client.Put(ctx, "a", nil))(t)
	var reached []uint64
	require.NoError(t, replica.Follow(ctx, kv.Span{}, after, func(through uint64, events []kv.Event) bool {
		reached = append(reached, through)
		return len(events) == 0
	}))
	require.Equal(t, []uint64{after, newest}, reached)
}

// kv/catalog and kv/config wait 5 s for a read. By default that leaves time for a second try.
func timeLimits(t *testing.T, c *cluster) {
	var deadline time.Time
	replica := must(etcd.New(etcd.Config{Client: c.dial(t, intercept(func(ctx context.Context, _ any, _ func() error) error {
		deadline, _ = ctx.Deadline()
		return rpctypes.ErrGRPCNoLeader
	}))}))(t)
	_, _, err := replica.Range(limited(t), kv.Get{})
	require.ErrorIs(t, err, coterie.ErrNotLeader)
	require.LessOrEqual(t, time.Until(deadline), 2500*time.Millisecond)
}

// A write is repeated after a rejection, and never after an error that leaves its outcome open.
func outcomes(t *testing.T, c *cluster) {
	for failure, applied := range map[error]bool{
		rpctypes.ErrGRPCNoLeader: false, rpctypes.ErrGRPCRequestTooManyRequests: false,
		rpctypes.ErrGRPCTimeout: true, rpctypes.ErrGRPCTimeoutDueToLeaderFail: true, rpctypes.ErrGRPCStopped: true, rpctypes.ErrGRPCNoSpace: true,
		status.Error(codes.Unavailable, "connection reset"): true,
	} {
		replica, client := c.connect(t, etcd.Config{Prefix: c.prefix(), Client: onFirstTxn(t, c, func(send func() error) error {
			if applied {
				require.NoError(t, send())
			}
			return failure
		})})
		if err := second(client.Put(limited(t), "a", nil)); applied {
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
			require.Equal(t, etcd.Metrics{UnknownOutcomes: 1}, replica.Metrics())
		} else {
			require.NoError(t, err)
		}
		require.EqualValues(t, 1, must(client.Get(limited(t), "a"))(t).Version, failure)
	}
}

// Another process writes between the read of a transaction and its commit.
func guards(t *testing.T, c *cluster) {
	ctx := limited(t)
	count := func(is kv.Relation, n uint64) kv.Compare { return kv.Compare{Field: kv.FieldCount, Is: is, Number: n} }
	for _, row := range []struct {
		condition kv.Compare // holds for the keys a and b
		change    kv.Op
	}{
		{count(kv.Less, 3), kv.Put{Key: "c"}},
		{count(kv.Equal, 2), kv.Put{Key: "c"}},
		{count(kv.Equal, 2), kv.Delete{Span: kv.Key("b")}},
		{count(kv.Greater, 1), kv.Delete{Span: kv.Key("b")}},
		{kv.Compare{Key: "a", Field: kv.FieldValue, Is: kv.NotEqual, Bytes: []byte("x")}, kv.Put{Key: "a", Value: []byte("x")}},
		{kv.Compare{Key: "c", Field: kv.FieldValue, Is: kv.NotEqual}, kv.Put{Key: "c"}},
	} {
		prefix := c.prefix()
		_, other := c.connect(t, etcd.Config{Prefix: prefix})
		must(other.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "a"}, kv.Put{Key: "b"}}}))(t)
		replica, client := c.connect(t, etcd.Config{Prefix: prefix, Client: onFirstTxn(t, c, func(send func() error) error {
			must(other.Txn(ctx, kv.Txn{Then: []kv.Op{row.change}}))(t)
			return send()
		})})
		require.False(t, must(client.Txn(ctx, kv.Txn{If: []kv.Compare{row.condition}}))(t).Succeeded, "%+v", row)
		require.EqualValues(t, 1, replica.Metrics().Conflicts)
	}

	prefix, last := c.prefix(), ""
	_, a := c.connect(t, etcd.Config{Prefix: prefix})
	_, b := c.connect(t, etcd.Config{Prefix: prefix})
	for _, client := range []*kv.Client{a, a, b, a, b} {
		key := must(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Sequential: true}}}))(t).Results[0].Key
		require.Greater(t, key, last)
		last = key
	}
}

// fading is a watch stream that goes silent after it has delivered the progress notification of a revision.
type fading struct {
	grpc.ClientStream
	last     int64
	silent   func()
	notified bool
}

func (f *fading) RecvMsg(m any) error {
	if ctx := f.Context(); f.notified && ctx.Err() == nil {
		f.silent()
		<-ctx.Done()
		return ctx.Err()
	}
	err := f.ClientStream.RecvMsg(m)
	response := m.(*pb.WatchResponse)
	f.notified = !response.Created && len(response.Events) == 0 && response.GetHeader().GetRevision() == f.last
	return err
}

// An idle watch moves past a compaction. It then leaves a silent server, and goes on from there.
func progress(t *testing.T, c *cluster) {
	ctx, prefix := limited(t), c.prefix()
	_, writer := c.connect(t, etcd.Config{Prefix: prefix})
	from := must(writer.Put(ctx, "idle", nil))(t)
	must(writer.Put(ctx, "busy", nil))(t)
	last, written := must(writer.Put(ctx, "busy", nil))(t), make(chan error, 1)
	silent := sync.OnceFunc(func() { written <- errors.Join(writer.Compact(ctx, last), second(writer.Put(ctx, "idle", nil))) })
	fade := func(
		ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, d, conn, method, options...)
		return &fading{ClientStream: stream, last: int64(last), silent: silent}, err
	}
	_, watcher := c.connect(t, etcd.Config{Prefix: prefix, Timeout: time.Second, Client: c.dial(t, grpc.WithChainStreamInterceptor(fade))})
	next, stop := iter.Pull2(watcher.Watch(ctx, kv.Key("idle"), from))
	defer stop()
	for _, revision := range []uint64{from, last + 1} {
		event, err, _ := next()
		require.NoError(t, err)
		require.Equal(t, revision, event.Revision())
	}
	require.NoError(t, <-written)
}

func closing(t *testing.T, c *cluster) {
	ctx := limited(t)
	replica, client := c.connect(t, etcd.Config{Prefix: c.prefix()})
	var ended error
	for _, ended = range client.Watch(ctx, kv.Span{}, must(client.Put(ctx, "a", nil))(t)) {
		require.NoError(t, replica.Close())
	}
	require.ErrorIs(t, ended, coterie.ErrClosed)
	require.ErrorIs(t, second(client.Put(ctx, "a", nil)), coterie.ErrClosed)
}

func TestFullServer(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 1, func(cfg *embed.Config) { cfg.QuotaBackendBytes = 1 << 20 }), limited(t)
	_, client := c.connect(t, etcd.Config{})
	err := second(client.Put(ctx, "a", make([]byte, 1<<20)))
	require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	require.ErrorContains(t, err, "database space exceeded")
	require.ErrorIs(t, second(client.Grant(ctx, time.Minute)), kv.ErrFull)
}

// The last server of three rejects watches and writes. A watch without a LeaderTimeout goes on when a majority is back.
func TestServerWithoutALeader(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 3), limited(t)
	replica, patient := c.connect(t, etcd.Config{})
	hasty := must(kv.NewClient(kv.ClientConfig{Replica: replica, LeaderTimeout: time.Second}))(t)
	from := must(patient.Put(ctx, "a", nil))(t)
	next, stop := iter.Pull2(patient.Watch(ctx, kv.Span{}, from))
	defer stop()
	_, err, _ := next()
	require.NoError(t, err)
	leader := c.leader()
	for _, m := range c.members {
		if m != leader {
			m.stop()
		}
	}
	require.Eventually(t, func() bool { return leader.server.Server.Lead() == 0 }, maxWait, time.Millisecond)

	err = replica.Follow(ctx, kv.Span{}, from, func(uint64, []kv.Event) bool { return false })
	require.ErrorIs(t, err, coterie.ErrNotLeader)
	var ended error
	for _, ended = range hasty.Watch(ctx, kv.Span{}, from+1) {
		require.Error(t, ended)
	}
	require.True(t, errors.Is(ended, coterie.ErrNotLeader) || errors.Is(ended, coterie.ErrNoQuorum), ended)
	require.ErrorIs(t, second(replica.Txn(ctx, kv.Txn{})), coterie.ErrNotLeader)

	c.start()
	written := must(patient.Put(ctx, "a", nil))(t)
	event, err, _ := next()
	require.NoError(t, err)
	require.Equal(t, written, event.Revision())
}
