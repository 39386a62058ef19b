package consensus

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/host"
)

// startBeside starts a node that reaches the others of a network by what their sessions ask.
func startBeside[C Core](t *testing.T, core C, forward coterie.Transport) (*Driver[C], *tally) {
	t.Helper()
	sm := new(tally)
	d, err := Start(core, Config{
		Transport: transport.NewNetwork(transport.NetworkConfig{}).Join(forward.LocalID()), Forward: forward,
		Journal: new(host.MemoryJournal), Snapshots: newMemory(), StateMachine: sm,
	})
	require.NoError(t, err)
	t.Cleanup(func() { _ = d.Close() })
	return d, sm
}

// follows makes a node one that knows another as its leader.
func follows(t *testing.T, d *Driver[*solo], leader coterie.NodeID) {
	t.Helper()
	require.NoError(t, d.Do(t.Context(), func(_ time.Time, s *solo) {
		s.term++
		s.reject = &coterie.NotLeaderError{Leader: leader}
		s.Emit(Leader{ID: leader, Term: s.term})
	}))
}

// startPair starts a node that leads, and one that knows it as its leader.
func startPair[C Core](t *testing.T, core C) (follower *Driver[*solo], leader *Driver[C], sm *tally) {
	t.Helper()
	net := transport.NewNetwork(transport.NetworkConfig{})
	leader, sm = startBeside(t, core, net.Join("b"))
	follower, _ = startBeside(t, &solo{id: "a"}, net.Join("a"))
	follows(t, follower, "b")
	return follower, leader, sm
}

// slow is a solo that commits a command three seconds after it was proposed.
type slow struct {
	solo
	begun bool
	queue []late
}

type late struct {
	at      time.Time
	id      uint64
	command []byte
}

func (s *slow) Propose(now time.Time, id uint64, command []byte) {
	s.queue = append(s.queue, late{now.Add(3 * time.Second), id, command})
}

func (s *slow) Tick(now time.Time) {
	if !s.begun {
		s.begun = true
		s.solo.Tick(now)
	}
	for len(s.queue) > 0 && !now.Before(s.queue[0].at) {
		s.solo.Propose(now, s.queue[0].id, s.queue[0].command)
		s.queue = s.queue[1:]
	}
}

func (s *slow) Ready() coterie.Ready {
	if len(s.queue) > 0 {
		s.Wake(s.queue[0].at)
	}
	return s.Take()
}

// A leader that takes its time is not asked again and again, each time to do the same once more: so its response would never
// come.
func TestSessionWaitsForASlowLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, leader, _ := startPair(t, &slow{solo: solo{id: "b"}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s, err := a.NewSession(ctx)
		require.NoError(t, err)
		result, err := s.Propose(ctx, []byte("5"))
		require.NoError(t, err)
		assert.Equal(t, "5", string(result))
		assert.Equal(t, uint64(2), leader.Status().Committed, "the session and its command")
	})
}

// A call that waits for a leader that is gone goes to the next one as soon as that is known.
func TestSessionFollowsTheNextLeaderAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		startBeside(t, &solo{id: "c"}, net.Join("c"))
		net.Join("b").Receive(func(coterie.NodeID, []byte) {}) // it hears, and says nothing
		a, _ := startBeside(t, &solo{id: "a"}, net.Join("a"))
		follows(t, a, "b")
		time.AfterFunc(time.Second, func() { follows(t, a, "c") })
		began := time.Now()
		_, err := a.NewSession(t.Context())
		require.NoError(t, err)
		assert.Less(t, time.Since(began), 1100*time.Millisecond)
	})
}

// forgetful loses every third message.
type forgetful struct {
	coterie.Transport
	sent atomic.Int64
}

func (f *forgetful) Send(to coterie.NodeID, payload []byte) error {
	if f.sent.Add(1)%3 == 0 {
		return nil
	}
	return f.Transport.Send(to, payload)
}

// What is passed on is applied once, though requests and responses are lost and the leader changes to and fro.
func TestForwardedCommandsAreAppliedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		_, sm := startBeside(t, &solo{id: "b"}, &forgetful{Transport: net.Join("b")})
		a, _ := startBeside(t, &solo{id: "a"}, &forgetful{Transport: net.Join("a")})
		follows(t, a, "b")
		s, err := a.NewSession(t.Context())
		require.NoError(t, err)
		for i := range 50 {
			if i%10 == 5 {
				time.AfterFunc(time.Millisecond, func() { follows(t, a, "b") })
			}
			_, err := s.Propose(t.Context(), []byte("1"))
			require.NoError(t, err)
		}
		require.NoError(t, s.Close(t.Context()))
		assert.Equal(t, 50, sm.total)
	})
}

// Two nodes that each take the other for the leader do not send a call round and round, and the caller learns why it failed.
func TestForwardedCallIsNotPassedOnAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		a, _ := startBeside(t, &solo{id: "a"}, net.Join("a"))
		b, _ := startBeside(t, &solo{id: "b"}, net.Join("b"))
		follows(t, a, "b")
		follows(t, b, "a")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := a.NewSession(ctx)
		require.ErrorIs(t, err, coterie.ErrNotLeader)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// A leader that is closed ends its calls; that is no end of the context of who made them.
func TestSessionOutlivesTheLeadersClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{})
		startBeside(t, &solo{id: "c"}, net.Join("c"))
		b, _ := startBeside(t, &solo{id: "b"}, net.Join("b"))
		a, _ := startBeside(t, &solo{id: "a"}, net.Join("a"))
		follows(t, a, "b")
		blocked, release := make(chan struct{}), make(chan struct{})
		go func() {
			_ = b.Do(t.Context(), func(time.Time, *solo) { close(blocked); <-release })
		}()
		<-blocked
		opened := make(chan error, 1)
		go func() {
			_, err := a.NewSession(t.Context())
			opened <- err
		}()
		synctest.Wait() // the call is at b, and b has not looked at it
		time.AfterFunc(time.Second, func() { close(release) })
		require.NoError(t, b.Close())
		follows(t, a, "c")
		require.NoError(t, <-opened)
	})
}

// Close ends what is in progress elsewhere, and says that nobody knows what became of it.
func TestCloseEndsForwardedCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startPair(t, &solo{id: "b"})
		s, err := a.NewSession(t.Context())
		require.NoError(t, err)
		require.NoError(t, b.Do(t.Context(), func(_ time.Time, c *solo) { c.hold = true }))
		ended := make(chan error, 1)
		go func() {
			_, err := s.Propose(t.Context(), []byte("1"))
			ended <- err
		}()
		synctest.Wait()
		require.NoError(t, a.Close())
		err = <-ended
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.ErrorIs(t, err, coterie.ErrClosed)
	})
}

// A command that no message can carry is rejected, not tried forever.
func TestForwardedCommandTooLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := transport.NewNetwork(transport.NetworkConfig{MaxPayload: 1 << 10})
		startBeside(t, &solo{id: "b"}, net.Join("b"))
		a, _ := startBeside(t, &solo{id: "a"}, net.Join("a"))
		follows(t, a, "b")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		s, err := a.NewSession(ctx)
		require.NoError(t, err)
		_, err = s.Propose(ctx, make([]byte, 2<<10))
		require.ErrorIs(t, err, transport.ErrTooLarge)
		require.NoError(t, ctx.Err())
	})
}

// More calls than one node may have in progress at another wait for their turn, however long the leader takes.
func TestManyCallsWaitForASlowLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, sm := startPair(t, &slow{solo: solo{id: "b"}})
		const sessions, each = 20, 100
		ended := make(chan error, sessions*each)
		for range sessions {
			s, err := a.NewSession(t.Context())
			require.NoError(t, err)
			for range each {
				go func() {
					_, err := s.Propose(t.Context(), []byte("1"))
					ended <- err
				}()
			}
		}
		for range sessions * each {
			require.NoError(t, <-ended)
		}
		assert.Equal(t, sessions*each, sm.total)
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
		seen := func(command string) int64 {
			before := core.proposals.Load()
			_, err := a.Propose(callopt.Forward(t.Context()), []byte(command))
			require.NoError(t, err)
			return core.proposals.Load() - before
		}
		follow("b", &coterie.NotLeaderError{Leader: "b"})
		assert.EqualValues(t, 1, seen("1"))
		assert.Zero(t, seen("1"))
		assert.EqualValues(t, 1, seen("10"), "a longer command may be too large")
		assert.Zero(t, seen("1"))
		time.Sleep(redirectLifetime)
		assert.EqualValues(t, 1, seen("1"), "a quiet group must wake")
		follow("a", nil)
		assert.EqualValues(t, 1, seen("1"), "this node leads now")
	})
}
