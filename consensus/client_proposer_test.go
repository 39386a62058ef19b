package consensus

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/transport/rpc"
)

// failover counts sessions. After lose is set, the next try waits for that time, and is lost before it reaches the log.
type failover struct {
	Replica
	hidesTTL bool
	lose     atomic.Int64
	opened   atomic.Int64
}

func (f *failover) OpenSession(ctx context.Context) (uint64, error) {
	f.opened.Add(1)
	if f.hidesTTL {
		ctx, _ = withTTLReport(ctx)
	}
	return f.Replica.OpenSession(ctx)
}

func (f *failover) ProposeAs(ctx context.Context, tag Tag, command []byte) ([]byte, error) {
	if outage := f.lose.Swap(0); outage > 0 {
		time.Sleep(time.Duration(outage))
		return nil, coterie.ErrUnknownOutcome
	}
	return f.Replica.ProposeAs(ctx, tag, command)
}

func TestProposerSurvivesAFailoverAfterAnyIdleTime(t *testing.T) {
	for _, c := range []struct {
		ttl    time.Duration
		hidden bool
	}{{time.Hour, false}, {time.Hour, true}, {time.Second, false}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, Config{SessionTTL: c.ttl})
			f := &failover{Replica: r, hidesTTL: c.hidden}
			p := NewProposer(f)
			for tenths := range time.Duration(25) {
				time.Sleep(c.ttl * tenths / 10)
				f.lose.Store(int64(c.ttl * 4 / 10))
				_, err := p.Propose(t.Context(), []byte("1"))
				require.NoError(t, err, "%+v, idle for %d tenths", c, tenths)
				require.LessOrEqual(t, r.run.machine.sessions.order.Len(), 3, "replaced sessions expire")
			}
			require.Equal(t, 25, r.mustPropose(t, 0))
		})
	}
}

func TestProposerOpensOneSessionForEachIdleTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failover{Replica: newRig(t, Config{})}
		p := NewProposer(f)
		for _, minutes := range []time.Duration{0, 29, 29, 29, 31, 29} {
			time.Sleep(minutes * time.Minute)
			var callers sync.WaitGroup
			for range 10 {
				callers.Go(func() {
					_, err := p.Propose(t.Context(), []byte("1"))
					assert.NoError(t, err)
				})
			}
			callers.Wait()
		}
		require.EqualValues(t, 2, f.opened.Load())
	})
}

func TestProposerGoesOnAfterAnOutageBeyondTheTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &failover{Replica: newRig(t, Config{})}
		f.lose.Store(int64(2 * time.Hour))
		p := NewProposer(f)
		_, err := p.Propose(t.Context(), []byte("1"))
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.ErrorIs(t, err, ErrSessionExpired)
		require.NotContains(t, err.Error(), "NewProposer")
		result, err := p.Propose(t.Context(), []byte("2"))
		require.NoError(t, err)
		require.Equal(t, "2", string(result))
	})
}

func TestExpiredSessionNamesTheProposer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, err := newRig(t, Config{}).NewSession(t.Context())
		require.NoError(t, err)
		time.Sleep(time.Hour)
		_, err = s.Propose(t.Context(), []byte("1"))
		require.ErrorIs(t, err, ErrSessionExpired)
		require.ErrorContains(t, err, "consensus.NewProposer")
	})
}

func requireReportedTTL(t *testing.T, want time.Duration, r Replica) {
	t.Helper()
	ctx, ttl := withTTLReport(t.Context())
	_, err := NewSession(ctx, r)
	require.NoError(t, err)
	require.Equal(t, want, ttl())
}

func TestSessionTTLReachesAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		follower, _, _ := startPair(t, &solo{id: "b"})
		requireReportedTTL(t, time.Hour, follower)
	})
}

func TestSessionTTLReachesOnlyClientsThatAsk(t *testing.T) {
	r := newRig(t, Config{SessionTTL: time.Minute})
	server, err := rpc.NewServer(rpc.ServerConfig{})
	require.NoError(t, err)
	defer server.Close()
	Serve(server, r)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = server.Serve(listener) }() // it ends with Close
	url, _ := serve(t, Handler(r))
	for _, address := range []string{url, listener.Addr().String()} {
		requireReportedTTL(t, time.Minute, mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": address}}))
	}

	for _, body := range []string{"", "{}", "ttl=1"} {
		response, err := http.Post(url+"/session", "", strings.NewReader(body))
		require.NoError(t, err)
		id, err := io.ReadAll(response.Body)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Regexp(t, `^\d+$`, string(id))
	}
}

// mute loses the response to the first try, and rejects all later tries.
type mute struct {
	scripted
	tried atomic.Bool
}

func (*mute) OpenSession(context.Context) (uint64, error) { return 1, nil }

func (f *mute) ProposeAs(ctx context.Context, _ Tag, _ []byte) ([]byte, error) {
	return f.Read(ctx, nil)
}

func (f *mute) Read(context.Context, []byte) ([]byte, error) {
	if !f.tried.Swap(true) {
		return nil, coterie.ErrUnknownOutcome
	}
	return nil, f.err
}

func TestCommandThatMayBeAppliedIsNeverReportedAsRejected(t *testing.T) {
	for _, rejection := range []error{&coterie.NotLeaderError{Leader: "b"}, new(coterie.NotLeaderError), coterie.ErrOverloaded, errOfProtocol} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := NewProposer(&mute{scripted: scripted{rejection}}).Propose(ctx, nil)
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
			require.ErrorContains(t, err, rejection.Error())
			require.False(t, errkind.IsRejection(err), "%v", err)

			ctx, cancel = context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err = NewProposer(&mute{scripted: scripted{rejection}}).Read(ctx, nil)
			require.ErrorIs(t, err, rejection, "a read changes nothing, so its last error stands")
			require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		})
	}
}
