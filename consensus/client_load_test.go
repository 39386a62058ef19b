package consensus

import (
	"context"
	"encoding/json"
	"math"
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

// thinPort is a listener in memory. Its connections share 1 MiB a second, in both directions together.
type thinPort struct {
	*testkit.Pipes
	turn  chan struct{} // full while a connection uses the link
	bytes atomic.Int64
}

const packetBytes = 16 << 10

func (p *thinPort) Accept() (net.Conn, error) {
	conn, err := p.Pipes.Accept()
	return thinConn{conn, p}, err
}

func (p *thinPort) Dial(ctx context.Context) (net.Conn, error) {
	conn, err := p.Pipes.Dial(ctx)
	return thinConn{conn, p}, err
}

type thinConn struct {
	net.Conn
	port *thinPort
}

func (c thinConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), packetBytes)])
	c.port.turn <- struct{}{}
	time.Sleep(time.Duration(n) * time.Second >> 20)
	<-c.port.turn
	c.port.bytes.Add(int64(n))
	return n, err
}

// longResults is a replica whose reads return so many bytes.
type longResults struct {
	scripted
	bytes int
}

func (r longResults) Read(context.Context, []byte) ([]byte, error) { return make([]byte, r.bytes), nil }

// overThinLink makes calls at once over rpc, as embed.Dial does. It returns the bytes that have crossed the link.
func overThinLink(t *testing.T, replica Replica, calls int, call func(context.Context, *Client) error) (bytes int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		port := newThinPort()
		server, err := rpc.NewServer(rpc.ServerConfig{})
		require.NoError(t, err)
		Serve(server, replica)
		go func() { _ = server.Serve(port) }()
		defer server.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
		defer cancel()
		c := dialHosts(t, func(http.ResponseWriter, *http.Request) {})
		c.rpc["a"], err = rpc.NewClient(rpc.ClientConfig{Dial: port.Dial})
		require.NoError(t, err)
		c.nodes = c.nodes[:1]
		var all sync.WaitGroup
		for range calls {
			all.Go(func() { assert.NoError(t, call(ctx, c)) })
		}
		all.Wait()
		bytes = int(port.bytes.Load())
	})
	return bytes
}

const offered = 10 << 20

func TestWritesOverRPCCrossASaturatedLinkOnce(t *testing.T) {
	for _, writers := range []int{4, 64} {
		bytes := overThinLink(t, scripted{}, writers, func(ctx context.Context, c *Client) error { return proposeOnce(ctx, c, offered/writers) })
		require.Less(t, bytes, offered+offered/100, writers)
	}
}

// busyLeader is a replica whose links are full of the writes of other clients.
type busyLeader struct{ scripted }

func (busyLeader) ProposeAs(ctx context.Context, _ Tag, _ []byte) ([]byte, error) {
	select {
	case <-time.After(20 * time.Second):
		return nil, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestLongWriteOverRPCOutlastsTheWritesOfOtherClients(t *testing.T) {
	const size = 64 << 10
	bytes := overThinLink(t, busyLeader{}, 1, func(ctx context.Context, c *Client) error { return proposeOnce(ctx, c, size) })
	require.Less(t, bytes, 2*size)
}

func TestReadsOverRPCCrossASaturatedLinkOnce(t *testing.T) {
	const readers = 64
	bytes := overThinLink(t, longResults{bytes: offered / readers}, readers, func(ctx context.Context, c *Client) error {
		_, err := c.Read(ctx, nil)
		return err
	})
	require.Less(t, bytes, offered+offered/100)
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

// Replica a never responds to the long request, and b is silent. Only c tells that the cluster has gone on.
func TestLongRequestLeavesAFailedReplicaWithinTryTimeout(t *testing.T) {
	for fault, status := range map[string]*coterie.Status{
		"silent":              nil,
		"replaced leader":     {ID: "a", Leader: "a", Term: 1, Applied: 9},
		"resigned leader":     {ID: "a", Term: 1, Applied: 9},
		"follower is cut off": {ID: "a", Term: 2, Applied: 9},
		"follower is stuck":   {ID: "a", Leader: "c", Term: 2, Applied: 8},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := dialThree(t, status, coterie.Status{ID: "c", Leader: "c", Term: 2, Applied: 9})
			began := time.Now()
			_, err := c.ProposeAs(t.Context(), Tag{Session: 1, Seq: 1, Low: 1}, make([]byte, 1<<20))
			require.ErrorIs(t, err, coterie.ErrUnknownOutcome, fault)
			require.LessOrEqual(t, time.Since(began), c.cfg.TryTimeout, fault)
			require.EqualValues(t, "b", c.target, fault)
		})
	}
}

func TestLongRequestStaysAtALeaderThatOthersFollow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialThree(t, &coterie.Status{ID: "a", Leader: "a", Term: 2, Applied: 9}, coterie.Status{ID: "c", Leader: "a", Term: 2, Applied: 9})
		began := time.Now()
		_, err := c.ProposeAs(t.Context(), Tag{Session: 1, Seq: 1, Low: 1}, make([]byte, 1<<20))
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.Equal(t, c.cfg.TryTimeout+32*time.Second, time.Since(began))
	})
}

// dialThree returns a Client that asks replica a first. The replicas give these statuses, and respond to nothing else.
func dialThree(t *testing.T, ofA *coterie.Status, ofC coterie.Status) *Client {
	statuses := map[string]*coterie.Status{"a": ofA, "c": &ofC}
	c := mustDial(t, ClientConfig{
		Addrs: map[coterie.NodeID]string{"a": "http://a", "b": "http://b", "c": "http://c"},
		HTTP: &http.Client{Transport: hosts(func(w http.ResponseWriter, r *http.Request) {
			if status := statuses[r.URL.Host]; status != nil && r.URL.Path == "/status" {
				_ = json.NewEncoder(w).Encode(status)
				return
			}
			<-r.Context().Done()
		})},
	})
	<-c.startCensus(t.Context()).decided // it chooses the target
	aimAt(c, "a")
	return c
}

func TestTryTimeoutMayBeTheLongestDuration(t *testing.T) {
	addr, _ := serveRPC(t, scripted{}, rpc.ServerConfig{}, nil)
	c := mustDial(t, ClientConfig{Addrs: map[coterie.NodeID]string{"a": addr}, TryTimeout: math.MaxInt64})
	for _, bytes := range []int{10, 1 << 20} {
		_, err := c.ProposeAs(t.Context(), Tag{Session: 1, Seq: 1, Low: 1}, make([]byte, bytes))
		require.NoError(t, err, bytes)
	}
}

func TestSlowTokenDoesNotDelayAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var silent atomic.Bool
		c := dialHosts(t, func(_ http.ResponseWriter, r *http.Request) {
			if silent.Load() && r.URL.Host == "a" {
				<-r.Context().Done()
			}
		})
		issuing := c.cfg.TryTimeout * 3 / 2
		c.cfg.Token = func(ctx context.Context) (string, error) {
			select {
			case <-time.After(issuing):
			case <-ctx.Done():
			}
			return "slow", ctx.Err()
		}
		require.NoError(t, proposeOnce(t.Context(), c, 10))
		assert.Zero(t, c.load, "the wait for a token is not a sign of a saturated link")
		silent.Store(true)
		began := time.Now()
		_, err := c.ProposeAs(t.Context(), Tag{Session: 1, Seq: 2, Low: 1}, make([]byte, 1<<20))
		require.ErrorIs(t, err, coterie.ErrUnknownOutcome)
		require.LessOrEqual(t, time.Since(began), issuing+c.cfg.TryTimeout)
	})
}
