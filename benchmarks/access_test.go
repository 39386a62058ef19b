package benchmarks

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/casbin/casbin/v2"
	"github.com/casbin/casbin/v2/model"
	"github.com/golang-jwt/jwt/v5"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/workload"
	"github.com/coterie-go/coterie/internal/testkit/workload/rpcload"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// alternate runs bursts of two kinds of work in turn, so that the noise of the machine hits both. It reports the median of the
// speed of ours over the speed of theirs.
func alternate(b *testing.B, ours, theirs func()) {
	var ratios []float64
	for i := range b.N {
		var took [2]time.Duration
		for _, k := range []int{i % 2, 1 - i%2} {
			began := time.Now()
			[]func(){ours, theirs}[k]()
			took[k] = time.Since(began)
		}
		ratios = append(ratios, float64(took[1])/float64(took[0]))
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/2], "speed-ratio")
	b.ReportMetric(0, "ns/op")
}

// sideBySide measures each side alone, and then both in bursts of so many calls.
func sideBySide(b *testing.B, work, peer string, burst int, ours, theirs func()) {
	for i, f := range []func(){ours, theirs} {
		b.Run(work+"/impl="+[]string{"coterie", peer}[i], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				f()
			}
		})
	}
	repeated := func(f func()) func() {
		return func() {
			for range burst {
				f()
			}
		}
	}
	b.Run(work+"/impl=alternating", func(b *testing.B) { alternate(b, repeated(ours), repeated(theirs)) })
}

type accessVerify = func(context.Context, string) (access.Caller, error)

// accessJWT returns a token of about 300 bytes and its verifier.
func accessJWT(method jwt.SigningMethod, private, public any) (string, accessVerify) {
	c := jwt.RegisteredClaims{Subject: strings.Repeat("n", 87), Audience: []string{"shop"}, ExpiresAt: jwt.NewNumericDate(time.Now().Add(time.Hour))}
	parser, roles := jwt.NewParser(jwt.WithValidMethods([]string{method.Alg()}), jwt.WithAudience("shop")), []string{"role0"}
	return orPanic(jwt.NewWithClaims(method, c).SignedString(private)), func(_ context.Context, token string) (access.Caller, error) {
		var c jwt.RegisteredClaims
		orPanic(parser.ParseWithClaims(token, &c, func(*jwt.Token) (any, error) { return public, nil }))
		return access.Caller{Name: c.Subject, Roles: roles, Expires: c.ExpiresAt.Time}, nil
	}
}

func accessEd25519() (string, accessVerify) {
	public, private, _ := ed25519.GenerateKey(nil)
	return accessJWT(jwt.SigningMethodEdDSA, private, public)
}

// accessRules gives each role ten patterns.
func accessRules(n int) (rules []access.Rule) {
	for i := range n {
		rules = append(rules, access.Rule{Role: fmt.Sprint("role", i/10), Methods: []string{fmt.Sprint("service", i, "/*")}})
	}
	return rules
}

// accessCasbin has casbin's RBAC model, and one user.
func accessCasbin(rules []access.Rule, roles []string) *casbin.Enforcer {
	m := model.NewModel()
	for key, value := range map[string]string{
		"r": "who, method", "p": "role, pattern", "g": "_, _", "e": "some(where (p.eft == allow))", "m": "g(r.who, p.role) && keyMatch(r.method, p.pattern)",
	} {
		m.AddDef(key, key, value)
	}
	e := orPanic(casbin.NewEnforcer(m))
	for _, r := range rules {
		for _, pattern := range r.Methods {
			orPanic(e.AddPolicy(r.Role, pattern))
		}
	}
	for _, role := range roles {
		orPanic(e.AddRoleForUser("user", role))
	}
	return e
}

func TestAccessAgreesWithCasbin(t *testing.T) {
	role := rapid.StringMatching(`[xyz]`)
	rule := rapid.Custom(func(t *rapid.T) access.Rule {
		return access.Rule{Role: role.Draw(t, "role"), Methods: rapid.SliceOfN(rapid.StringMatching(`[ab/]{1,3}|([ab/]{0,2}/)?\*`), 1, 2).Draw(t, "methods")}
	})
	rapid.Check(t, func(t *rapid.T) {
		rules, roles := rapid.SliceOf(rule).Draw(t, "rules"), rapid.SliceOfN(role, 0, 2).Draw(t, "roles")
		ours, theirs := orPanic(access.NewPolicy(rules...)), accessCasbin(rules, roles)
		for _, method := range rapid.SliceOfN(rapid.StringMatching(`[ab/]{1,4}`), 30, 30).Draw(t, "calls") {
			if got := ours.Allows(t.Context(), access.Caller{Roles: roles}, method, nil); got != orPanic(theirs.Enforce("user", method)) {
				t.Fatalf("Allows(%q) is %t", method, got)
			}
		}
	})
}

// BenchmarkAccessToken verifies an Ed25519 token. A new token has a counter behind it, which Verify cuts off, and the memory of
// tokens is full. For a known token the peer has HMAC, its fastest algorithm.
func BenchmarkAccessToken(b *testing.B) {
	token, verify := accessEd25519()
	ctx, count := b.Context(), 0
	next := func() string { count++; return token + strconv.Itoa(count) }
	cut := func(ctx context.Context, t string) (access.Caller, error) { return verify(ctx, t[:len(token)]) }
	guard := orPanic(access.New(access.Config{Verify: cut, Policy: new(access.Policy), MaxBytes: 1 << 20}))
	sideBySide(b, "token=new", "golang-jwt", 10, func() { orPanic(guard.Authenticate(ctx, next())) }, func() { orPanic(cut(ctx, next())) })
	signed, hmac := accessJWT(jwt.SigningMethodHS256, make([]byte, 32), make([]byte, 32))
	sideBySide(b, "token=known", "golang-jwt", 100, func() { orPanic(guard.Authenticate(ctx, token)) }, func() { orPanic(hmac(ctx, signed)) })
}

// BenchmarkAccessPolicy asks for a right that the middle rule gives by its pattern.
func BenchmarkAccessPolicy(b *testing.B) {
	for _, n := range []int{10, 100, 1000} {
		ctx, rules, method := b.Context(), accessRules(n), fmt.Sprint("service", n/2, "/get")
		caller := access.Caller{Roles: []string{rules[n/2].Role}}
		ours, theirs := orPanic(access.NewPolicy(rules...)), accessCasbin(rules, caller.Roles)
		allowed := func(ok bool) {
			if !ok {
				panic("refused")
			}
		}
		sideBySide(b, fmt.Sprint("rules=", n), "casbin", 100,
			func() { allowed(ours.Allows(ctx, caller, method, nil)) }, func() { allowed(orPanic(theirs.Enforce("user", method))) })
	}
}

// BenchmarkAccessEcho echoes 64 bytes over TLS, with and without a token and a policy of 1,000 rules. The 64 callers share one
// connection. They have one token, or a token each.
func BenchmarkAccessEcho(b *testing.B) {
	token, verify := accessEd25519()
	ca, payload := orPanic(transport.NewThrowawayCA()), make([]byte, 64)
	open := func(tokens int, intercept ...rpc.Interceptor) (calls []rpcload.EchoCall) {
		server, listener := orPanic(rpc.NewServer(rpc.ServerConfig{ID: "a", TLS: orPanic(ca.Identity("a")), Intercept: intercept})), workload.Listen(b)
		workload.Cleanup(b, server.Close)
		rpc.Handle(server, "service0/echo", func(_ context.Context, p []byte) ([]byte, error) { return p, nil })
		go func() { _ = server.Serve(listener) }() // a failure shows in the calls
		client := orPanic(rpc.NewClient(rpc.ClientConfig{ID: "b", Peer: "a", TLS: orPanic(ca.Identity("b")), Addr: listener.Addr().String()}))
		workload.Cleanup(b, client.Close)
		for i := range 64 {
			ctx, cancel := context.WithTimeout(b.Context(), time.Hour)
			if b.Cleanup(cancel); tokens > 0 {
				ctx = rpc.WithToken(ctx, token+strconv.Itoa(i%tokens))
			}
			calls = append(calls, func(_ context.Context, p []byte) (int, error) {
				got, err := rpc.Call[[]byte, []byte](ctx, client, "service0/echo", p)
				return len(got), err
			})
		}
		return calls
	}
	guard := orPanic(access.New(access.Config{
		Policy: orPanic(access.NewPolicy(accessRules(1000)...)),
		Verify: func(ctx context.Context, t string) (access.Caller, error) { return verify(ctx, t[:len(token)]) },
	}))
	for _, tokens := range []int{1, 64} {
		ours, plain, name := open(tokens, guard.Intercept), open(0), fmt.Sprint("tokens=", tokens, "/impl=")
		b.Run(name+"coterie", func(b *testing.B) { rpcload.Echo(b, ours, payload) })
		b.Run(name+"unwrapped", func(b *testing.B) { rpcload.Echo(b, plain, payload) })
		b.Run(name+"alternating", func(b *testing.B) {
			alternate(b, func() { rpcload.EchoN(b.Context(), b, ours, payload, 10_000, nil) }, func() { rpcload.EchoN(b.Context(), b, plain, payload, 10_000, nil) })
		})
	}
}
