package etcd_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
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
	"go.uber.org/zap"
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
}

func TestOneServer(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1)
	for name, test := range map[string]func(*testing.T, *cluster){
		"limits": limits, "prefix": ownPrefix, "outcomes": outcomes, "guards": guards, "progress": progress, "close": closing,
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
		second(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Delete{}, kv.Put{Key: "a"}}})),
		second(client.Rollback(ctx, kv.Span{}, 1)),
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
	must(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: "a"}, kv.Put{Key: "q/", Sequential: true}}}))(t)
	stored := func() (keys []string) {
		for _, k := range must(plain.Get(ctx, "coterie", clientv3.WithPrefix()))(t).Kvs {
			keys = append(keys, string(k.Key))
		}
		return keys
	}
	require.Equal(t, []string{"coterie/keys/a", "coterie/keys/q/0000000000000001", "coterie/sequence", "coterie0"}, stored())
	require.Equal(t, 2, must(client.Delete(ctx, kv.Span{}))(t))
	require.Equal(t, []string{"coterie/sequence", "coterie0"}, stored())
}

// onFirstTxn returns a connection that leaves its first transaction to a function.
func onFirstTxn(t *testing.T, c *cluster, f func(send func() error) error) *clientv3.Client {
	t.Helper()
	var done atomic.Bool
	return c.dial(t, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
			send := func() error { return invoke(ctx, method, in, out, conn, options...) }
			if method != pb.KV_Txn_FullMethodName || done.Swap(true) {
				return send()
			}
			return f(send)
		}))
}

// A write is repeated after a refusal, and never after an error that leaves its outcome open.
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

// A user needs permissions only for the Prefix. A refusal is no outage.
func TestPermissions(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 1, func(cfg *embed.Config) { cfg.BcryptCost = 4 }), limited(t)
	root := c.dial(t)
	for _, name := range []string{"root", "app"} {
		require.NoError(t, errors.Join(second(root.UserAdd(ctx, name, "test")), second(root.RoleAdd(ctx, name)), second(root.UserGrantRole(ctx, name, name))))
	}
	must(root.RoleGrantPermission(ctx, "app", "coterie/", "coterie0", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must(root.AuthEnable(ctx))(t)
	app := must(clientv3.New(clientv3.Config{Endpoints: root.Endpoints(), Username: "app", Password: "test", Logger: zap.NewNop()}))(t)
	defer app.Close()

	_, client := c.connect(t, etcd.Config{Client: app})
	lease := must(client.Grant(ctx, time.Minute))(t)
	res := must(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Lease: lease, Sequential: true}}}))(t)
	require.NoError(t, errors.Join(client.Renew(ctx, lease), second(client.Status(ctx)), client.Revoke(ctx, lease)))
	for event, err := range client.Watch(ctx, kv.Span{}, res.Revision+1) {
		require.NoError(t, err)
		require.True(t, event.Deleted())
		break
	}

	replica, stranger := c.connect(t, etcd.Config{Client: app, Prefix: "other/"})
	for _, err := range []error{
		second(stranger.Put(ctx, "a", nil)), second(stranger.Get(ctx, "a")),
		replica.Follow(ctx, kv.Span{}, 1, func(uint64, []kv.Event) bool { return false }),
	} {
		require.ErrorContains(t, err, "permission denied")
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NotErrorIs(t, err, coterie.ErrNoQuorum)
	}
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

// The last server of three refuses watches and writes. A watch without a LeaderTimeout goes on when a majority is back.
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
	require.Eventually(t, func() bool { return leader.server.Server.Lead() == 0 }, patience, time.Millisecond)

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
