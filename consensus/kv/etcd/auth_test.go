package etcd_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/kv/etcd"
)

func TestAuthentication(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, 1, func(cfg *embed.Config) { cfg.BcryptCost = 4 }), limited(t)
	root := c.dial(t)
	for _, name := range []string{"root", "app"} {
		require.NoError(t, errors.Join(second(root.UserAdd(ctx, name, "test")), second(root.RoleAdd(ctx, name)), second(root.UserGrantRole(ctx, name, name))))
	}
	must(root.RoleGrantPermission(ctx, "app", "coterie/", "coterie0", clientv3.PermissionType(clientv3.PermReadWrite)))(t)
	must(root.AuthEnable(ctx))(t)
	t.Run("permissions", func(t *testing.T) { permissions(t, c) })
	t.Run("stale tokens", func(t *testing.T) { staleTokens(t, c) })
	t.Run("logins", func(t *testing.T) { logins(t, c) })
	t.Run("silent login", func(t *testing.T) { silentLogin(t, c) })
	t.Run("wrong password", func(t *testing.T) { wrongPassword(t, c) }) // the last one, because it changes the password
}

// login returns the connection of a user. It leaves all retries to the adapter.
func login(t *testing.T, c *cluster, user string, options ...grpc.DialOption) *clientv3.Client {
	t.Helper()
	client := must(clientv3.New(clientv3.Config{
		Endpoints: []string{c.members[0].cfg.ListenClientUrls[0].Host}, Username: user, Password: "test",
		Logger: zap.NewNop(), DialOptions: options, MaxUnaryRetries: 1,
	}))(t)
	t.Cleanup(func() { _ = client.Close() }) // its error is the end of its own context
	return client
}

// connectWatch connects a watch, and ends it at once.
func connectWatch(ctx context.Context, replica *etcd.Replica) error {
	return replica.Follow(ctx, kv.Span{}, 1, func(uint64, []kv.Event) bool { return false })
}

func requireFinal(t *testing.T, text string, errs ...error) {
	t.Helper()
	for _, err := range errs {
		require.ErrorContains(t, err, text)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.NotErrorIs(t, err, coterie.ErrNoQuorum)
	}
}

// A user needs permissions only for the Prefix, except to compact. A rejection is not an outage.
func permissions(t *testing.T, c *cluster) {
	ctx, app := limited(t), login(t, c, "app")
	_, client := c.connect(t, etcd.Config{Client: app})
	lease := must(client.Grant(ctx, time.Minute))(t)
	res := must(client.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Lease: lease, Sequential: true}}}))(t)
	require.NoError(t, errors.Join(client.Renew(ctx, lease), second(client.Status(ctx)), client.Revoke(ctx, lease)))
	require.ErrorIs(t, client.Renew(ctx, lease), kv.ErrNoLease)
	for event, err := range client.Watch(ctx, kv.Span{}, res.Revision+1) {
		require.NoError(t, err)
		require.True(t, event.Deleted())
		break
	}
	replica, stranger := c.connect(t, etcd.Config{Client: app, Prefix: "other/"})
	requireFinal(t, "permission denied",
		second(stranger.Put(ctx, "a", nil)), second(stranger.Get(ctx, "a")), connectWatch(ctx, replica), client.Compact(ctx, 1))
}

// rejecting is a stream whose server answers with an error, in the way of etcd.
type rejecting struct {
	grpc.ClientStream
	err error
}

func (r rejecting) RecvMsg(m any) error {
	if response, ok := m.(*pb.WatchResponse); ok && r.Context().Err() == nil {
		response.Created, response.Canceled, response.CancelReason = true, true, r.err.Error()
		return nil
	}
	return r.err
}

// The servers reject the token of every second write and stream. A proxy rejects all unary renewals.
func staleTokens(t *testing.T, c *cluster) {
	ctx := limited(t)
	for _, stale := range []error{rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCAuthOldRevision, rpctypes.ErrGRPCUserEmpty} {
		var tries atomic.Int64
		unary := intercept(func(_ context.Context, request any, send func() error) error {
			if _, ok := request.(*pb.LeaseKeepAliveRequest); ok {
				return status.Error(codes.Internal, "no response")
			}
			if _, ok := request.(*pb.TxnRequest); ok && tries.Add(1)%2 == 1 {
				return stale
			}
			return send()
		})
		streams := grpc.WithChainStreamInterceptor(func(
			ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
		) (grpc.ClientStream, error) {
			stream, err := open(ctx, d, conn, method, options...)
			if tries.Add(1)%2 == 1 {
				stream = rejecting{stream, stale}
			}
			return stream, err
		})
		_, client := c.connect(t, etcd.Config{Client: login(t, c, "app", unary, streams)})
		require.NoError(t, client.Renew(ctx, must(client.Grant(ctx, time.Minute))(t)))
		for _, err := range client.Watch(ctx, kv.Span{}, must(client.Put(ctx, "a", nil))(t)) {
			require.NoError(t, err)
			break
		}
		require.EqualValues(t, 6, tries.Load())
	}
}

// A renewal needs no login, and the watches log in one at a time.
func logins(t *testing.T, c *cluster) {
	ctx := limited(t)
	var count, active, overlaps atomic.Int64
	replica, client := c.connect(t, etcd.Config{Client: login(t, c, "app", intercept(func(_ context.Context, request any, send func() error) error {
		if _, ok := request.(*pb.AuthenticateRequest); ok {
			count.Add(1)
			overlaps.Add(active.Add(1) - 1)
			defer active.Add(-1)
		}
		return send()
	}))})
	require.NoError(t, client.Renew(ctx, must(client.Grant(ctx, time.Minute))(t)))
	require.EqualValues(t, 1, count.Load(), "only clientv3.New logs in")
	var group errgroup.Group
	for range 10 {
		group.Go(func() error { return connectWatch(ctx, replica) })
	}
	require.NoError(t, group.Wait())
	require.Zero(t, overlaps.Load())
}

// Watches report an outage if their logins get no response.
func silentLogin(t *testing.T, c *cluster) {
	ctx := limited(t)
	var silent atomic.Bool
	app := login(t, c, "app", intercept(func(ctx context.Context, _ any, send func() error) error {
		if silent.Load() {
			<-ctx.Done()
		}
		return send()
	}))
	silent.Store(true)
	replica, _ := c.connect(t, etcd.Config{Client: app, Timeout: 20 * time.Millisecond})
	errs := make(chan error, 4)
	for range cap(errs) {
		go func() { errs <- connectWatch(ctx, replica) }()
	}
	for range cap(errs) {
		require.ErrorIs(t, <-errs, coterie.ErrNoQuorum)
	}
	require.NoError(t, ctx.Err())
}

// An error is final if no login can cure it.
func wrongPassword(t *testing.T, c *cluster) {
	ctx := limited(t)
	replica, client := c.connect(t, etcd.Config{Client: login(t, c, "app")})
	lease := must(client.Grant(ctx, time.Minute))(t)
	must(login(t, c, "root").UserChangePassword(ctx, "app", "other"))(t)
	requireFinal(t, "invalid user ID or password",
		second(client.Put(ctx, "a", nil)), second(client.Get(ctx, "a")), client.Renew(ctx, lease), connectWatch(ctx, replica))
	replica, client = c.connect(t, etcd.Config{})
	requireFinal(t, "user name is empty", second(client.Put(ctx, "a", nil)), connectWatch(ctx, replica))
}
