package consensus

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
	"github.com/coterie-go/coterie/transport/rpc"
)

// ride is a bundle whose first command belongs to the test. So the test decides which commands join, and when the bundle leaves.
type ride struct {
	t        *testing.T
	follower *Driver[*solo]
	session  uint64
	bundle   *bundle
}

// beginRide begins a bundle at a follower of b. Its first command adds 1.
func beginRide(t *testing.T, follower *Driver[*solo]) *ride {
	t.Helper()
	session, err := follower.OpenSession(t.Context())
	require.NoError(t, err)
	_, leadership := follower.currentLeader()
	b, _ := follower.forward.bundler.join(leadership, ask{tag: Tag{Session: session, Seq: 1, Low: 1}, body: []byte("1")})
	return &ride{t, follower, session, b}
}

// propose returns when the call waits.
func (r *ride) propose(ctx context.Context, seq uint64, command string) <-chan Outcome {
	ended := make(chan Outcome, 1)
	go func() {
		result, err := r.follower.ProposeAs(ctx, Tag{Session: r.session, Seq: seq, Low: 1}, []byte(command))
		ended <- Outcome{Result: result, Err: err}
	}()
	synctest.Wait()
	return ended
}

func (r *ride) carry(ctx context.Context) {
	client, err := r.follower.forward.to(r.bundle.leadership, "b")
	require.NoError(r.t, err)
	r.follower.forward.bundler.carry(ctx, client, r.bundle)
}

// carryAndGiveUp ends the call of the bundle after the leader has put its commands into the log.
func (r *ride) carryAndGiveUp(leader *Driver[*solo], meanwhile func(*solo)) {
	require.NoError(r.t, leader.Do(r.t.Context(), func(_ time.Time, s *solo) { s.hold = true }))
	ctx, cancel := context.WithCancel(r.t.Context())
	go func() {
		synctest.Wait()
		assert.NoError(r.t, leader.Do(ctx, func(_ time.Time, s *solo) { meanwhile(s) }))
		cancel()
	}()
	r.carry(ctx)
}

func TestBundleTakesOneSyncAndAnswersEachCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startPair(t, &solo{id: "b"})
		r := beginRide(t, a)
		second, third := r.propose(t.Context(), 2, "10"), r.propose(t.Context(), 3, "100")
		syncs := b.DriverMetrics().Host.Syncs
		r.carry(t.Context())
		assert.Equal(t, Outcome{Result: []byte("11")}, <-second)
		assert.Equal(t, Outcome{Result: []byte("111")}, <-third)
		assert.Equal(t, syncs+1, b.DriverMetrics().Host.Syncs)
		assert.Equal(t, uint64(4), b.Status().Committed, "the session, and each command once")
	})
}

func TestOnlyShortCommandsOfSessionsAreBundled(t *testing.T) {
	tag := Tag{Session: 1, Seq: 1, Low: 1}
	assert.True(t, bundles(t.Context(), ask{tag: tag, body: make([]byte, maxBundled)}))
	assert.False(t, bundles(t.Context(), ask{tag: tag, body: make([]byte, maxBundled+1)}))
	assert.False(t, bundles(t.Context(), ask{}))
	assert.False(t, bundles(callopt.Secret(t.Context()), ask{tag: tag}))
}

func TestBundleEndsWhenFullOrWithItsLeadership(t *testing.T) {
	var s bundler
	long := ask{body: make([]byte, maxBundled)}
	full, _ := s.join(t.Context(), long)
	next := full
	for next == full {
		next, _ = s.join(t.Context(), long)
	}
	assert.Equal(t, maxBundleBytes/maxBundled-1, full.commands)
	_, place := s.join(context.Background(), ask{})
	assert.Zero(t, place)
}

func TestCommandsOutliveTheCallerThatCarriesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, sm := startPair(t, &solo{id: "b"})
		r := beginRide(t, a)
		second := r.propose(t.Context(), 2, "10")
		r.carryAndGiveUp(b, func(*solo) {})
		synctest.Wait()
		require.NoError(t, b.Do(t.Context(), func(_ time.Time, s *solo) { s.release() }))
		assert.Equal(t, Outcome{Result: []byte("11")}, <-second)
		assert.Equal(t, 11, sm.total)
	})
}

func TestRejectionAfterABundleKeepsTheUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startPair(t, &solo{id: "b"})
		r := beginRide(t, a)
		second := r.propose(t.Context(), 2, "10")
		r.carryAndGiveUp(b, func(s *solo) { s.reject = coterie.ErrOverloaded })
		err := (<-second).Err
		require.ErrorIs(t, err, coterie.ErrOverloaded)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
	})
}

func TestUnknownOutcomeAtTheLeaderReachesABundledCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startPair(t, &solo{id: "b"})
		r := beginRide(t, a)
		second := r.propose(t.Context(), 2, "10")
		require.NoError(t, b.Do(t.Context(), func(_ time.Time, s *solo) { s.hold = true }))
		go r.carry(t.Context())
		synctest.Wait()
		require.NoError(t, b.Do(t.Context(), func(_ time.Time, s *solo) {
			for _, e := range s.entries[s.committed:] {
				s.Emit(Rejected{e.ID, coterie.ErrUnknownOutcome})
			}
			s.reject = &coterie.NotLeaderError{}
		}))
		require.ErrorIs(t, (<-second).Err, coterie.ErrUnknownOutcome)
	})
}

func TestCallerThatLeavesABundleHasAnUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, sm := startPair(t, &solo{id: "b"})
		r := beginRide(t, a)
		ctx, cancel := context.WithCancel(t.Context())
		second := r.propose(ctx, 2, "10")
		cancel()
		err := (<-second).Err
		require.ErrorIs(t, err, context.Canceled)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		r.carry(t.Context())
		assert.Equal(t, 11, sm.total)
	})
}

func TestBundledCommandFailsAloneWithItsOwnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, _ := startPair(t, &solo{id: "b"})
		r := beginRide(t, a)
		stranger := *r
		stranger.session = 999
		expired, third := stranger.propose(t.Context(), 2, "10"), r.propose(t.Context(), 3, "100")
		r.carry(t.Context())
		err := (<-expired).Err
		require.ErrorIs(t, err, ErrSessionExpired)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)
		assert.Equal(t, Outcome{Result: []byte("101")}, <-third)
	})
}

// bulky answers each command with over half of the response to a bundle.
type bulky struct{ tally }

func (b *bulky) Apply(e coterie.Entry) []byte {
	b.tally.Apply(e)
	return make([]byte, maxBundleResponse/2+1)
}

func TestLongResultsComeAloneAndPauseTheBundles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		sm := new(bulky)
		b, err := Start(&solo{id: "b"}, Config{
			Transport: transport.NewNetwork(transport.NetworkConfig{}).Join("b"), Forward: net.Join("b"),
			Journal: new(host.MemoryJournal), Snapshots: newMemory(), StateMachine: sm,
		})
		require.NoError(t, err)
		defer b.Close()
		a, _ := startBeside(t, &solo{id: "a"}, net.Join("a"))
		follows(t, a, "b")
		r := beginRide(t, a)
		second := r.propose(t.Context(), 2, "10")
		r.carry(t.Context())
		assert.Equal(t, maxBundleResponse/2+1, len((<-second).Result))
		assert.Equal(t, fateApplied, r.bundle.fates[0].kind)
		assert.Equal(t, fateUnknown, r.bundle.fates[1].kind)
		assert.Equal(t, 11, sm.total)
		assert.Nil(t, beginRide(t, a).bundle)
	})
}

func TestLeaderOfAnEarlierReleaseGetsFewBundles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		server, err := rpc.NewServer(rpc.ServerConfig{ID: "b"})
		require.NoError(t, err)
		defer server.Close()
		old, _ := startBeside(t, &solo{id: "unused"}, net.Join("unused"))
		Serve(server, old)
		defer rpc.NewEndpoint(net.Join("b"), server).Close()
		a, _ := startBeside(t, &solo{id: "a"}, net.Join("a"))
		follows(t, a, "b")

		r := beginRide(t, a)
		second := r.propose(t.Context(), 2, "10")
		r.carry(t.Context())
		assert.Equal(t, Outcome{Result: []byte("10")}, <-second)
		assert.Equal(t, fateRejected, r.bundle.fates[0].kind)
		assert.Nil(t, beginRide(t, a).bundle)
		time.Sleep(bundlePause) // it may have been upgraded
		assert.NotNil(t, beginRide(t, a).bundle)
	})
}

func TestConcurrentForwardedCommandsAreAppliedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		_, sm := startBeside(t, &solo{id: "b"}, &forgetful{Transport: net.Join("b")})
		a, _ := startBeside(t, &solo{id: "a"}, &forgetful{Transport: net.Join("a")})
		follows(t, a, "b")
		p := NewProposer(a)
		const callers, each = 16, 20
		var results sync.Map
		var wg sync.WaitGroup
		for range callers {
			wg.Go(func() {
				for range each {
					result, err := p.Propose(t.Context(), []byte("1"))
					assert.NoError(t, err)
					_, repeated := results.Swap(string(result), true)
					assert.False(t, repeated, "the result %s of another command", result)
				}
			})
		}
		wg.Wait()
		assert.Equal(t, callers*each, sm.total)
	})
}

// counted is a solo that counts the proposals that it sees.
type counted struct {
	solo
	proposals atomic.Int64
}

func (c *counted) Propose(now time.Time, id uint64, command []byte) {
	c.proposals.Add(1)
	c.solo.Propose(now, id, command)
}

func TestRedirectedCallsPassTheCoreOnlyNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		startBeside(t, &solo{id: "b"}, net.Join("b"))
		core := &counted{solo: solo{id: "a"}}
		a, _ := startBeside(t, core, net.Join("a"))
		follow := func(leader coterie.NodeID, reject error) {
			require.NoError(t, a.Do(t.Context(), func(_ time.Time, c *counted) {
				c.reject = reject
				c.Emit(Leader{ID: leader})
			}))
			synctest.Wait()
		}
		seen := func() int64 {
			before := core.proposals.Load()
			_, err := a.Propose(callopt.Forward(t.Context()), []byte("1"))
			require.NoError(t, err)
			return core.proposals.Load() - before
		}
		follow("b", &coterie.NotLeaderError{Leader: "b"})
		assert.EqualValues(t, 1, seen())
		assert.Zero(t, seen())
		time.Sleep(redirectLifetime)
		assert.EqualValues(t, 1, seen(), "a quiet group must wake")
		follow("a", nil)
		assert.EqualValues(t, 1, seen(), "this node leads now")
	})
}

func TestBundleFormat(t *testing.T) {
	request := appendBundled([]byte{bundleFormat}, Tag{Session: 5, Seq: 3, Low: 2}, []byte("x"))
	require.Equal(t, []byte{1, 5, 3, 2, 1, 'x'}, request)
	fates, err := decodeFates([]byte{1, 0, 0, 1, 1, 'x', 2, 0}, 3)
	require.NoError(t, err)
	require.Equal(t, []fate{{kind: fateRejected}, {fateApplied, []byte("x")}, {kind: fateUnknown}}, fates)

	_, err = decodeFates([]byte{1, 0, 0}, 2)
	require.ErrorIs(t, err, wire.ErrMalformed)
	_, err = decodeBundle([]byte{1, 0, 0, 0, 1, 'x'})
	require.ErrorIs(t, err, wire.ErrMalformed)
}

func FuzzBundle(f *testing.F) {
	f.Add([]byte{1, 5, 3, 2, 1, 'x'})
	f.Add([]byte{1, 1, 1, 'x', 2, 0})
	f.Add([]byte{2})
	f.Fuzz(func(t *testing.T, b []byte) {
		_, fatesErr := decodeFates(b, 2)
		envelopes, err := decodeBundle(b)
		for _, err := range []error{fatesErr, err} {
			_, newer := errors.AsType[*coterie.FormatError](err)
			require.True(t, err == nil || newer || errors.Is(err, wire.ErrMalformed), "%v", err)
		}
		again := []byte{bundleFormat}
		for _, e := range envelopes {
			again = appendBundled(again, e.tag, e.body)
		}
		same, err := decodeBundle(again)
		require.NoError(t, err)
		require.Equal(t, envelopes, same)
	})
}
