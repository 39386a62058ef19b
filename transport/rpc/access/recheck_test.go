package access_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

type decision = func(context.Context) (access.Caller, error)

func granting(caller access.Caller) decision {
	return func(context.Context) (access.Caller, error) { return caller, nil }
}

func failing(err error) decision {
	return func(context.Context) (access.Caller, error) { return access.Caller{}, err }
}

// issuer is a Guard whose Verify can change.
type issuer struct {
	*access.Guard
	decision atomic.Value
	log      testkit.Log
}

func withIssuer(t *testing.T, first access.Caller, test func(t *testing.T, i *issuer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		i := new(issuer)
		i.decision.Store(granting(first))
		verify := func(ctx context.Context, _ string) (access.Caller, error) { return i.decision.Load().(decision)(ctx) }
		i.Guard = must(access.New(access.Config{Policy: shopPolicy(), Verify: verify, Log: i.log.Logger()}))
		test(t, i)
	})
}

// stream holds a permit as a stream does. The cause of the context is the reason for its end.
func (i *issuer) stream() (_ context.Context, release func()) {
	ctx, end := context.WithCancelCause(must(i.Admit(rpc.WithToken(context.Background(), "secret"), "orders/get", nil)))
	return ctx, callopt.Hold(ctx, end)
}

// endAfter returns the reason for which a stream has ended by then, or nil.
func endAfter(stream context.Context, d time.Duration) error {
	time.Sleep(d)
	synctest.Wait()
	return context.Cause(stream)
}

var reader = access.Caller{Name: "ann", Roles: []string{"reader"}}

func TestAStreamEndsWhenItsTokenIsWithdrawn(t *testing.T) {
	deletedFile := &fs.PathError{Op: "open", Path: "key", Err: syscall.ENOENT}
	for _, expires := range []time.Time{{}, time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)} {
		for _, rejection := range []error{errors.New("no such key"), deletedFile} {
			withIssuer(t, access.Caller{Roles: reader.Roles, Expires: expires}, func(t *testing.T, i *issuer) {
				stream, release := i.stream()
				defer release()
				require.NoError(t, endAfter(stream, time.Hour))
				i.decision.Store(failing(rejection))
				require.Equal(t, rpc.ErrUnauthenticated, endAfter(stream, time.Minute))
				require.EqualValues(t, 1, i.Metrics().Ended)
			})
		}
	}
}

func TestStreamsOfOneTokenShareTheirRechecks(t *testing.T) {
	for _, later := range []decision{granting(reader), failing(coterie.ErrOverloaded)} {
		withIssuer(t, reader, func(t *testing.T, i *issuer) {
			var releases []func()
			for range 100 {
				_, release := i.stream()
				releases = append(releases, release)
				time.Sleep(500 * time.Millisecond)
			}
			require.EqualValues(t, 1, i.Metrics().Verified)
			i.decision.Store(later)
			time.Sleep(10 * time.Minute)
			require.EqualValues(t, 11, i.Metrics().Verified)
			for _, release := range releases {
				release()
			}
			time.Sleep(time.Hour)
			require.EqualValues(t, 11, i.Metrics().Verified)
		})
	}
}

func TestAnIssuerThatCannotDecideEndsNothing(t *testing.T) {
	for name, outage := range map[string]decision{
		"overloaded": failing(fmt.Errorf("secret: %w", coterie.ErrOverloaded)),
		"network":    failing(&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}),
		"timeout":    failing(context.DeadlineExceeded),
		"panic":      func(context.Context) (access.Caller, error) { panic("secret") },
		"silence": func(ctx context.Context) (access.Caller, error) {
			<-ctx.Done()
			return access.Caller{}, errors.New("no response about secret")
		},
	} {
		withIssuer(t, reader, func(t *testing.T, i *issuer) {
			stream, release := i.stream()
			defer release()
			i.decision.Store(outage)
			require.NoError(t, endAfter(stream, 9*time.Minute), name)
			require.Equal(t, 1, strings.Count(i.log.String(), "unchecked tokens"), name)
			require.NotContains(t, i.log.String(), "secret", name)
			i.decision.Store(failing(errors.New("no such key")))
			require.Equal(t, rpc.ErrUnauthenticated, endAfter(stream, 2*time.Minute), name)
		})
	}
}

func TestAHungVerifyStopsNoRecheckAndEndsWithTheStream(t *testing.T) {
	withIssuer(t, reader, func(t *testing.T, i *issuer) {
		stream, release := i.stream()
		calls := make(chan context.Context)
		i.decision.Store(func(ctx context.Context) (access.Caller, error) {
			calls <- ctx
			<-t.Context().Done()
			return reader, nil
		})
		<-calls
		second := <-calls
		require.NoError(t, second.Err())
		release()
		require.Error(t, second.Err())
		require.NoError(t, endAfter(stream, time.Hour))
	})
}

func TestAStreamFollowsTheRolesOfItsCaller(t *testing.T) {
	withIssuer(t, access.Caller{Roles: []string{"reader", "clerk"}}, func(t *testing.T, i *issuer) {
		stream, release := i.stream()
		defer release()
		must(i.Admit(stream, "orders/put", nil))
		i.decision.Store(granting(reader))
		require.NoError(t, endAfter(stream, time.Minute))
		require.Equal(t, reader, access.CallerOf(stream))
		_, err := i.Admit(stream, "orders/put", nil)
		require.ErrorIs(t, err, rpc.ErrForbidden)
		i.decision.Store(granting(access.Caller{Name: "ann"}))
		require.ErrorIs(t, endAfter(stream, time.Minute), rpc.ErrForbidden)
	})
}

func TestARecheckShortensATokenButNeverExtendsIt(t *testing.T) {
	for _, ends := range [][2]time.Duration{{90 * time.Second, time.Hour}, {time.Hour, 90 * time.Second}} {
		withIssuer(t, reader, func(t *testing.T, i *issuer) {
			i.decision.Store(granting(access.Caller{Roles: reader.Roles, Expires: time.Now().Add(ends[0])}))
			stream, release := i.stream()
			defer release()
			i.decision.Store(granting(access.Caller{Roles: reader.Roles, Expires: time.Now().Add(ends[1])}))
			require.NoError(t, endAfter(stream, 89*time.Second))
			require.Equal(t, rpc.ErrUnauthenticated, endAfter(stream, time.Second))
		})
	}
}
