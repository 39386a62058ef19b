package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

const longestWait = 30 * time.Second

var ids = []coterie.NodeID{"a", "b", "c"}

// The tests mostly wait for the first election of their clusters, so more of them can run at once than there are cores.
func TestMain(m *testing.M) {
	flag.Set("test.parallel", "16") // the command line overrides it
	m.Run()
}

// cluster is three nodes on sockets and directories, with the settings of the real program.
type cluster struct {
	t         *testing.T
	ctx       context.Context
	dir       string
	peers     map[coterie.NodeID]string
	listeners map[coterie.NodeID]net.Listener // for the first start of each node
	nodes     map[coterie.NodeID]*member
	adjust    func(*config) // may be nil
	scheme    string
	client    *http.Client
	network   sync.RWMutex // while it is locked, no byte passes any connection
}

type member struct {
	*service
	stop func() error // waits for the shutdown, and returns the error of run
}

// newCluster starts no node.
func newCluster(t *testing.T) *cluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), longestWait)
	t.Cleanup(cancel)
	c := &cluster{
		t: t, ctx: ctx, dir: t.TempDir(), scheme: "http",
		peers: map[coterie.NodeID]string{}, listeners: map[coterie.NodeID]net.Listener{}, nodes: map[coterie.NodeID]*member{},
		// A client with a pool may open a spare connection, for which http.Server.Shutdown waits 5 s.
		client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}},
	}
	for _, id := range ids {
		listener := listen(t)
		t.Cleanup(func() { listener.Close() })
		c.listeners[id] = listener
		c.peers[id] = listener.Addr().String()
	}
	return c
}

var lastPort atomic.Int32

// listen takes a port below those that the system assigns. Otherwise another test could get the port while its node restarts.
func listen(t *testing.T) net.Listener {
	t.Helper()
	var err error
	for range 100 {
		var listener net.Listener
		if listener, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", 2000+(os.Getpid()*100+int(lastPort.Add(1)))%8000)); err == nil {
			return listener
		}
	}
	t.Fatal(err)
	return nil
}

// version makes the state machine of one version of the program.
type version interface {
	NewMachine() (coterie.StateMachine, error)
}

func (c *cluster) startAll(v version) {
	for _, id := range ids {
		c.start(id, v)
	}
	for _, id := range ids {
		c.waitReady(id)
	}
}

func (c *cluster) start(id coterie.NodeID, v version) {
	require.NoError(c.t, c.tryStart(id, v))
}

func (c *cluster) tryStart(id coterie.NodeID, v version) error {
	cfg := config{
		ID: id, Dir: filepath.Join(c.dir, string(id)), Peers: c.peers, Secret: "the secret\n",
		Machine: newMachine(c.t, v), API: addAPI, Log: slog.New(slog.NewTextHandler(c.t.Output(), nil)).With("at", id),
	}
	if c.adjust != nil {
		c.adjust(&cfg)
	}
	s, err := newService(cfg)
	if err != nil {
		return err
	}
	listener := c.listeners[id]
	delete(c.listeners, id)
	if listener == nil {
		listener, err = net.Listen("tcp", c.peers[id])
		require.NoError(c.t, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.run(ctx, gatedListener{listener, &c.network}) }()
	m := &member{service: s, stop: sync.OnceValue(func() error {
		cancel()
		return <-done
	})}
	c.t.Cleanup(func() { m.stop() })
	c.nodes[id] = m
	return nil
}

func (c *cluster) leader() coterie.NodeID {
	id, err := c.nodes["a"].node.WaitLeader(c.ctx)
	require.NoError(c.t, err)
	return id
}

func (c *cluster) waitReady(id coterie.NodeID) {
	c.eventually(func() bool {
		status, _ := c.send(id, "GET /ready", "")
		return status == http.StatusOK
	}, "node %s does not become ready", id)
}

func (c *cluster) eventually(condition func() bool, message ...any) {
	require.Eventually(c.t, condition, longestWait, 2*time.Millisecond, message...)
}

func (c *cluster) request(id coterie.NodeID, route string, body io.Reader) *http.Request {
	method, path, _ := strings.Cut(route, " ")
	r, err := http.NewRequestWithContext(c.ctx, method, c.scheme+"://"+c.peers[id]+path, body)
	assert.NoError(c.t, err)
	return r
}

// send returns the status and the text of the response, or 0 and the text of the error.
func (c *cluster) send(id coterie.NodeID, route, body string) (int, string) {
	reply, err := c.client.Do(c.request(id, route, strings.NewReader(body)))
	if err != nil {
		return 0, err.Error()
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil {
		return 0, err.Error()
	}
	return reply.StatusCode, strings.TrimSpace(string(text))
}

// expect wants the status 200.
func (c *cluster) expect(id coterie.NodeID, route, body, want string) {
	c.t.Helper()
	status, text := c.send(id, route, body)
	assert.Equal(c.t, http.StatusOK, status, "%s at %s", route, id)
	assert.Equal(c.t, want, text, "%s at %s", route, id)
}

// load sends deposits to each node, into the account with the node's name. Each of them must succeed.
type load struct {
	c            *cluster
	acknowledged map[coterie.NodeID]*atomic.Int64
	stops        map[coterie.NodeID]func()
}

func (c *cluster) startLoad() *load {
	l := &load{c: c, acknowledged: map[coterie.NodeID]*atomic.Int64{}, stops: map[coterie.NodeID]func(){}}
	for _, id := range ids {
		l.acknowledged[id] = new(atomic.Int64)
	}
	for _, id := range ids {
		l.resume(id)
	}
	l.waitForWrites()
	return l
}

func (l *load) resume(id coterie.NodeID) {
	var stopped atomic.Bool
	var writers sync.WaitGroup
	for range 2 {
		writers.Go(func() {
			for !stopped.Load() {
				status, text := l.c.send(id, "POST /deposit", fmt.Sprintf(`{"to": %q, "cents": 1}`, id))
				if !assert.Equal(l.c.t, http.StatusOK, status, "a write at %s: %s", id, text) {
					return
				}
				l.acknowledged[id].Add(1)
				time.Sleep(2 * time.Millisecond) // limits the rate, so that the connections do not use up the ports
			}
		})
	}
	l.stops[id] = func() {
		stopped.Store(true)
		writers.Wait()
	}
	l.c.t.Cleanup(l.stops[id])
}

// pause takes a node out of the load, as a load balancer does before the node stops.
func (l *load) pause(id coterie.NodeID) {
	l.stops[id]()
	delete(l.stops, id)
}

// waitForWrites waits until each node under load has acknowledged some more writes.
func (l *load) waitForWrites() {
	for id := range l.stops {
		target := l.acknowledged[id].Load() + 5
		l.c.eventually(func() bool { return l.acknowledged[id].Load() >= target || l.c.t.Failed() }, "no writes at %s", id)
	}
}

// finish stops the load, and compares the balances at each node that was under load with the acknowledged writes.
func (l *load) finish() {
	for _, stop := range l.stops {
		stop()
	}
	for id := range l.stops {
		for account, sum := range l.acknowledged {
			l.c.expect(id, "GET /accounts/"+string(account), "", fmt.Sprint(sum.Load()))
		}
	}
}

// gatedListener holds the traffic back while the gate is locked. No connection closes, as in a real partition.
type gatedListener struct {
	net.Listener
	gate *sync.RWMutex
}

func (l gatedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return gatedConn{conn, l.gate.RLocker()}, nil
}

type gatedConn struct {
	net.Conn
	gate sync.Locker
}

func (c gatedConn) Read(p []byte) (int, error) {
	defer c.pass()
	return c.Conn.Read(p)
}

func (c gatedConn) Write(p []byte) (int, error) {
	c.pass()
	return c.Conn.Write(p)
}

func (c gatedConn) pass() {
	c.gate.Lock()
	defer c.gate.Unlock()
}
