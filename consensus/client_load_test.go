package consensus

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/testkit"
	"github.com/coterie-go/coterie/transport/rpc"
)

// thinPort is a listener in memory. Its connections share 1 MiB a second towards the server.
type thinPort struct {
	*testkit.Pipes
	turn  chan struct{} // full while a connection uses the link
	bytes atomic.Int64
}

func (p *thinPort) Accept() (net.Conn, error) {
	conn, err := p.Pipes.Accept()
	return thinConn{conn, p}, err
}

type thinConn struct {
	net.Conn
	port *thinPort
}

func (c thinConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 16<<10)])
	c.port.turn <- struct{}{}
	time.Sleep(time.Duration(n) * time.Second >> 20)
	<-c.port.turn
	c.port.bytes.Add(int64(n))
	return n, err
}

// The clients of embed.Dial use this path too.
func TestWritesOverRPCCrossASaturatedLinkOnce(t *testing.T) {
	const load = 10 << 20
	for _, writers := range []int{4, 64} {
		synctest.Test(t, func(t *testing.T) {
			port := &thinPort{Pipes: testkit.NewPipes(), turn: make(chan struct{}, 1)}
			server, err := rpc.NewServer(rpc.ServerConfig{})
			require.NoError(t, err)
			Serve(server, scripted{})
			go func() { _ = server.Serve(port) }()
			c := dialHosts(t, func(http.ResponseWriter, *http.Request) {})
			c.rpc["a"], err = rpc.NewClient(rpc.ClientConfig{Dial: port.Dial})
			require.NoError(t, err)
			c.nodes = c.nodes[:1]

			ctx, cancel := context.WithTimeout(t.Context(), 12*time.Second)
			defer cancel()
			var all sync.WaitGroup
			for range writers {
				all.Go(func() { assert.NoError(t, proposeOnce(ctx, c, load/writers)) })
			}
			all.Wait()
			assert.Less(t, port.bytes.Load(), int64(load+load/100))
			require.NoError(t, c.Close())
			require.NoError(t, server.Close())
		})
	}
}

func proposeOnce(ctx context.Context, c *Client, bytes int) error {
	return retry(ctx, func() error {
		_, err := c.ProposeAs(ctx, Tag{Session: 1, Seq: 1, Low: 1}, make([]byte, bytes))
		return err
	})
}

// The writes of other clients keep the leader's links busy for 5 s.
func TestShortWritesOutlastAQueueAtTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var attempts, queue atomic.Int64
		c := dialHosts(t, func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/propose" {
				attempts.Add(1)
				select {
				case <-time.After(time.Duration(queue.Load())):
				case <-r.Context().Done():
				}
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		queue.Store(int64(5 * time.Second))
		for range 10 {
			require.NoError(t, proposeOnce(ctx, c, 10))
		}
		require.EqualValues(t, 12, attempts.Load(), "only the first write is repeated")
		queue.Store(0)
		for range maxDoublings {
			require.NoError(t, proposeOnce(ctx, c, 10))
		}
		require.Zero(t, c.load)
	})
}

func TestLongWriteLeavesAFailedLeaderWithinTryTimeout(t *testing.T) {
	for _, fault := range []string{"silent", "stuck disk"} {
		synctest.Test(t, func(t *testing.T) {
			var failed atomic.Bool
			c := dialHosts(t, func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Host == "b":
					_ = json.NewEncoder(w).Encode(coterie.Status{ID: "b", Leader: "b", Term: 2})
				case failed.Load() && (fault == "silent" || r.URL.Path != "/status"):
					<-r.Context().Done()
				default:
					_ = json.NewEncoder(w).Encode(coterie.Status{ID: "a", Leader: "a", Term: 1})
				}
			})
			failed.Store(true)
			began := time.Now()
			_, err := c.ProposeAs(t.Context(), Tag{Session: 1, Seq: 1, Low: 1}, make([]byte, 1<<20))
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome, fault)
			require.LessOrEqual(t, time.Since(began), c.cfg.TryTimeout, fault)
			require.EqualValues(t, "b", c.target, fault)
		})
	}
}
