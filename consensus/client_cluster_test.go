package consensus

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/transport/rpc"
)

const production, staging, restored = 0xaaaa, 0xbbbb, 0xcccc

// member is a replica of a cluster. The result of each command names the cluster that has applied it.
type member struct {
	scripted
	cluster atomic.Uint64
	leader  coterie.NodeID // if it is set, the member rejects commands
	lost    bool           // the member knows no leader
	writes  atomic.Int64
}

func memberOf(cluster uint64) *member {
	m := new(member)
	m.cluster.Store(cluster)
	return m
}

func (m *member) Status() coterie.Status {
	if m.lost {
		return coterie.Status{Cluster: m.cluster.Load()}
	}
	return coterie.Status{Leader: "x", Cluster: m.cluster.Load()}
}

func (m *member) OpenSession(context.Context) (uint64, error) { return 1, nil }

func (m *member) ProposeAs(ctx context.Context, _ Tag, _ []byte) ([]byte, error) {
	if forwards := ctx.Value(hereKey{}) == nil; m.lost || m.leader != "" && !forwards {
		return nil, &coterie.NotLeaderError{Leader: m.leader}
	}
	m.writes.Add(1)
	return []byte{byte(m.cluster.Load())}, nil
}

// site has the addresses a, b and c in virtual time. A test decides where each of them leads.
type site struct {
	t    *testing.T
	http bool

	mu      sync.Mutex
	servers map[string]*pipePort // a missing address refuses connections
	log     bytes.Buffer
}

// pipePort is a listener on pipes.
type pipePort struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
	stop   func() error
}

func (p *pipePort) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *pipePort) Close() error {
	p.once.Do(func() { close(p.closed) })
	return nil
}

func (*pipePort) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// onEachWire runs a test with Serve and with Handler.
func onEachWire(t *testing.T, test func(*testing.T, *site)) {
	for name, http := range map[string]bool{"rpc": false, "http": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &site{t: t, http: http, servers: map[string]*pipePort{}}
				t.Cleanup(func() { s.kill("a", "b", "c") })
				test(t, s)
			})
		})
	}
}

func (s *site) kill(addrs ...string) {
	for _, addr := range addrs {
		s.mu.Lock()
		p := s.servers[addr]
		delete(s.servers, addr)
		s.mu.Unlock()
		if p != nil {
			require.NoError(s.t, errors.Join(p.stop(), p.Close()))
		}
	}
}

// silence lets an address take no connection, and refuse none.
func (s *site) silence(addr string) *pipePort {
	s.kill(addr)
	p := &pipePort{conns: make(chan net.Conn), closed: make(chan struct{}), stop: func() error { return nil }}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.servers[addr] = p
	return p
}

func (s *site) put(addr string, m *member) *member {
	if s.http {
		s.putHTTP(addr, Handler(m, Insecure()))
		return m
	}
	server, err := rpc.NewServer(rpc.ServerConfig{Insecure: true})
	require.NoError(s.t, err)
	Serve(server, m)
	p := s.silence(addr)
	p.stop = server.Close
	go func() { _ = server.Serve(p) }()
	synctest.Wait()
	return m
}

func (s *site) putHTTP(addr string, h http.Handler) {
	server := &http.Server{Handler: h, ReadHeaderTimeout: time.Minute}
	p := s.silence(addr)
	p.stop = server.Close
	go func() { _ = server.Serve(p) }()
	synctest.Wait()
}

// putOld starts a server that neither names nor checks its cluster, as in release 7.
func (s *site) putOld(addr string, m *member) {
	h := Handler(m, Insecure())
	s.putHTTP(addr, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Del(headerCluster); r.URL.Path == "/status" {
			_, _ = w.Write([]byte(`{"Leader":"x"}`))
			return
		}
		h.ServeHTTP(w, r)
	}))
}

func (s *site) connect(ctx context.Context, addr string) (net.Conn, error) {
	s.mu.Lock()
	p := s.servers[addr[:1]]
	s.mu.Unlock()
	if p != nil {
		own, other := net.Pipe()
		select {
		case p.conns <- other:
			return own, nil
		case <-p.closed:
		case <-ctx.Done():
		}
	}
	return nil, &net.OpError{Op: "dial", Err: errors.New("no connection")}
}

func (s *site) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

// warnings returns the lines of the Client itself, when all requests of a census have ended.
func (s *site) warnings() (lines []string) {
	time.Sleep(5 * time.Second)
	s.mu.Lock()
	defer s.mu.Unlock()
	for line := range strings.Lines(s.log.String()) {
		if strings.Contains(line, `msg="consensus: `) {
			lines = append(lines, line)
		}
	}
	return lines
}

func (s *site) dial() *Client {
	cfg := ClientConfig{Addrs: map[coterie.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}, Insecure: true, Log: slog.New(slog.NewTextHandler(s, nil))}
	if s.http {
		cfg.Addrs = map[coterie.NodeID]string{"a": "http://a:1", "b": "http://b:1", "c": "http://c:1"}
		cfg.HTTP = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			return s.connect(ctx, addr)
		}}}
	}
	c, err := Dial(context.WithValue(s.t.Context(), callopt.DialKey{}, s.connect), cfg)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// requireWrite writes a command, and requires that a cluster applies it. The cluster 0 means that the write must fail.
func requireWrite(t *testing.T, c *Client, cluster uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	result, err := c.Propose(ctx, nil)
	if cluster == 0 {
		require.ErrorIs(t, err, context.DeadlineExceeded, "applied in %x", result)
		return
	}
	require.NoError(t, err)
	require.Equal(t, []byte{byte(cluster)}, result)
}

func TestClientStaysWithTheClusterOfMostAddresses(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		other := s.put("a", memberOf(staging))
		s.put("b", memberOf(production))
		s.put("c", memberOf(production))
		c := s.dial()
		requireWrite(t, c, production)
		require.EqualValues(t, production, c.Status().Cluster)
		s.kill("b", "c")
		requireWrite(t, c, 0)
		s.put("c", memberOf(production))
		requireWrite(t, c, production)
		require.Zero(t, other.writes.Load())
		require.Len(t, s.warnings(), 1)
		require.Regexp(t, `another cluster.*replica=a address=\S*a:1 found=0+bbbb cluster=0+aaaa`, s.warnings()[0])
	})
}

func TestAddressThatLeadsElsewhereAfterAReconnectGetsNoWrite(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		for _, addr := range []string{"a", "b", "c"} {
			s.put(addr, memberOf(production))
		}
		c := s.dial()
		requireWrite(t, c, production)
		require.Empty(t, s.warnings())
		s.put("a", memberOf(staging))
		requireWrite(t, c, production)
		require.Len(t, s.warnings(), 1)
		s.kill("b", "c")
		requireWrite(t, c, 0)
		joining := s.put("a", memberOf(0))
		requireWrite(t, c, 0)
		require.Zero(t, joining.writes.Load())
	})
}

func TestWrongAddressThatWasDownAtDialGetsNoWrite(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.put("a", memberOf(production))
		c := s.dial()
		requireWrite(t, c, production)
		s.kill("a")
		s.put("b", memberOf(staging))
		requireWrite(t, c, 0)
	})
}

func TestClientWarnsIfMostAddressesLaterShowAnotherCluster(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.put("a", memberOf(staging))
		c := s.dial()
		requireWrite(t, c, staging)
		s.put("b", memberOf(production))
		s.put("c", memberOf(production))
		time.Sleep(recheckEvery)
		requireWrite(t, c, staging)
		synctest.Wait()
		require.Len(t, s.warnings(), 2)
	})
}

func TestRedirectToAWrongAddressGetsNoWrite(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.put("b", memberOf(staging))
		for _, addr := range []string{"a", "c"} {
			follower := memberOf(production)
			follower.leader = "b"
			s.put(addr, follower)
		}
		if s.http {
			requireWrite(t, s.dial(), 0)
		} else {
			requireWrite(t, s.dial(), production) // a follower forwards it
		}
	})
}

func TestSilentAddressesDoNotDelayDial(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.silence("a")
		s.put("b", memberOf(production))
		s.put("c", memberOf(production))
		begun := time.Now()
		requireWrite(t, s.dial(), production)
		require.LessOrEqual(t, time.Since(begun), censusPause)

		s.silence("b")
		begun = time.Now()
		c := s.dial()
		require.Zero(t, time.Since(begun))
		requireWrite(t, c, production)
		require.LessOrEqual(t, time.Since(begun), c.cfg.TryTimeout)
		require.Empty(t, s.warnings())
	})
}

func TestWrongAddressDoesNotWinByBeingFirst(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.put("a", memberOf(staging))
		b, c := s.put("b", memberOf(0)), s.put("c", memberOf(0))
		time.AfterFunc(time.Second, func() {
			b.cluster.Store(production)
			c.cluster.Store(production)
		})
		requireWrite(t, s.dial(), production)
	})
}

func TestCallsWaitAfterATie(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.put("a", memberOf(staging))
		s.put("b", memberOf(production))
		c := s.dial()
		requireWrite(t, c, 0)
		require.Len(t, s.warnings(), 2)
		s.put("c", memberOf(production))
		requireWrite(t, c, production)
	})
}

func TestClientTakesTheIdentityOfAClusterThatBootstrapsAfterDial(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		a := s.put("a", memberOf(0))
		c := s.dial()
		require.Empty(t, s.warnings())
		a.cluster.Store(production)
		require.EqualValues(t, production, c.Status().Cluster)
		_, err := c.ProposeAs(t.Context(), Tag{1, 1, 1}, nil)
		require.NoError(t, err)
		s.kill("a")
		s.put("b", memberOf(staging))
		requireWrite(t, c, 0)
	})
}

func TestClientFollowsAReplacedCluster(t *testing.T) {
	for _, replaced := range [][]string{{"a", "b", "c"}, {"b", "c"}, {"b"}} {
		onEachWire(t, func(t *testing.T, s *site) {
			for _, addr := range []string{"a", "b", "c"} {
				s.put(addr, memberOf(production))
			}
			c := s.dial()
			requireWrite(t, c, production)
			synctest.Wait()
			s.silence("a")
			s.kill("b", "c")
			if len(replaced) == 2 { // a node of the previous cluster runs on
				stale := memberOf(production)
				stale.lost = true
				s.put("a", stale)
			}
			for _, addr := range replaced {
				s.put(addr, memberOf(restored))
			}
			requireWrite(t, c, restored)
			require.Contains(t, strings.Join(s.warnings(), ""), "the client follows it")
		})
	}
}

func TestClientFollowsARestoreAtAnAddressThatWasDownAtDial(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.put("a", memberOf(production))
		c := s.dial()
		requireWrite(t, c, production)
		s.kill("a")
		s.put("b", memberOf(production))
		requireWrite(t, c, production)
		s.put("b", memberOf(restored))
		requireWrite(t, c, restored)
	})
}

func TestServersOfRelease7PassAndVoteAfterTheirUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, http: true, servers: map[string]*pipePort{}}
		t.Cleanup(func() { s.kill("a", "b", "c") })
		s.putOld("a", memberOf(production))
		s.put("b", memberOf(staging))
		s.putOld("c", memberOf(production))
		c := s.dial()
		requireWrite(t, c, production)
		s.put("a", memberOf(production))
		s.put("c", memberOf(production))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Read(ctx, nil) // it finds the upgrade
		require.NoError(t, err)
		synctest.Wait()
		requireWrite(t, c, production)
	})
}

// Release 7 names none.
func TestRequestThatNamesNoClusterPasses(t *testing.T) {
	onEachWire(t, func(t *testing.T, s *site) {
		s.put("a", memberOf(production))
		_, err := s.dial().ask(t.Context(), "a", ask{verb: verbPropose, tag: Tag{1, 1, 1}})
		require.NoError(t, err)
	})
}
