package embed

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/raft"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/sealed"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
	"github.com/coterie-go/coterie/transport/tcp"
)

// newGuard takes a token for a list of roles. Each method is a role too. A token ends 20 s after its verification.
func newGuard() *access.Guard { return newLoggingGuard(nil) }

func newLoggingGuard(log *slog.Logger) *access.Guard {
	rules := []access.Rule{{Role: "shop", Methods: []string{"embed/kv/*"}, If: Below("shop/")}, {Role: "shop", Methods: []string{MayConnect}}}
	rules = append(rules, QueueRules("publisher", mq.Rights{Publish: []string{"order.a"}})...)
	rules = append(rules, QueueRules("consumer", mq.Rights{Consume: []string{"orders"}})...)
	rules = append(rules, QueueRules("manager", mq.Rights{Manage: []string{"orders"}, Subscribe: []string{"order.*"}})...)
	rules = append(rules, access.Rule{Role: "by-path", Methods: []string{"embed/*"}, If: func(_ context.Context, _ access.Caller, request any) bool {
		return !strings.HasSuffix(request.(*http.Request).URL.Path, "/purge")
	}})
	for _, method := range allRights {
		rules = append(rules, access.Rule{Role: method, Methods: []string{method}})
	}
	return must(access.New(access.Config{Log: log, Policy: must(access.NewPolicy(rules...)), Verify: func(_ context.Context, token string) (access.Caller, error) {
		return access.Caller{Name: token, Roles: words(token), Expires: time.Now().Add(20 * time.Second)}, nil
	}}))
}

var allRights = []string{MayConnect, MayReadKeys, MayWriteKeys, MayReadQueues, MayWriteQueues, MayReadMachine, MayWriteMachine, MayInspect, MayOperate, MayBackUp}

func bearer(roles ...string) []string {
	return []string{"Authorization", "Bearer " + strings.Join(roles, ",")}
}

func guardedSite(t *testing.T) (*site, *Node) {
	t.Helper()
	c := newCluster(t)
	c.change = func(cfg *Config) { cfg.Guard = newGuard() }
	_, follower := c.start("abc", "abc").ready("abc").leader()
	require.NoError(t, follower.Queues().Declare(t.Context(), orders))
	return newSite(t, follower.Handler()), follower
}

func TestEachRouteNeedsItsRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := guardedSite(t)
		s.ok("GET /readyz", "")
		for _, r := range allRoutes(node) {
			request := regexp.MustCompile(`\{.*?\}`).ReplaceAllString(strings.TrimSuffix(r.pattern, "{$}"), "1")
			s.fails(401, request, "")
			s.fails(403, request, "", bearer("guest")...)
		}
		for request, rights := range map[string][]string{
			"GET /v1/kv": {MayConnect, MayReadKeys}, "GET /v1/watch?timeout=1s": {MayConnect, MayReadKeys}, "PUT /v1/kv/a": {MayConnect, MayWriteKeys},
			"GET /v1/queues": {MayConnect, MayReadQueues}, "POST /v1/topics/order.a": {MayConnect, MayWriteQueues},
			"POST /v1/queues/orders/take": {MayConnect, MayReadQueues, MayWriteQueues}, "POST /v1/leases?ttl=1s": {MayConnect},
			"GET /": {MayInspect}, "POST /v1/admin/compare": {MayOperate}, "GET /v1/admin/backup": {MayBackUp, MayReadKeys},
		} {
			s.ok(request, "", bearer(rights...)...)
			for _, lacking := range rights {
				s.fails(403, request, "", bearer(slices.DeleteFunc(slices.Clone(allRights), func(r string) bool { return r == lacking })...)...)
			}
		}
		s.fails(403, "POST /v1/admin/restore?gap=1", "", bearer(MayBackUp, MayReadKeys, "shop")...)
	})
}

func TestARoleStaysBelowItsPrefixOverHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := guardedSite(t)
		once := func(token string) []string { return append(bearer(token), "Idempotency-Key", "k") }
		s.fails(403, "PUT /v1/kv/a", "", once("shop")...)
		s.gives(`{"revision":1}`, "PUT /v1/kv/shop/a", "", once("shop")...)
		s.gives(`{"revision":2}`, "PUT /v1/kv/shop/a", "", once("shop,other")...)
		s.gives(`{"revision":1}`, "PUT /v1/kv/shop/a", "", once("shop")...)
		s.fails(403, "POST /v1/txn", `{"then":[{"put":{"key":"shop/b"}}],"publish":[{"topic":"order.a"}]}`, bearer("shop")...)
		s.fails(403, "POST /v1/txn", `{"then":[{"put":{"key":"b"}},{"put":{"key":"shop/b"}}],"publish":[{"topic":"order.a"}]}`, bearer("shop", MayWriteQueues)...)
		lease := func() float64 {
			return must(strconv.ParseFloat(parsed[struct{ Lease string }](s.ok("POST /v1/leases?ttl=1s", "", bearer("shop")...)).Lease, 64))
		}
		require.Greater(t, math.Abs(lease()-lease()), 1e6)
	})
}

func TestPublishConsumeAndManageAreSeparateRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, node := guardedSite(t)
		roles := []string{"publisher", "consumer", "manager"}
		only := func(role, request, body string) string {
			t.Helper()
			others := slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return r == role })
			s.fails(403, request, body, append(bearer(append(others, MayConnect)...), "Idempotency-Key", request)...)
			s.fails(403, request, body, bearer(append(others, MayConnect)...)...)
			if role == "nobody" {
				return ""
			}
			return s.ok(request, body, append(bearer(role, MayConnect), "Idempotency-Key", request)...)
		}
		only("publisher", "POST /v1/topics/order.a", "")
		only("publisher", "POST /v1/txn", `{"publish":[{"topic":"order.a"}]}`)
		only("nobody", "POST /v1/txn", `{"publish":[{"topic":"order.a"},{"topic":"order.b"}]}`)
		only("consumer", "GET /v1/queues/orders/messages", "")
		taken := parsed[struct{ Messages []struct{ Token string } }](only("consumer", "POST /v1/queues/orders/take?max=9", "")).Messages
		require.Len(t, taken, 2)
		only("consumer", "POST /v1/queues/orders/ack/"+taken[0].Token, "")
		only("consumer", "POST /v1/txn", `{"ack":[{"queue":"orders","token":"`+taken[1].Token+`"}]}`)
		only("manager", "PUT /v1/queues/orders", `{"topics":["order.b"]}`)
		only("nobody", "PUT /v1/queues/orders", `{"topics":[">"]}`)
		only("manager", "POST /v1/queues/orders/purge", "")
		only("manager", "POST /v1/queues/orders/redrive", "")
		only("manager", "DELETE /v1/queues/orders", "")
		for _, r := range node.queueRoutes() {
			only("nobody", regexp.MustCompile(`\{.*?\}`).ReplaceAllString(strings.Replace(r.pattern, "{verb}", "ack", 1), "1"), "{}")
		}
	})
}

// The condition of this token looks only at the HTTP request of a route of the queues.
func TestAConditionOnTheHTTPRequestDecidesAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := guardedSite(t)
		s.ok("POST /v1/topics/order.a", "", bearer("by-path")...)
		s.fails(403, "POST /v1/queues/orders/purge", "", bearer("by-path")...)
	})
}

// longToken has 16 KiB, as the token of a user with many groups.
var longToken = "shop," + strings.Repeat("g", 16<<10-len("shop,"))

func TestALongTokenPassesOverHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := guardedSite(t)
		s.ok("PUT /v1/kv/shop/a", "", bearer(longToken)...)
		s.fails(401, "PUT /v1/kv/shop/a", "", bearer(longToken+"g")...)
	})
}

func TestAWaitOverHTTPEndsWithItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := must(Start(Config{Dir: t.TempDir(), Guard: newGuard()}))
		defer func() { require.NoError(t, node.Shutdown(t.Context())) }()
		require.NoError(t, node.Queues().Declare(t.Context(), orders))
		s := newSite(t, node.Handler())
		require.Contains(t, s.ok("GET /v1/watch?prefix=shop/", "", bearer("shop")...), `"code":"unauthenticated"`)
		s.fails(401, "POST /v1/queues/orders/take?wait=1m", "", bearer(allRights...)...)
	})
}

func TestAWatchOverHTTPEndsWhenItsTokenIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withdrawal := time.Now().Add(90 * time.Second)
		policy := must(access.NewPolicy(access.Rule{Role: "admin", Methods: []string{"embed/*"}}))
		guard := must(access.New(access.Config{Policy: policy, Verify: func(context.Context, string) (access.Caller, error) {
			if time.Now().After(withdrawal) {
				return access.Caller{}, errors.New("no such key")
			}
			return access.Caller{Roles: []string{"admin"}}, nil
		}}))
		node := must(Start(Config{Dir: t.TempDir(), Guard: guard}))
		defer func() { require.NoError(t, node.Shutdown(t.Context())) }()
		s := newSite(t, node.Handler())
		require.Contains(t, s.ok("GET /v1/watch?prefix=shop/&timeout=5m", "", bearer("key")...), `"code":"unauthenticated"`)
		require.WithinRange(t, time.Now(), withdrawal, withdrawal.Add(time.Minute))
	})
}

func TestGuardChecksGoClients(t *testing.T) {
	ctx, ca := soon(t), must(transport.NewThrowawayCA())
	cfg := Config{ID: "a", Dir: t.TempDir(), Peers: map[id]string{"a": testkit.Address(t)}, Found: true, Guard: newGuard(), ElectionTimeout: 100 * time.Millisecond}
	_, err := Start(cfg)
	require.ErrorContains(t, err, "Config.Guard needs TLS")
	cfg.TLS, cfg.StateMachine = must(ca.Identity("a")), must(kv.New(kv.Config{}))
	node := must(Start(cfg))
	defer func() { require.NoError(t, node.Shutdown(ctx)) }()
	identity := must(ca.Identity("app"))
	c := must(Dial(ctx, ClientConfig{Peers: cfg.Peers, ID: "app", TLS: identity, Token: func(context.Context) (string, error) { return "shop", nil }}))
	defer c.Close()
	must(c.KV().Put(ctx, "shop/a", nil))
	must(c.KV().Put(rpc.WithToken(ctx, longToken), "shop/a", nil))
	require.NoError(t, node.Queues().Declare(ctx, orders))
	_, batch := order("a")
	for right, call := range map[string]func(context.Context) (any, error){
		MayReadKeys:     func(ctx context.Context) (any, error) { return c.KV().Freeze(ctx) },
		MayWriteKeys:    func(ctx context.Context) (any, error) { return c.KV().Put(ctx, "a", nil) },
		MayReadQueues:   func(ctx context.Context) (any, error) { return c.Queues().List(ctx) },
		MayWriteQueues:  func(ctx context.Context) (any, error) { return c.Queues().Commit(ctx, batch) },
		MayReadMachine:  func(ctx context.Context) (any, error) { return c.StateMachine().Read(ctx, []byte("x")) },
		MayWriteMachine: func(ctx context.Context) (any, error) { return c.StateMachine().Propose(ctx, []byte("x")) },
	} {
		_, err := call(ctx)
		require.ErrorIs(t, err, rpc.ErrForbidden, right)
		require.Regexp(t, `the caller lacks the right .*\(`+right, err.Error())
		rejection, _ := errors.AsType[*rpc.Error](err)
		require.True(t, rejection.NotRun)
		must(call(rpc.WithToken(ctx, "shop,"+right)))
	}
	harmless := append([]byte{kindKeys}, must(kv.Txn{}.Command())...)
	for _, command := range [][]byte{wire.AppendBytes([]byte{kindEach}, harmless), slices.Concat(onceHeader(withOnce(ctx, "k")), harmless), {99}, {kindKeys, 1, 99}} {
		_, err := c.cluster.Propose(ctx, command)
		require.ErrorIs(t, err, rpc.ErrForbidden)
		require.ErrorContains(t, err, "no right permits this kind of request")
	}
	_, err = c.KV().Get(rpc.WithToken(ctx, "guest"), "shop/a")
	require.ErrorContains(t, err, "the caller lacks the right "+anyDataRight)
}

// TestProcedureEncryptAndChangeTheKey follows docs/groups.md.
func TestProcedureEncryptAndChangeTheKey(t *testing.T) {
	testsize.Long(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t).start("abc", "abc").ready("abc")
		require.NoError(t, c.nodes["a"].Queues().Declare(t.Context(), orders))
		require.ErrorIs(t, c.nodes["a"].Reseal(t.Context()), errNoKeys)
		first, second := bytes.Repeat([]byte{1}, sealed.KeySize), bytes.Repeat([]byte{2}, sealed.KeySize)
		keys := must(sealed.NewKeys(map[uint32][]byte{1: first}))
		c.change = func(cfg *Config) { cfg.Keys = keys }
		for _, name := range names("abc") {
			c.wipe(name)
			place(t, &c.start(string(name), "abc").ready("abc").nodes[name].stores, string(name))
		}
		require.NoError(t, keys.Add(2, second))
		for i := range 6 {
			place(t, &c.nodes["a"].stores, strconv.Itoa(i))
		}
		for _, node := range c.ready("abc").nodes {
			require.Equal(t, []uint32{1, 2}, must(node.KeysInUse()))
			require.NoError(t, node.Reseal(t.Context()))
			require.Equal(t, []uint32{2}, must(node.KeysInUse()))
		}
		c.stop(names("abc")...)
		_, err := raft.Inspect(c.dirs["a"])
		require.ErrorContains(t, err, "replication/sealed")
		keys = must(sealed.NewKeys(map[uint32][]byte{2: second}))
		requireOrders(t, &c.start("abc", "abc").ready("abc").nodes["b"].stores, 9)
	})
}

func TestAGuardedClusterGrantsNoRequestToJoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, node := guardedSite(t)
		require.ErrorContains(t, node.changeFor(t.Context(), "d", change{Op: opAdd, ID: "d"}), "Config.Guard")
	})
}

// The node has lost its disk, and its Peers are from before the cluster grew.
func TestALoneNodeThatHasRejectedANodeFoundsNoCluster(t *testing.T) {
	ca, peers := must(transport.NewThrowawayCA()), map[id]string{"a": testkit.Address(t)}
	node := must(Start(Config{ID: "a", Dir: t.TempDir(), Peers: peers, Found: true, Guard: newGuard(), TLS: must(ca.Identity("a")), ElectionTimeout: time.Minute}))
	defer func() { require.NoError(t, node.Shutdown(t.Context())) }()
	member := must(tcp.Start(tcp.Config{ID: "b", Listen: "127.0.0.1:0", Peers: peers, TLS: must(ca.Identity("b")), Dial: dialPeer}))
	defer member.Close()
	require.NoError(t, member.Send("a", nil))
	require.Eventually(t, func() bool { return node.link.Metrics().Strangers > 0 }, time.Minute, time.Millisecond)
	require.ErrorContains(t, node.tryToForm(node.survey(t.Context(), names("a"))), "all members in Config.Peers")
}
