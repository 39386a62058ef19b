package rpc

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
	"github.com/coterie-go/coterie/transport"
)

// thinLink sends 1 MiB a second, in order. It may drop or change payloads.
type thinLink struct {
	coterie.Transport
	mu     sync.Mutex
	free   time.Time
	bytes  int
	filter func(payload []byte) []byte // nil drops the payload
	err    error
}

func (l *thinLink) Send(to coterie.NodeID, payload []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	l.bytes += len(payload)
	l.free = time.Now().Add(max(time.Until(l.free), 0) + time.Duration(len(payload))*time.Second>>20)
	if l.filter != nil {
		payload = l.filter(payload)
	}
	if payload != nil {
		time.AfterFunc(time.Until(l.free), func() { _ = l.Transport.Send(to, payload) })
	}
	return nil
}

func (l *thinLink) sent() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// thinPair is a client and a server with a thinLink in each direction.
type thinPair struct {
	*Client
	up, down *thinLink
	runs     atomic.Int64
}

func onThinLinks(t *testing.T, o Options, handler func(context.Context, []byte) ([]byte, error), test func(*testing.T, *thinPair)) {
	synctest.Test(t, func(t *testing.T) {
		network := transport.NewNetwork(transport.NetworkConfig{})
		p := &thinPair{up: &thinLink{Transport: network.Join("a")}, down: &thinLink{Transport: network.Join("b")}}
		s, err := NewServer(ServerConfig{})
		require.NoError(t, err)
		Handle(s, "work", func(ctx context.Context, request []byte) ([]byte, error) {
			p.runs.Add(1)
			return handler(ctx, request)
		})
		here, there := NewEndpoint(p.up, nil), NewEndpoint(p.down, s)
		p.Client, err = NewClient(ClientConfig{Endpoint: here, Peer: "b", Options: o})
		require.NoError(t, err)
		defer func() {
			require.NoError(t, errors.Join(p.Close(), here.Close(), there.Close(), s.Close(), p.up.Close(), p.down.Close()))
			time.Sleep(time.Minute)
		}()
		test(t, p)
	})
}

func (p *thinPair) work(t *testing.T, bytes int) ([]byte, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	return Call[[]byte, []byte](ctx, p.Client, "work", make([]byte, bytes))
}

func (p *thinPair) workAtOnce(t *testing.T, callers, bytes int) {
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			_, err := p.work(t, bytes)
			assert.NoError(t, err)
		})
	}
	all.Wait()
}

func respondAfter(d time.Duration, bytes int) func(context.Context, []byte) ([]byte, error) {
	return func(context.Context, []byte) ([]byte, error) {
		time.Sleep(d)
		return make([]byte, bytes), nil
	}
}

func TestLongResponsesOnASaturatedLinkAreSentOnce(t *testing.T) {
	for _, semantics := range []Semantics{AtLeastOnce, AtMostOnce} {
		onThinLinks(t, Options{Semantics: semantics}, respondAfter(0, 1<<20), func(t *testing.T, p *thinPair) {
			p.workAtOnce(t, 8, 10)
			require.EqualValues(t, 8, p.runs.Load())
			require.Less(t, p.down.sent(), 9<<20)
		})
	}
}

// The response to a later request does not prove a loss, because the earlier response may be queued behind it.
func TestResponsesInAnotherOrderAreSentOnce(t *testing.T) {
	for _, semantics := range []Semantics{AtLeastOnce, AtMostOnce} {
		var begun atomic.Int64
		lastFirst := func(ctx context.Context, request []byte) ([]byte, error) {
			return respondAfter(100*time.Millisecond/time.Duration(begun.Add(1)), 1<<20)(ctx, request)
		}
		onThinLinks(t, Options{Semantics: semantics}, lastFirst, func(t *testing.T, p *thinPair) {
			p.workAtOnce(t, 8, 10)
			require.EqualValues(t, 8, p.runs.Load())
			require.Less(t, p.down.sent(), 9<<20)
		})
	}
}

// The handlers all run at once, because probes free the window. An inquiry then takes the place of each copy.
func TestSlowHandlersHoldNoRoomAndGetNoCopies(t *testing.T) {
	onThinLinks(t, Options{Semantics: AtMostOnce}, respondAfter(10*time.Second, 0), func(t *testing.T, p *thinPair) {
		began := time.Now()
		p.workAtOnce(t, 20, 100<<10)
		require.Less(t, time.Since(began), 12500*time.Millisecond)
		require.Less(t, p.up.sent(), 21*100<<10)
	})
}

func dropFirstLong() func([]byte) []byte {
	dropped := false
	return func(payload []byte) []byte {
		if !dropped && len(payload) > 10_000 {
			dropped = true
			return nil
		}
		return payload
	}
}

func TestLostLongMessageIsSentAgainSoonAfterTryTimeout(t *testing.T) {
	for _, lost := range []string{"request", "response"} {
		onThinLinks(t, Options{Semantics: AtMostOnce}, respondAfter(0, 20_000), func(t *testing.T, p *thinPair) {
			map[string]*thinLink{"request": p.up, "response": p.down}[lost].filter = dropFirstLong()
			began := time.Now()
			p.workAtOnce(t, 1, 20_000)
			require.InDelta(t, 550*time.Millisecond, time.Since(began), float64(20*time.Millisecond), lost)
			require.EqualValues(t, 1, p.runs.Load())
		})
	}
}

func TestResultOfAHandlerAfterItsTryTimeoutDoesNotCount(t *testing.T) {
	var hangs atomic.Bool
	handler := func(ctx context.Context, _ []byte) ([]byte, error) {
		if hangs.Swap(false) {
			<-ctx.Done()
			return []byte("partial"), nil
		}
		return []byte("whole"), nil
	}
	onThinLinks(t, Options{Semantics: AtLeastOnce}, handler, func(t *testing.T, p *thinPair) {
		hangs.Store(true)
		p.up.filter = func(payload []byte) []byte { // without probes, only the response can end the try
			if len(payload) < 1000 {
				return nil
			}
			return payload
		}
		response, err := p.work(t, 2000)
		require.NoError(t, err)
		require.Equal(t, "whole", string(response))
	})
}

func TestCallsThatWaitForASilentServerWereNotSent(t *testing.T) {
	onThinLinks(t, Options{}, respondAfter(0, 0), func(t *testing.T, p *thinPair) {
		p.workAtOnce(t, 1, 0) // opens the session
		p.up.filter = func([]byte) []byte { return nil }
		_, err := p.work(t, 1<<20)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		_, err = p.work(t, 10)
		require.ErrorIs(t, err, ErrUnreachable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, coterie.ErrUnknownOutcome)

		p.up.filter = nil
		p.workAtOnce(t, 1, 10)
	})
}

func TestRejectedSendsDoNotCloseTheWindow(t *testing.T) {
	onThinLinks(t, Options{}, respondAfter(0, 0), func(t *testing.T, p *thinPair) {
		p.workAtOnce(t, 1, 0)
		p.up.err = transport.ErrUnknownPeer
		began := time.Now()
		for range 5 {
			_, err := p.work(t, 1<<20)
			require.ErrorIs(t, err, transport.ErrUnknownPeer)
		}
		require.Zero(t, time.Since(began))
	})
}

func TestMaxTriesKeepsItsTimeBound(t *testing.T) {
	onThinLinks(t, Options{Semantics: AtLeastOnce, MaxTries: 3}, respondAfter(0, 0), func(t *testing.T, p *thinPair) {
		p.up.filter = func([]byte) []byte { return nil }
		began := time.Now()
		_, err := p.work(t, 10)
		require.ErrorIs(t, err, errTryTimeout)
		require.InDelta(t, 1510*time.Millisecond, time.Since(began), float64(10*time.Millisecond))
	})
}
