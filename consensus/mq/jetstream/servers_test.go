package jetstream_test

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/consensus/mq/jetstream"
)

const timeout = 30 * time.Second // for an event that must come

// The tests mostly wait for deadlines of the servers, so more of them run at a time than the machine has cores.
func TestMain(m *testing.M) {
	check(flag.Set("test.parallel", "6"))
	m.Run()
}

// servers is one NATS server or a cluster, in this process and on the loopback interface. Each start picks free ports.
type servers struct {
	options []server.Options
	running []atomic.Pointer[server.Server] // nil while the server is down
}

func startServers(t *testing.T, count int, base *server.Options) *servers {
	s := &servers{options: make([]server.Options, count), running: make([]atomic.Pointer[server.Server], count)}
	var routes []string
	for i := range count {
		routes = append(routes, s.relayRoutes(t, i))
	}
	for i := range count {
		o := &s.options[i]
		if base != nil {
			*o = *base.Clone()
		}
		o.ServerName, o.Host, o.Port = fmt.Sprint("n", i), "127.0.0.1", server.RANDOM_PORT
		o.JetStream, o.StoreDir, o.NoSigs = true, t.TempDir(), true
		if count > 1 {
			o.Cluster = server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: server.RANDOM_PORT, Advertise: routes[i]}
			o.Routes = server.RoutesFromStr("nats://" + strings.Join(routes, ",nats://"))
		}
		t.Cleanup(func() { s.stop(i) })
		s.start(t, i)
	}
	require.Eventually(t, func() bool {
		for i := range count {
			if count == 1 || len(s.running[i].Load().JetStreamClusterPeers()) == count { // only the leader lists them
				return true
			}
		}
		return false
	}, timeout, 20*time.Millisecond, "the cluster has no leader")
	return s
}

// relayRoutes returns an address for the routes to a server. The address exists before the server, and outlasts its restarts.
func (s *servers) relayRoutes(t *testing.T, i int) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := s.dial(i, func(running *server.Server) net.Addr { return running.ClusterAddr() })
			if err != nil {
				_ = in.Close()
				continue
			}
			go pipe(in, out)
			go pipe(out, in)
		}
	}()
	return l.Addr().String()
}

func (s *servers) dial(i int, address func(*server.Server) net.Addr) (net.Conn, error) {
	if running := s.running[i].Load(); running != nil {
		if a, _ := address(running).(*net.TCPAddr); a != nil {
			return net.Dial("tcp", a.String())
		}
	}
	return nil, net.ErrClosed
}

// Dial connects a client to any running server.
func (s *servers) Dial(_, _ string) (conn net.Conn, err error) {
	for _, i := range mathrand.Perm(len(s.running)) {
		if conn, err = s.dial(i, (*server.Server).Addr); err == nil {
			break
		}
	}
	return conn, err
}

func (s *servers) start(t *testing.T, i int) {
	running, err := server.NewServer(s.options[i].Clone())
	require.NoError(t, err)
	running.Start()
	ready := running.ReadyForConnections(timeout)
	s.running[i].Store(running)
	require.True(t, ready)
}

func (s *servers) stop(i int) {
	if running := s.running[i].Swap(nil); running != nil {
		running.Shutdown()
		running.WaitForShutdown()
	}
}

// connect opens a connection to one of the servers.
func (s *servers) connect(t *testing.T, l link) natsjs.JetStream {
	l.servers = s
	conn, err := nats.Connect(s.running[0].Load().ClientURL(),
		nats.SetCustomDialer(l), nats.Timeout(timeout), nats.MaxReconnects(-1), nats.ReconnectWait(20*time.Millisecond))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	js, err := natsjs.New(conn)
	require.NoError(t, err)
	return js
}

// rig is a Broker with a Prefix of its own, and the connection of an operator.
type rig struct {
	*require.Assertions
	*jetstream.Broker
	t       *testing.T
	ctx     context.Context
	servers *servers
	cfg     jetstream.Config
	js      natsjs.JetStream
}

func (s *servers) rig(t *testing.T) *rig {
	ctx, cancel := context.WithTimeout(t.Context(), 3*timeout)
	t.Cleanup(cancel)
	js := s.connect(t, link{})
	r := rig{Assertions: require.New(t), t: t, ctx: ctx, servers: s, js: js}
	return r.with(jetstream.Config{JetStream: js, Prefix: rand.Text()})
}

// single returns a rig on a server of its own.
func single(t *testing.T) *rig {
	t.Parallel()
	return startServers(t, 1, nil).rig(t)
}

// with returns a rig with another Broker.
func (r *rig) with(cfg jetstream.Config) *rig {
	b, err := jetstream.New(r.ctx, cfg)
	r.NoError(err)
	other := *r
	other.Broker, other.cfg = b, cfg
	return &other
}

// through returns a rig with the same queues, whose Broker connects through the link.
func (r *rig) through(l link, timeout time.Duration) *rig {
	cfg := r.cfg
	cfg.JetStream, cfg.Timeout = r.servers.connect(r.t, l), timeout
	return r.with(cfg)
}

// queue declares the queue "q" for the topic "t".
func (r *rig) queue(q mq.Queue) {
	q.Name, q.Topics = "q", []string{"t"}
	r.NoError(r.Declare(r.ctx, q))
}

// log declares the log "l" for the topic "t".
func (r *rig) log(l mq.Log) {
	l.Name, l.Topics = "l", []string{"t"}
	r.NoError(r.Declare(r.ctx, l))
}

func (r *rig) publish(bodies ...string) {
	for _, body := range bodies {
		r.NoError(mq.Publish(r.ctx, r, mq.Message{Topic: "t", Body: []byte(body)}))
	}
}

func (r *rig) take(queue, body string) mq.Delivery {
	deliveries, err := r.Take(r.ctx, mq.Take{Queue: queue, Wait: timeout})
	r.NoError(err)
	r.Len(deliveries, 1)
	r.Equal(body, string(deliveries[0].Body))
	return deliveries[0]
}

func (r *rig) ack(d mq.Delivery) error {
	_, err := r.Commit(r.ctx, mq.Batch{Ack: []mq.Delivery{d}})
	return err
}

func (r *rig) retry(retry mq.Retry) error {
	_, err := r.Commit(r.ctx, mq.Batch{Retry: []mq.Retry{retry}})
	return err
}

func (r *rig) depth(name string) int {
	info, err := r.Inspect(r.ctx, name)
	r.NoError(err)
	return info.Depth
}

// stream returns the stream of a queue, or of the first partition of a log.
func (r *rig) stream(name string) string { return jetstream.StreamName(r.Broker, name) }

// deleteStreams spares a shared cluster the heartbeats of the rig's streams. A failure only costs time.
func (r *rig) deleteStreams() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), time.Second)
	defer cancel()
	for name := range r.js.StreamNames(ctx).Name() {
		if strings.HasPrefix(name, r.cfg.Prefix) {
			_ = r.js.DeleteStream(ctx, name)
		}
	}
}

// link is a connection with hooks. A hook may block.
type link struct {
	net.Conn
	servers  *servers
	sending  func(data []byte) (lose bool)
	received func(data []byte)
}

func (l link) Dial(network, address string) (_ net.Conn, err error) {
	l.Conn, err = l.servers.Dial(network, address)
	return &l, err // the client compares connections
}

func (l link) Write(p []byte) (int, error) {
	if l.sending != nil && l.sending(p) {
		return len(p), nil
	}
	return l.Conn.Write(p)
}

func (l link) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if l.received != nil {
		l.received(p[:n])
	}
	return n, err
}
