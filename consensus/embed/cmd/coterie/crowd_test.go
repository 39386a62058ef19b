//go:build linux

package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/embed"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

const crowdSize, crowdValueBytes = 1000, 1_000_000

// crowdedNode starts a single node in its own process.
func crowdedNode(t *testing.T) *node {
	n := newNodes(t, "a")[0]
	n.process = true
	n.serve("-dir", n.dir)
	n.retry("put", "other", "x")
	return n
}

// narrowDialer has a small buffer and small segments, which keep the kernel from taking a whole response.
func narrowDialer(t *testing.T) *net.Dialer {
	return &net.Dialer{Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) {
			assert.NoError(t, syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 32<<10))
			assert.NoError(t, syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, 1400))
		})
	}}
}

// send makes a request on its own connection.
func send(t *testing.T, n *node, target string) *bufio.Reader {
	conn, err := narrowDialer(t).DialContext(context.Background(), "tcp", n.http)
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	require.NoError(t, conn.SetDeadline(time.Now().Add(2*time.Minute)))
	_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: localhost\r\n\r\n", target)
	require.NoError(t, err)
	return bufio.NewReader(conn)
}

// openWatches returns when each watch has begun.
func openWatches(t *testing.T, n *node, count int) (bodies []io.Reader) {
	for range count {
		response, err := http.ReadResponse(send(t, n, "/v1/watch?key=config"), nil) //nolint:bodyclose // send closes the connection
		require.NoError(t, err)
		require.Equal(t, http.StatusOK, response.StatusCode)
		bodies = append(bodies, response.Body)
	}
	return bodies
}

// writeMeanwhile writes another key until stop. The writer is a process of its own, or it would wait behind the readers of the test.
func writeMeanwhile(t *testing.T, n *node) (stop func() (slowest time.Duration)) {
	const script = `while [ ! -e "$1" ]; do curl -sSf -o /dev/null -w '%{time_total}s\n' -X PUT -d x "http://$0/v1/kv/other" || exit; done`
	end := filepath.Join(t.TempDir(), "end")
	var times strings.Builder
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script, n.http, end)
	cmd.Stdout, cmd.Stderr = &times, os.Stderr
	require.NoError(t, cmd.Start())
	return func() (slowest time.Duration) {
		require.NoError(t, os.WriteFile(end, nil, 0o600))
		require.NoError(t, cmd.Wait())
		require.NotEmpty(t, times.String())
		for text := range strings.FieldsSeq(times.String()) {
			took, err := time.ParseDuration(text)
			require.NoError(t, err)
			slowest = max(slowest, took)
		}
		return slowest
	}
}

// requireCalm writes another key while each second reader takes a value. The other readers stall.
func requireCalm(t *testing.T, n *node, readers []io.Reader, maxMiB int, begin func()) {
	var all errgroup.Group
	for i := 0; i < len(readers); i += 2 {
		all.Go(func() error {
			_, err := io.CopyN(io.Discard, readers[i], crowdValueBytes)
			return err
		})
	}
	begun, stop := time.Now(), writeMeanwhile(t, n)
	begin()
	require.NoError(t, all.Wait())
	slowest := stop()
	memory := peakMiB(t, n.pid)
	t.Logf("%d MiB of memory; the delivery took %v, and the slowest write %v", memory, time.Since(begun), slowest)
	assert.Less(t, memory, maxMiB)
	assert.Less(t, slowest, time.Second)
}

// serveWithin starts a node without peers, but with a port, in a process that may open so many files.
func serveWithin(t *testing.T, descriptors int) *node {
	n := newNodes(t, "a")[0]
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprint("ulimit -n ", descriptors, ` && exec "$@"`), "sh", self,
		"serve", "-http", n.http, "-id", "a", "-dir", n.dir, "-peers", "a="+n.peer, "-found", "-raft-log-bytes", "1MiB")
	cmd.Env, cmd.Stderr = append(os.Environ(), asCommand+"=1"), &n.log
	_, err = cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	n.retry("put", "other", "x")
	return n
}

func TestNodeKeepsDescriptorsForItsLog(t *testing.T) {
	testsize.Long(t)
	const descriptors = 128
	n := serveWithin(t, descriptors)
	rejected := 0
	for range descriptors {
		response, err := http.ReadResponse(send(t, n, "/v1/watch?key=config"), nil) //nolint:bodyclose // send closes the connection
		require.NoError(t, err)
		if response.StatusCode == http.StatusTooManyRequests {
			rejected++
		}
	}
	require.Positive(t, rejected)
	for i := range descriptors { // silent connections, and Go clients that have begun their handshake
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", n.peer)
		require.NoError(t, err)
		defer conn.Close()
		_, _ = conn.Write(make([]byte, i%2)) // the node may have closed the connection
	}
	for range 8 { // the log needs new segments and a snapshot
		n.call("put", "other", strings.Repeat("x", 500_000)).ok(t)
	}
	probe, err := http.ReadResponse(send(t, n, "/readyz"), nil)
	require.NoError(t, err)
	defer probe.Body.Close()
	require.Equal(t, http.StatusOK, probe.StatusCode)
	require.Contains(t, n.call("health").out, "the limit of connections")
	await(t, func() (bool, any) { return strings.Contains(n.log.String(), "raise the hard limit"), &n.log })
	require.NotContains(t, n.log.String(), "too many open files")
}

func TestSizingOfWatchers(t *testing.T) {
	needTool(t, "sizing")
	n := crowdedNode(t)
	requireCalm(t, n, openWatches(t, n, crowdSize), 512, func() { n.call("put", "config", strings.Repeat("x", crowdValueBytes)).ok(t) })
}

func TestSizingOfGoClients(t *testing.T) {
	needTool(t, "sizing")
	requireCalmGoClients(t.Context(), t, crowdSize, 512)
}

func TestSizingOfGoClientsOnASlowLink(t *testing.T) {
	needTool(t, "sizing")
	link := new(slowLink)
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := narrowDialer(t).DialContext(ctx, "tcp", address)
		return slowConn{conn, link}, err
	}
	// The limit is far below the rule, so that a copy of the value for each waiting client exceeds it.
	requireCalmGoClients(context.WithValue(t.Context(), callopt.DialKey{}, dial), t, 300, 192)
}

// slowLink carries 100 Mbit/s to all its connections together.
type slowLink struct {
	mu   sync.Mutex
	idle time.Time // when it has carried the bytes so far
}

func (l *slowLink) delay(bytes int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	delay := max(time.Until(l.idle), 0) + time.Duration(bytes)*8*time.Second/100e6
	l.idle = time.Now().Add(delay)
	return delay
}

type slowConn struct {
	net.Conn
	link *slowLink
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 8<<10)])
	time.Sleep(c.link.delay(n))
	return n, err
}

func requireCalmGoClients(dialing context.Context, t *testing.T, clients, maxMiB int) {
	n := newNodes(t, "a")[0]
	n.process = true
	n.serve("-id", "a", "-dir", n.dir, "-peers", "a="+n.peer, "-found")
	n.retry("put", "other", "x")
	var readers []io.Reader
	for range clients {
		client, err := embed.Dial(dialing, embed.ClientConfig{Peers: map[coterie.NodeID]string{"a": n.peer}})
		require.NoError(t, err)
		defer client.Close()
		values, w := io.Pipe()
		readers = append(readers, values, nil) // a Go client reads its connection whatever its caller does, so none stalls
		go func() {
			for e, err := range client.KV().Watch(t.Context(), kv.Key("config"), 1) {
				_, _ = w.Write(e.KV.Value)
				w.CloseWithError(err)
				return
			}
		}()
	}
	requireCalm(t, n, readers, maxMiB, func() { n.call("put", "config", strings.Repeat("x", crowdValueBytes)).ok(t) })
}

func TestSizingOfListings(t *testing.T) {
	needTool(t, "sizing")
	// 100 values do not fit the room for responses. Their limit is the rule for sizing.
	for values, maxMiB := range map[int]int{1: 512, 100: 3*(100+64+64) + 256} {
		t.Run(fmt.Sprint("values=", values), func(t *testing.T) {
			n := crowdedNode(t)
			for i := range values {
				n.call("put", fmt.Sprint("config/", i), strings.Repeat("x", crowdValueBytes)).ok(t)
			}
			var readers []io.Reader
			for i := range crowdSize {
				readers = append(readers, send(t, n, fmt.Sprint("/v1/kv?timeout=1m&key=config/", i%values)))
			}
			requireCalm(t, n, readers, maxMiB, func() {})
		})
	}
}

// The rule of docs/operations.md for a connection.
func TestSizingOfAQuietWatch(t *testing.T) {
	needTool(t, "sizing")
	const watches = 4000
	n := crowdedNode(t)
	before := peakMiB(t, n.pid)
	openWatches(t, n, watches)
	time.Sleep(20 * time.Second) // each watch reports its progress several times
	each := (peakMiB(t, n.pid) - before) << 10 / watches
	t.Logf("a quiet watch takes %d KiB", each)
	assert.Less(t, each, 100)
}
