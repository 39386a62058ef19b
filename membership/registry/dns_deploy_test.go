package registry

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/transport/rpc"
)

// deployment is a DNS name and the pods behind it, in memory.
type deployment struct {
	HostResolver
	pods sync.Map // of *pod, by address

	mu      sync.Mutex
	hosts   []string
	err     error
	lookups int
}

// pod is a listener in memory.
type pod struct {
	net.Listener
	conns  chan net.Conn
	closed context.Context
	close  func()
}

func (p *pod) Addr() net.Addr { return &net.TCPAddr{} }
func (p *pod) Close() error   { p.close(); return nil }

func (p *pod) Accept() (net.Conn, error) {
	select {
	case conn := <-p.conns:
		return conn, nil
	case <-p.closed.Done():
		return nil, net.ErrClosed
	}
}

func (d *deployment) LookupHost(context.Context, string) ([]string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lookups++
	return d.hosts, d.err
}

// publish changes the response of DNS, and returns the number of lookups since the last change.
func (d *deployment) publish(err error, hosts ...string) (lookups int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	lookups = d.lookups
	d.hosts, d.err, d.lookups = hosts, err, 0
	return lookups
}

func (d *deployment) start(t *testing.T, host string) *rpc.Server {
	server, err := rpc.NewServer(rpc.ServerConfig{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = server.Close() })
	rpc.Handle(server, "host", func(context.Context, string) (string, error) { return host, nil })
	p := &pod{conns: make(chan net.Conn)}
	p.closed, p.close = context.WithCancel(context.Background())
	d.pods.Store(host+":80", p)
	go func() { _ = server.Serve(p) }()
	return server
}

func (d *deployment) dial(_ context.Context, addr string) (net.Conn, error) {
	p, _ := d.pods.Load(addr)
	near, far := net.Pipe()
	select {
	case p.(*pod).conns <- far:
		return near, nil
	case <-p.(*pod).closed.Done():
		return nil, errors.New("connection refused")
	}
}

// deploy runs a test with the server "old", which the client has used for two seconds. The function call returns the server that answers.
func deploy(t *testing.T, test func(t *testing.T, d *deployment, old *rpc.Server, call func() string)) {
	synctest.Test(t, func(t *testing.T) {
		d := &deployment{hosts: []string{"old"}}
		old := d.start(t, "old")
		servers := Servers(newDNS(t, DNSConfig{Resolver: d}), Query{Service: "orders.test.:80"})
		client, err := rpc.NewClient(rpc.ClientConfig{Servers: servers, DialAddr: d.dial})
		require.NoError(t, err)
		defer client.Close()
		call := func() string {
			host, _ := rpc.Call[string, string](t.Context(), client, "host", "")
			return host
		}
		require.Equal(t, "old", call())
		time.Sleep(2 * time.Second)
		require.Equal(t, 1, d.publish(nil, "old"), "a healthy service gets no extra lookup")
		test(t, d, old, call)
	})
}

func TestClientLooksTheNameUpWhenItLosesAServer(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment, old *rpc.Server, call func() string) {
		d.start(t, "new")
		d.publish(nil, "new")
		require.NoError(t, old.Shutdown(t.Context()))
		synctest.Wait()
		require.Equal(t, "new", call())
		time.Sleep(time.Minute)
		require.LessOrEqual(t, d.publish(nil), 8, "the usual interval applies again")
	})
}

func TestClientLooksUpEachSecondWhileNoServerAnswers(t *testing.T) {
	for _, meanwhile := range [][]string{{"old"}, nil} {
		deploy(t, func(t *testing.T, d *deployment, old *rpc.Server, call func() string) {
			d.publish(nil, meanwhile...)
			require.NoError(t, old.Close())
			for began := time.Now(); time.Since(began) < 33*time.Second; time.Sleep(10 * time.Millisecond) {
				require.Empty(t, call())
			}
			d.start(t, "new")
			require.InDelta(t, 35, d.publish(nil, "new"), 4)
			time.Sleep(minRefresh + time.Millisecond)
			require.Equal(t, "new", call())
		})
	}
}

func TestFailingDNSGetsNoExtraLookups(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment, old *rpc.Server, _ func() string) {
		d.publish(&net.DNSError{IsTemporary: true})
		require.NoError(t, old.Close())
		time.Sleep(time.Minute)
		require.Less(t, d.publish(nil), 35)
	})
}
