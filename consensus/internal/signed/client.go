package signed

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/internal/httpgate"
	"github.com/coterie-go/coterie/internal/errkind"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/rpc"
)

// maxBody is the most bytes of one request or reply over HTTP.
const maxBody = 16 << 20

// ClientConfig says where the replicas are. It needs Addrs, or Nodes and Ask.
type ClientConfig struct {
	// Addrs are the base URLs at which Serve serves the replicas, for all of them.
	Addrs map[coterie.NodeID]string
	// TLS is for https; default the system's roots and no client certificate.
	TLS *tls.Config
	// Insecure permits http URLs beyond the loopback. Requests then travel unencrypted, and anyone on the way
	// can forge the replies. Without it, Dial fails for such a URL.
	Insecure bool
	// Nodes and Ask are used instead of Addrs: Ask gives a signed request to one replica's Node.Request by other means.
	// It must be safe for concurrent use.
	Nodes []coterie.NodeID
	Ask   func(ctx context.Context, to coterie.NodeID, signed []byte) (reply []byte, err error)
	// TryTimeout is how long f+1 replicas are waited for before all are asked, and then all again. Default 2 s.
	// While long requests are in flight, the wait lasts at least 4 s for each MiB that the client sends.
	TryTimeout time.Duration
	// Clock tells the wall time; default time.Now. Requests of a clock that is more than a minute ahead of the replicas'
	// are rejected.
	Clock func() time.Time
}

// Client is a coterie.Replica of a whole group, and trusts no single member. It returns a result only if f+1 replicas
// have answered alike, so that at least one of them is correct (§4.1). Each of its calls is executed exactly once,
// however often it is sent. A read is ordered as a command is, since answers from different points of the log would not
// be alike. Every call costs f+1 entries of the log, all but one of which change nothing.
//
// Its methods are safe for concurrent use.
type Client struct {
	protocol string // begins the errors

	cfg       ClientConfig
	nodes     []coterie.NodeID // the servers, sorted; one name for each address
	directory directory        // has the same indexes as nodes
	ask       func(ctx context.Context, to coterie.NodeID, signed []byte) ([]byte, error)
	http      *http.Client // nil with Config.Ask
	waiting   atomic.Int64 // the bytes of the calls in progress
	notices   notice.Limiter

	mu     sync.Mutex  // guards the fields below
	idle   []*identity // not used by a call now
	first  int         // which replica is asked first
	closed bool
	ctx    context.Context // ends at Close
	cancel context.CancelFunc
	calls  sync.WaitGroup
}

var _ coterie.Replica = (*Client)(nil)

// identity is a caller's identity towards the replicas: its key. It makes one request at a time, as the paper's clients
// do (§4.1).
type identity struct {
	key  ed25519.PrivateKey
	last uint64 // timestamp of its last request
}

// Dial makes a Client. It returns when f is known and f+1 replicas have answered alike, or with an error when ctx is done. Close it.
func Dial(ctx context.Context, protocol string, cfg ClientConfig) (*Client, error) {
	c, err := newClient(protocol, cfg)
	if err != nil {
		return nil, err
	}
	if err := c.checkExposure(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	if _, err := c.call(ctx, opNothing, nil); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: dial: %w", c.protocol, err), c.Close())
	}
	return c, nil
}

func newClient(protocol string, cfg ClientConfig) (*Client, error) {
	c := &Client{protocol: protocol, cfg: cfg, ask: cfg.Ask, nodes: slices.Sorted(maps.Keys(cfg.Addrs))}
	if cfg.Ask != nil {
		c.nodes = slices.Sorted(slices.Values(cfg.Nodes))
	}
	v := valid.New(protocol + ": ClientConfig.")
	v.Refuse(cfg.Ask != nil && len(cfg.Addrs) > 0, "Addrs is of no use beside Ask")
	v.Refuse(len(c.nodes) == 0 && len(cfg.Addrs) == 0, "Addrs is empty, and Nodes and Ask are not both given")
	v.Refuse(len(slices.Compact(slices.Clone(c.nodes))) < len(c.nodes), "Nodes names one twice")
	v.Refuse(cfg.TryTimeout < 0, "TryTimeout is negative")
	if err := v.Err(); err != nil {
		return nil, err
	}
	c.directory.listed = len(c.nodes)
	if cfg.Ask == nil {
		c.nodes = withoutRepeatedAddrs(c.nodes, cfg.Addrs)
	}
	c.directory.servers = make([]server, len(c.nodes))
	if c.cfg.TryTimeout == 0 {
		c.cfg.TryTimeout = 2 * time.Second
	}
	if c.cfg.Clock == nil {
		c.cfg.Clock = time.Now
	}
	if c.ask == nil {
		c.http = &http.Client{Transport: &http.Transport{
			TLSClientConfig: cfg.TLS, MaxIdleConnsPerHost: 64, IdleConnTimeout: time.Minute,
		}}
		c.ask = c.post
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// checkExposure rejects the URLs that would carry plain traffic beyond the loopback.
func (c *Client) checkExposure(ctx context.Context) error {
	if c.cfg.Insecure {
		return nil
	}
	v := valid.New(c.protocol + ": ClientConfig.")
	for _, id := range c.nodes {
		err := httpgate.CheckURL(ctx, c.cfg.Addrs[id], net.DefaultResolver.LookupNetIP)
		v.Refuse(err != nil, "Addrs, replica %q: %w", id, err)
	}
	return v.Err()
}

// withoutRepeatedAddrs keeps the first name of each address. A faulty server could otherwise introduce itself as two replicas.
func withoutRepeatedAddrs(nodes []coterie.NodeID, addrs map[coterie.NodeID]string) []coterie.NodeID {
	seen := map[string]bool{}
	return slices.DeleteFunc(nodes, func(id coterie.NodeID) bool {
		addr := strings.TrimRight(addrs[id], "/")
		repeated := seen[addr]
		seen[addr] = true
		return repeated
	})
}

// Propose executes a command and returns the result that f+1 replicas agree on. It tries until ctx is done; the error then
// is ErrUnknownOutcome and ctx.Err(). It is ErrUnknownOutcome, too, if the replicas reject the request for its clock.
//
// A command over Config.MaxCommandBytes is not executed. The error is coterie.ErrTooLarge as soon as f+1 replicas have rejected it. Over
// HTTP the same error applies to a request over 16 MiB. Read has the same limits.
//
// Propose also gives up if the consensus.Checker of all but f replicas rejects the command. That error is ErrUnknownOutcome,
// because a Byzantine replica could propose the command again after an upgrade.
func (c *Client) Propose(ctx context.Context, command []byte) ([]byte, error) {
	return c.call(ctx, OpExecute, command)
}

// Read answers a query linearizably, by f+1 replicas that agree. If ctx is done first, the error is ctx.Err().
func (c *Client) Read(ctx context.Context, query []byte) ([]byte, error) {
	return c.call(ctx, opQuery, query)
}

// Status returns the zero Status: a Client is not a replica, and trusts no single replica's response.
func (c *Client) Status() coterie.Status { return coterie.Status{} }

// Close ends the calls in progress and waits for them. Closing twice is harmless.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.calls.Wait()
	if c.http != nil {
		c.http.CloseIdleConnections()
	}
	return nil
}

func (c *Client) call(ctx context.Context, op byte, body []byte) ([]byte, error) {
	now := uint64(max(c.cfg.Clock().UnixNano(), 1))
	id, first, err := c.begin(now)
	if err != nil {
		return nil, err
	}
	defer c.calls.Done()
	if longest := maxBody - RequestBytes; c.http != nil && len(body) > longest {
		return nil, fmt.Errorf("%w: %d bytes, at most %d over HTTP", TooLargeError(c.protocol), len(body), longest)
	}
	timestamp := max(id.last+1, now)
	id.last = timestamp
	signed := Command(id.key, op, timestamp, body)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.ctx, cancel)
	defer stop()
	said, err := c.agree(ctx, cancel, signed, first)
	switch {
	case err == nil:
		c.mu.Lock()
		c.idle = append(c.idle, id)
		c.mu.Unlock()
	case c.ctx.Err() != nil:
		return nil, fmt.Errorf("%s: client: %w: %w", c.protocol, coterie.ErrUnknownOutcome, coterie.ErrClosed)
	case op != OpExecute:
		return nil, err
	default:
		return nil, errkind.Unknown(err)
	}
	if len(said) == 0 || said[0] > replyError {
		return nil, errors.New(c.protocol + ": the replicas agree on a reply that is malformed")
	}
	if sizes, found := bytes.CutPrefix(said, reply(nil, TooLargeError(c.protocol))); found {
		return nil, fmt.Errorf("%w%s", TooLargeError(c.protocol), sizes)
	}
	if said[0] == replyError && op == OpExecute {
		// The request was rejected as too old or too new. The outcome of its other copies is unknown.
		return nil, fmt.Errorf("%w: %s", coterie.ErrUnknownOutcome, said[1:])
	}
	if said[0] == replyError {
		return nil, errors.New(string(said[1:]))
	}
	return said[1:], nil
}

// begin takes an idle identity, or makes one. An identity's timestamps never go back. An identity that was used while
// the clock was far ahead is given up once the clock is right again. Otherwise its requests would be rejected until that
// time has come.
func (c *Client) begin(now uint64) (*identity, int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, 0, fmt.Errorf("%s: client: %w", c.protocol, coterie.ErrClosed)
	}
	var id *identity
	if n := len(c.idle); n > 0 {
		id, c.idle = c.idle[n-1], c.idle[:n-1]
	}
	if id == nil || id.last > now+uint64(maxAhead/2) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, 0, fmt.Errorf("%s: client: %w", c.protocol, err)
		}
		id = &identity{key: key}
	}
	c.calls.Add(1)
	return id, c.first, nil
}

// post asks a replica over HTTP.
func (c *Client) post(ctx context.Context, to coterie.NodeID, signed []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.cfg.Addrs[to]+"/request", bytes.NewReader(signed))
	if err != nil {
		return nil, err
	}
	response, err := httpgate.Do(c.http, r, c.cfg.Insecure)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody+1))
	_ = response.Body.Close() // read only: nothing is lost
	if len(body) > maxBody {
		return nil, fmt.Errorf("%s: %s: the reply is over %d bytes", c.protocol, to, maxBody)
	}
	if response.StatusCode == http.StatusForbidden {
		return nil, fmt.Errorf("%s: %s: %w: %s", c.protocol, to, rpc.ErrForbidden, bytes.TrimSpace(body))
	}
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s: %s", c.protocol, to, response.Status, bytes.TrimSpace(body))
	}
	return body, err
}
