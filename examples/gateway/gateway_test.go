package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/stretchr/testify/require"
)

// dgrijalva/jwt-go#469.
func TestTheVerifierFixesTheAlgorithmAndDemandsAnAudience(t *testing.T) {
	i := newIssuer()
	verify := func(method jwt.SigningMethod, key any, name string, value any) error {
		c := jwt.MapClaims{"sub": "ann", "aud": audience, "exp": time.Now().Add(time.Hour).Unix()}
		c[name] = value
		_, err := verifier(i.public)(t.Context(), must(jwt.NewWithClaims(method, c).SignedString(key)))
		return err
	}
	require.NoError(t, verify(jwt.SigningMethodEdDSA, i.private, "", nil))
	require.Error(t, verify(jwt.SigningMethodHS256, []byte(i.public), "", nil))
	require.Error(t, verify(jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, "", nil))
	for name, values := range map[string][]any{"aud": {nil, []string{}, "other"}, "exp": {nil, 1}, "sub": {nil}} {
		for _, value := range values {
			require.Error(t, verify(jwt.SigningMethodEdDSA, i.private, name, value), "%s %v", name, value)
		}
	}
}

func TestACallerIsItsNameOrItsNetwork(t *testing.T) {
	for from, want := range map[string]string{"192.0.2.1:5": "192.0.2.1/32", "[::ffff:192.0.2.1]:6": "192.0.2.1/32", "[2001:db8:0:1:2::3%e]:7": "2001:db8:0:1::/64"} {
		r := &http.Request{RemoteAddr: from, Header: http.Header{"X-Forwarded-For": {"192.0.2.9"}}}
		require.Equal(t, "address "+want, callerKey("", r))
		require.Equal(t, "name ann", callerKey("ann", r))
	}
}

func TestOnlyAFloodIsBlockedAndOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for times, want := range map[float64]int{4: 0, 10: 1} {
			a, blocks := usual.newAllowance(""), 0
			for range 1000 {
				_ = a.take(func() { blocks++ })
				time.Sleep(time.Second / time.Duration(times*usual.rate))
			}
			require.Equal(t, want, blocks)
			time.Sleep(usual.block)
			require.NoError(t, a.take(nil))
		}
	})
}

func TestResponsesAreCachedByCallerAndLogLinesHaveTheirTrace(t *testing.T) {
	log := must(os.Create(filepath.Join(t.TempDir(), "log")))
	defer log.Close()
	s := must(start(0, usual, log))
	defer s.close()
	ask := func(name, role, request string) string {
		_, text, err := s.newUser(name, s.issuer.issue(name, role)).ask(t.Context(), request)
		return must(text, err)
	}
	for _, name := range []string{"ann", "bob", "ann"} {
		require.Contains(t, ask(name, "reader", "GET /offers/1"), name)
	}
	require.EqualValues(t, 2, s.gateway.reads.Metrics().Methods["offers/get"].Calls)
	require.Equal(t, "forbidden", ask("ann", "operator", "GET /offers/1"))
	require.Equal(t, "forbidden", ask("ann", "customer", "GET /metrics"))
	require.Contains(t, ask("ann", "operator", "GET /metrics"), "access_forbidden_total 2")
	ask("ann", "customer", "POST /orders/1/pay")
	require.Regexp(t, `^(.* trace=0*[1-9a-f][0-9a-f]+\n){3}$`, string(must(os.ReadFile(log.Name()))))
}

func TestThePrintedCommandsGetTheirStatuses(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("needs curl")
	}
	r, w := io.Pipe()
	go func() { w.CloseWithError(serve(t.Context(), w, 0, usual, "", "")) }()
	t.Cleanup(func() { must(io.ReadAll(r)) })
	script := make([]byte, 1<<16)
	shell := exec.Command("sh", "-c", string(script[:must(r.Read(script))]))
	shell.Env = append(os.Environ(), "no_proxy=*")
	require.Regexp(t, `^.* 200\n.* 401\n.* 403\n.* 429\n$`, string(must(shell.Output())))
}

func TestForwardingPassesADeadBackendAndAHalfClose(t *testing.T) {
	dead, live := must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))
	defer live.Close()
	front := must(startForwarding("127.0.0.1:0", []string{dead.Addr().String(), live.Addr().String()}))
	defer front.Close()
	require.NoError(t, dead.Close())
	for range 4 {
		caller := must(net.Dial("tcp", front.Addr().String())).(*net.TCPConn)
		defer caller.Close()
		must(caller.Write([]byte("hello")))
		require.NoError(t, caller.CloseWrite())
		backend := must(live.Accept())
		must(backend.Write(must(io.ReadAll(backend))))
		require.NoError(t, backend.Close())
		require.EqualValues(t, "hello", must(io.ReadAll(caller)))
	}
}

func TestTheTrialFailsIfAnHonestCallerIsLimited(t *testing.T) {
	users := []*user{{}, {name: "ann"}}
	require.ErrorContains(t, judge(io.Discard, users), "not detected")
	users[0].blocked.Add(1)
	require.NoError(t, judge(io.Discard, users))
	users[1].limited.Add(1)
	require.ErrorContains(t, judge(io.Discard, users), "ann")
}

// BenchmarkGateway gets 64 bytes for 64 callers, with TLS on both hops and without a cache. The gateway makes all its checks, with
// limits that no caller reaches. The proxy makes none, and keeps its connections to the backend.
func BenchmarkGateway(b *testing.B) {
	s := must(start(0, limits{rate: 1e6, burst: 1e6, capacity: usual.capacity}, io.Discard))
	defer s.close()
	backend := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 64)) }))
	defer backend.Close()
	proxy := httputil.NewSingleHostReverseProxy(must(url.Parse(backend.URL)))
	proxy.Transport = backend.Client().Transport
	proxy.Transport.(*http.Transport).MaxIdleConnsPerHost = 64
	front := httptest.NewTLSServer(proxy)
	defer front.Close()
	for i, target := range []*system{s, {addr: front.Listener.Addr().String(), cert: front.Certificate()}} {
		get := func(u *user) {
			if _, text, err := u.ask(b.Context(), "GET /orders/"+strings.Repeat("7", 31)); len(text) != 64 {
				b.Error(len(text), text, err)
			}
		}
		var users []*user
		for n := range 64 {
			users = append(users, target.newUser("", s.issuer.issue(fmt.Sprint(10+n), "reader")))
		}
		load := func(calls int) {
			var all sync.WaitGroup
			var begun atomic.Int64
			for _, u := range users {
				all.Go(func() {
					for begun.Add(1) <= int64(calls) {
						get(u)
					}
				})
			}
			all.Wait()
		}
		load(32 * len(users)) // Only concurrent calls make the proxy open all its TLS connections to the backend.
		b.Run("callers=64/impl="+[]string{"coterie", "reverseproxy"}[i], func(b *testing.B) {
			load(b.N)
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "calls/s")
		})
	}
}

func TestABrokenConnectionIsNoEndForTheOtherSide(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	receiver, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer receiver.Close()
	to, err := listener.Accept()
	require.NoError(t, err)
	from, _ := net.Pipe()
	require.NoError(t, from.Close()) // its reads fail
	pipe(to, from)
	_, err = io.ReadAll(receiver)
	require.Error(t, err)
}
