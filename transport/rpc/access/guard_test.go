package access_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// verify accepts "ROLE" and "ROLE UNIX-SECOND" behind the word "secret".
func verify(_ context.Context, token string) (access.Caller, error) {
	var role string
	var end int64
	if token == "a fatal secret" {
		panic(token)
	}
	if token == "later" {
		return access.Caller{}, coterie.ErrOverloaded
	} else if n, _ := fmt.Sscanf(token, "secret %s %d", &role, &end); n == 0 {
		return access.Caller{Roles: []string{"admin"}}, fmt.Errorf("bad token %s", token)
	}
	caller := access.Caller{Name: "a " + role, Roles: []string{role}}
	if end > 0 {
		caller.Expires = time.Unix(end, 0)
	}
	return caller, nil
}

func lasting(role string, d time.Duration) string {
	return fmt.Sprint("secret ", role, " ", time.Now().Add(d).Unix())
}

func rule(role string, methods ...string) access.Rule {
	return access.Rule{Role: role, Methods: methods}
}

func shopPolicy() *access.Policy {
	return must(access.NewPolicy(rule("reader", "orders/get"), rule("clerk", "orders/*"), rule("admin", "*"),
		access.Rule{Role: "picky", Methods: []string{"*"}, If: func(_ context.Context, _ access.Caller, r any) bool { return r != "no" }}))
}

var methods = []string{"orders/get", "orders/put", "orders", "users/get"}

type shop struct {
	*access.Guard
	client *rpc.Client
	ran    atomic.Int64
	log    bytes.Buffer
}

func inShop(t *testing.T, secure bool, test func(t *testing.T, s *shop)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s, pipes := new(shop), testkit.NewPipes()
		log := slog.New(slog.NewTextHandler(&s.log, nil))
		s.Guard = must(access.New(access.Config{Verify: verify, Policy: shopPolicy(), Log: log, Peers: map[coterie.NodeID][]string{"node": {"reader"}}}))
		there := rpc.ServerConfig{ID: "a", Intercept: []rpc.Interceptor{s.Intercept}, Log: log}
		here := rpc.ClientConfig{ID: "node", Peer: "a", Dial: pipes.Dial, Options: rpc.Options{Semantics: rpc.AtLeastOnce, MaxTries: 3}}
		if secure {
			ca := must(transport.NewThrowawayCA())
			there.TLS, here.TLS = must(ca.Identity("a")), must(ca.Identity("node"))
		}
		server := must(rpc.NewServer(there))
		defer server.Close()
		for _, method := range methods {
			rpc.Handle(server, method, func(ctx context.Context, request string) (string, error) {
				if s.ran.Add(1); request == "wait" {
					defer rpc.Waiting(ctx)()
					<-ctx.Done()
					return "news", nil
				} else if request == "work" {
					time.Sleep(time.Hour)
				}
				return access.CallerOf(ctx).Name, ctx.Err()
			})
		}
		rpc.HandleServerStream(server, "orders/watch", func(ctx context.Context, quiet bool, send func(int) error) error {
			if s.ran.Add(1); quiet {
				<-ctx.Done()
			}
			for send(1) == nil { // this handler ignores its context
				time.Sleep(700 * time.Millisecond)
			}
			return nil
		})
		go func() { _ = server.Serve(pipes) }()
		s.client = must(rpc.NewClient(here))
		defer s.client.Close()
		test(t, s)
	})
}

func (s *shop) call(token, method, request string) (string, error) {
	return rpc.Call[string, string](rpc.WithToken(context.Background(), token), s.client, method, request)
}

func (s *shop) try(token, request string) error {
	_, err := s.call(token, "orders/get", request)
	return err
}

// watch returns the number of messages, and the end of the stream.
func (s *shop) watch(token string, quiet bool) (sum int, err error) {
	for n, end := range rpc.CallServerStream[bool, int](rpc.WithToken(context.Background(), token), s.client, "orders/watch", quiet) {
		sum, err = sum+n, end
	}
	return sum, err
}

var (
	errForbidden = &rpc.Error{Code: rpc.Forbidden, Message: "rpc: forbidden", NotRun: true}
	errUnknown   = &rpc.Error{Code: rpc.Unauthenticated, Message: "rpc: unauthenticated", NotRun: true}
)

func TestAMethodWithoutARuleIsRejected(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		for role, allowed := range map[string]int{"guest": 0, "reader": 1, "clerk": 2, "admin": 4} {
			for i, method := range methods {
				if name, err := s.call("secret "+role, method, ""); i < allowed {
					require.Equal(t, "a "+role, name, err)
				} else {
					require.Equal(t, errForbidden, err, "%s calls %s", role, method)
				}
			}
		}
		require.EqualValues(t, 7, s.ran.Load())
		require.EqualValues(t, 7, s.Metrics().Admitted)
		require.EqualValues(t, 1, s.client.Metrics().Dials, "one connection carries all tokens")
	})
}

func TestARejectedCallHasNotRunHasNoReasonAndIsNotRetried(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		longest := fmt.Sprintf("%-*s", access.MaxToken, "secret guest")
		for _, token := range []string{"", "a wrong secret", lasting("admin", 0), longest + " "} {
			require.Equal(t, errUnknown, s.try(token, ""))
		}
		require.Equal(t, errForbidden, s.try(longest, ""))
		require.ErrorIs(t, s.try("later", ""), coterie.ErrOverloaded)
		m := s.Metrics()
		require.Equal(t, access.Metrics{Verified: 6, NoToken: 1, Invalid: 1, Expired: 1, TooLarge: 1, Forbidden: 1, Undecided: 3, TokenBytes: m.TokenBytes}, m)
		require.Zero(t, s.ran.Load())
		require.Equal(t, 6, strings.Count(s.log.String(), "call rejected"))
		require.Equal(t, rpc.Internal, rpc.CodeOf(s.try("a fatal secret", "")))
		require.NotContains(t, s.log.String(), "secret")
	})
}

func TestOnlyACertificateMakesAPeer(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) { require.Equal(t, errUnknown, s.try("", "")) })
	inShop(t, true, func(t *testing.T, s *shop) {
		require.Equal(t, "node", must(s.call("", "orders/get", "")))
		require.Equal(t, errUnknown, s.try("wrong", ""), "a token does not fall back to the roles of its node")
		require.Equal(t, errForbidden, s.try("secret guest", ""))
	})
}

// apache/casbin#976. Each policy permits the call by another role, so a mixture would reject it.
func TestACheckSeesOneWholePolicy(t *testing.T) {
	var guard *access.Guard
	swap := func(context.Context, access.Caller, any) bool {
		guard.SetPolicy(must(access.NewPolicy(rule("first", "m"))))
		return false
	}
	guard = must(access.New(access.Config{
		Policy: must(access.NewPolicy(access.Rule{Role: "first", Methods: []string{"m"}, If: swap}, rule("second", "m"))),
		Verify: func(context.Context, string) (access.Caller, error) {
			return access.Caller{Roles: []string{"first", "second"}}, nil
		},
	}))
	for range 2 {
		_, err := guard.Admit(rpc.WithToken(t.Context(), "any"), "m", 1)
		require.NoError(t, err)
	}
}

// apache/casbin#1065.
func TestNoDecisionOutlivesItsPolicy(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		ended := make(chan error, 3)
		for _, role := range []string{"clerk", "admin"} {
			go func() { _, err := s.watch("secret "+role, true); ended <- err }()
		}
		go func() { ended <- s.try("secret picky", "wait") }()
		synctest.Wait()
		require.Zero(t, s.Metrics().Ended)
		s.SetPolicy(must(access.NewPolicy(rule("admin", "*"))))
		require.EqualValues(t, 2, s.Metrics().Ended)
		require.Equal(t, errForbidden, s.try("secret clerk", ""))
		s.SetPolicy(nil)
		for range 3 {
			require.ErrorIs(t, <-ended, rpc.ErrForbidden)
		}
	})
}

// etcd-io/etcd#13300.
func TestANewPolicyMakesNoTokenInvalid(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		require.Equal(t, errForbidden, s.try("secret guest", ""))
		s.SetPolicy(must(access.NewPolicy(rule("guest", "*"))))
		require.NoError(t, s.try("secret guest", ""))
		require.EqualValues(t, 1, s.Metrics().Verified)
	})
}

func TestTokensAreNotRememberedPastTheirEnd(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		token := lasting("reader", 90*time.Second)
		require.NoError(t, s.try(token, ""))
		size := s.Metrics().TokenBytes
		for i, pause := range []time.Duration{time.Minute - 1, 1, 30*time.Second - 1} {
			time.Sleep(pause)
			require.NoError(t, s.try(token, ""))
			require.EqualValues(t, min(i+1, 2), s.Metrics().Verified)
		}
		time.Sleep(time.Nanosecond)
		require.Equal(t, errUnknown, s.try(token, ""))
		require.Equal(t, size, s.Metrics().TokenBytes)
	})
}

func TestTokensAreRememberedInBoundedMemory(t *testing.T) {
	const limit = 1 << 20
	heap := func() int {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	guard := must(access.New(access.Config{Policy: shopPolicy(), MaxBytes: limit, Verify: func(_ context.Context, token string) (access.Caller, error) {
		return access.Caller{Name: token, Roles: []string{token + "r"}, Attributes: map[string]string{"a": token + "a"}}, nil
	}}))
	before := heap()
	for i := range 10_000 {
		token := fmt.Sprintf("%300d", i)
		require.Equal(t, token, must(guard.Authenticate(t.Context(), token)).Name)
	}
	require.Less(t, heap()-before, limit*5/4)
	require.InDelta(t, limit-1000, guard.Metrics().TokenBytes, 1000)
}

func TestAKnownTokenAndADecisionAllocateNothing(t *testing.T) {
	policy := shopPolicy()
	guard := must(access.New(access.Config{Policy: policy, Verify: verify}))
	require.Zero(t, testing.AllocsPerRun(100, func() {
		policy.Allows(t.Context(), must(guard.Authenticate(t.Context(), "secret clerk")), "orders/get", nil)
	}))
}

func TestAStreamEndsWithItsToken(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		began := time.Now()
		_, err := s.watch(lasting("clerk", 25*time.Second), true)
		require.Equal(t, &rpc.Error{Code: rpc.Unauthenticated, Message: "rpc: unauthenticated"}, err)
		require.Equal(t, 25*time.Second, time.Since(began))
		messages, err := s.watch(lasting("clerk", 3*time.Second), false)
		require.ErrorIs(t, err, rpc.ErrUnauthenticated)
		require.Equal(t, 5, messages)
	})
}

func TestAWaitEndsWithItsTokenButWorkDoesNot(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		err := s.try(lasting("clerk", time.Second), "wait")
		require.ErrorIs(t, err, rpc.ErrUnauthenticated)
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		rejection, _ := errors.AsType[*rpc.Error](err)
		require.False(t, rejection.NotRun, "the first try has run")
		require.NoError(t, s.try(lasting("clerk", time.Second), "work"))
	})
}

func TestARuleWithAConditionRejectsStreams(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		require.NoError(t, s.try("secret picky", "yes"))
		require.Equal(t, errForbidden, s.try("secret picky", "no"))
		_, err := s.watch("secret picky", true)
		require.Equal(t, errForbidden, err)
		require.EqualValues(t, 1, s.ran.Load())
	})
}

func TestAFurtherCheckKeepsOnlyTheCallerOfTheSameGuardAndToken(t *testing.T) {
	inShop(t, false, func(t *testing.T, s *shop) {
		require.Zero(t, access.CallerOf(t.Context()))
		ctx := must(s.Admit(rpc.WithToken(t.Context(), lasting("admin", time.Second)), "m", nil))
		time.Sleep(time.Second)
		require.Equal(t, "a admin", access.CallerOf(must(s.Admit(ctx, "n", nil))).Name)
		_, err := s.Admit(rpc.WithToken(ctx, "secret guest"), "n", nil)
		require.Equal(t, errForbidden, err)
		_, err = must(access.New(access.Config{Policy: shopPolicy(), Peers: map[coterie.NodeID][]string{"a": nil}})).Admit(ctx, "n", nil)
		require.Equal(t, errUnknown, err)
	})
}

func TestConfigNamesItsFaults(t *testing.T) {
	for text, cfg := range map[string]access.Config{
		"Policy": {}, "Verify or Peers": {}, "MaxAge": {MaxAge: -1}, "MaxBytes": {MaxBytes: -1}, "empty id": {Peers: map[coterie.NodeID][]string{"": nil}},
	} {
		_, err := access.New(cfg)
		require.ErrorContains(t, err, text)
	}
}

func TestACertificateIsARoleOnlyWithPeerAsRole(t *testing.T) {
	cfg := access.Config{Policy: shopPolicy(), Peers: map[coterie.NodeID][]string{"admin": {"reader"}}}
	put := func(name string) error {
		_, err := must(access.New(cfg)).Admit(callopt.WithPeer(t.Context(), name), "orders/put", nil)
		return err
	}
	require.ErrorIs(t, put("clerk"), rpc.ErrUnauthenticated)
	cfg.PeerAsRole = true
	require.NoError(t, put("clerk"))
	require.ErrorIs(t, put("admin"), rpc.ErrForbidden, "Peers comes first")
	require.ErrorIs(t, put(""), rpc.ErrUnauthenticated)
}
