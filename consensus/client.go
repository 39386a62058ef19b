package consensus

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/rpc"
)

// ClientConfig configures a [Client].
type ClientConfig struct {
	// Addrs is required and gives the address of each replica: "10.0.0.1:7000" for Serve, or the base URL for
	// Handler, "https://10.0.0.1:8080". If the leader is missing here, a replica behind Serve forwards the
	// writes, which costs one more round trip.
	Addrs map[coterie.NodeID]string

	ID coterie.NodeID // the client's name; required with Identity
	// Identity enables mutual TLS 1.3, for servers that have TLS. The replicas must have the names in Addrs.
	Identity *transport.Identity

	TLS  *tls.Config  // for https; default the system's roots and no client certificate
	HTTP *http.Client // replaces the client that is otherwise made from TLS

	// Insecure permits replicas beyond the loopback without TLS: an address without Identity, or an http URL.
	// Data and tokens then travel unencrypted, and the replica is not verified. Without it, Dial fails for
	// such a replica.
	Insecure bool

	// Token returns the token for an attempt whose context has none from rpc.WithToken. Watches and leases
	// outlive a token, so it should return a new token well before the old one expires. It must be safe for
	// concurrent use. It must not call this Client, which would ask for a token again. Default none.
	//
	// An error fails the call with rpc.ErrUnauthenticated. The Client retries instead if the error is
	// coterie.ErrOverloaded, or if Token's context expires, after twice the TryTimeout. The packages
	// lock/leased and kv/catalog need Token, because they make calls with their own contexts.
	Token func(ctx context.Context) (string, error)

	// TryTimeout is how long a replica may be silent before the next replica is tried; default 2 s. An
	// attempt may take longer while the replica responds to health probes: up to 16 times as long, and 1 s
	// more for each 32 KiB in flight. So the Client does not repeat a request that waits on a saturated link.
	// The extension ends when another replica follows a later leader, or has applied entries that this one
	// does not apply.
	//
	// An attempt also goes on while its response is arriving, even if another replica has a faster link. The
	// silence then counts from the last byte. For five minutes after a response has stalled, later responses
	// may pause eight times as long.
	//
	// A silent connection to [Serve] is replaced when an attempt times out. It is closed after two to three
	// times the TryTimeout, but after 4 s at least, and 23 s at most. On Linux, the default HTTP client ends
	// a connection that takes no bytes for twice the TryTimeout.
	TryTimeout time.Duration

	Log *slog.Logger // gets wrong addresses and news of connections; default slog.Default from Warn up
}

// Client is a client for a remote cluster, and implements [Replica]. It finds the leader, follows leader changes, and retries
// until the context is done. Each command of Propose is applied exactly once. Its methods are safe for concurrent use.
type Client struct {
	cfg   ClientConfig
	http  *http.Client
	rpc   map[coterie.NodeID]*rpc.Client // the clients for the replicas whose address is not a URL
	nodes []coterie.NodeID               // sorted

	once    *Proposer
	closed  atomic.Bool
	stalled callopt.Moment // see callopt.Grace
	notices notice.Limiter

	running    context.Context // ends at Close
	stop       context.CancelFunc
	background sync.WaitGroup // the goroutines of the census

	mu         sync.Mutex          // guards the fields below
	target     coterie.NodeID      // the leader, as far as is known
	probes     map[probeKey]*probe // the probes of the replicas at which calls wait
	load       load
	choice     clusterChoice
	census     *census // nil unless one is running
	lastCensus time.Time
}

// errUnreachable is a connection that was not made, or a replica that is closed: nothing was done.
var errUnreachable = errors.New("unreachable")

// Dial connects to a cluster. It returns as soon as one replica responds, even if there is no leader, or with an error when ctx
// is done. The first Propose opens the client's session.
//
// The client takes the cluster at most of the addresses that respond, and stays with it. Any other cluster rejects its requests,
// and ClientConfig.Log gets a warning with that address.
//   - One response suffices. If silent addresses could outvote it, the first call waits for them, at most one TryTimeout.
//     Until most addresses have confirmed the cluster, a Client in use asks them again every 30 s, and warns of a difference.
//   - After a tie, calls wait until one cluster has the most addresses.
//   - The client follows a restored or replaced cluster when its own cluster shows no leader. The new cluster must respond at an
//     address of the previous cluster, or at most of the addresses. It needs both if the client has seen the two run side by side.
//   - The check needs the Cluster of [coterie.Status], which Raft and Paxos have. Servers of release 7 pass unchecked.
//
// errors.Is finds the errors of a state machine's Query and of its [Checker], and up to 64 errors that they wrap. It recognises
// an error by its type and text, so give your errors different texts. Only these two travel: errors.As finds none of them, and
// a method Is of yours is not asked. The errors of package context and coterie.ErrClosed describe the call, so do not return them.
//
// For the nodes of package embed and of the command coterie serve, use embed.Dial instead.
func Dial(ctx context.Context, cfg ClientConfig) (*Client, error) {
	v := valid.New("consensus: ClientConfig.")
	v.Refuse(len(cfg.Addrs) == 0, "Addrs is required")
	v.Refuse(cfg.TryTimeout < 0, "TryTimeout is negative")
	for _, id := range slices.Sorted(maps.Keys(cfg.Addrs)) {
		err := cfg.checkExposure(ctx, cfg.Addrs[id])
		v.Refuse(err != nil, "Addrs, replica %q: %w", id, err)
	}
	if err := v.Err(); err != nil {
		return nil, err
	}
	if cfg.TryTimeout == 0 {
		cfg.TryTimeout = 2 * time.Second
	}
	cfg.TryTimeout = valid.Clamp(cfg.TryTimeout, 4)
	c := &Client{cfg: cfg, http: cfg.HTTP, nodes: slices.Sorted(maps.Keys(cfg.Addrs))}
	c.once = NewProposer(c)
	if err := c.makeRPC(ctx); err != nil {
		return nil, err
	}
	if c.http == nil {
		// Many calls at once go to one node, the leader; the default of 2 idle connections would close most of them.
		c.http = &http.Client{Transport: &http.Transport{
			TLSClientConfig: cfg.TLS, ForceAttemptHTTP2: cfg.TLS == nil, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute,
			// A health probe has its own connection, so it does not find a dead one.
			DialContext: (&net.Dialer{Control: limitStall(2 * cfg.TryTimeout)}).DialContext,
		}}
	}
	c.target = c.nodes[0]
	c.probes = make(map[probeKey]*probe)
	c.choice.addresses = len(c.nodes)
	c.running, c.stop = context.WithCancel(context.Background())
	if err := repeat(ctx, func() error { return c.reach(ctx) }); err != nil {
		c.disconnect()
		return nil, err
	}
	return c, nil
}

// checkExposure rejects an address that would carry plain traffic beyond the loopback. It resolves a name only if the Client
// dials that name itself.
func (cfg ClientConfig) checkExposure(ctx context.Context, addr string) error {
	var lookup exposure.Lookup
	if cfg.HTTP == nil && ctx.Value(callopt.DialKey{}) == nil {
		lookup = net.DefaultResolver.LookupNetIP
	}
	switch {
	case cfg.Insecure:
	case isURL(addr):
		return httpgate.CheckURL(ctx, addr, lookup)
	case cfg.Identity == nil:
		if err := exposure.CheckServer(ctx, addr, lookup); err != nil {
			return adviseIdentity(err)
		}
	}
	return nil
}

// adviseIdentity corrects the remedy in an error of package exposure. ClientConfig.TLS is only for https.
func adviseIdentity(err error) error { return exposure.RemedyError{Cause: err, Remedy: "set Identity"} }

func isURL(addr string) bool { return strings.Contains(addr, "://") }

// Propose replicates a command exactly once, whichever replica leads, also after a long idle time. See [Proposer.Propose].
func (c *Client) Propose(ctx context.Context, command []byte) ([]byte, error) {
	if c.closed.Load() {
		return nil, errStopped
	}
	return c.once.Propose(ctx, command)
}

// Read runs a linearizable query.
func (c *Client) Read(ctx context.Context, query []byte) ([]byte, error) {
	return c.Wait(ctx, query, 0)
}

// Wait is Read for a long-polling query that may block for up to maxWait; see [Watchable]. Like a write, it fails over from a
// hung replica within ClientConfig.TryTimeout. All reads that wait at one replica share a health probe, which runs up to four
// times in each TryTimeout.
func (c *Client) Wait(ctx context.Context, query []byte, maxWait time.Duration) (result []byte, err error) {
	left := 0 // replicas that seemed hung
	err = repeat(ctx, func() (err error) {
		// If all replicas seemed hung, the link may be slow: the probe then waits behind a long response to this read.
		probed := maxWait > 0 && left < len(c.nodes)
		result, err = c.call(ctx, ask{verb: verbRead, body: query, timeout: maxWait, probed: probed})
		if errors.Is(err, errHung) {
			left++
		}
		return err
	})
	return result, err
}

// Status returns the status of the most recently used replica, or the zero Status if that replica does not respond.
func (c *Client) Status() coterie.Status {
	_, _ = c.awaitCluster(context.Background()) // only the context gives an error
	c.mu.Lock()
	target := c.target
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), c.cfg.TryTimeout) // also for ClientConfig.Token
	defer cancel()
	status, foreign := c.statusOf(ctx, target)
	if foreign {
		c.startCensus(ctx)
	}
	return status
}

// statusOf returns the zero Status for a replica that does not respond, or belongs to another cluster.
func (c *Client) statusOf(ctx context.Context, node coterie.NodeID) (status coterie.Status, foreign bool) {
	response, err := c.ask(ctx, node, ask{verb: verbStatus})
	if err != nil || json.Unmarshal(response, &status) != nil {
		return coterie.Status{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if own := c.choice.cluster; own != 0 && status.Cluster != 0 && status.Cluster != own {
		return coterie.Status{}, true
	}
	return status, false
}

// OpenSession opens a session. It does not retry.
func (c *Client) OpenSession(ctx context.Context) (uint64, error) {
	b, err := c.call(ctx, ask{verb: verbOpen, body: []byte(wantTTL)})
	if err != nil {
		return 0, err
	}
	return decodeSession(ctx, b)
}

// ProposeAs proposes a session's command. It does not retry.
func (c *Client) ProposeAs(ctx context.Context, tag Tag, command []byte) ([]byte, error) {
	return c.call(ctx, ask{verb: verbPropose, tag: tag, body: command})
}

// EndSession deletes a session on the replicas. It does not retry.
func (c *Client) EndSession(ctx context.Context, id uint64) error {
	_, err := c.call(ctx, ask{verb: verbEnd, id: id})
	return err
}

// Close ends the session, waiting at most ClientConfig.TryTimeout, and closes the connections.
func (c *Client) Close() error {
	c.closed.Store(true)
	if s := c.once.session.Swap(nil); s != nil {
		ctx, cancel := context.WithTimeout(context.Background(), c.cfg.TryTimeout) // also for ClientConfig.Token
		defer cancel()
		_ = c.EndSession(ctx, s.id) // else it expires
	}
	c.disconnect()
	return nil
}

func (c *Client) disconnect() {
	c.mu.Lock()
	c.stop() // under the lock, so that no census starts after the wait below
	c.mu.Unlock()
	c.background.Wait()
	c.http.CloseIdleConnections()
	for _, each := range c.rpc {
		_ = each.Close() // it has no error
	}
}

// call sends the request to the Client's cluster.
func (c *Client) call(ctx context.Context, a ask) (response []byte, err error) {
	for again := true; ; again = false {
		if a.cluster, err = c.awaitCluster(ctx); err != nil {
			return nil, err
		}
		response, err = c.callLeader(ctx, a)
		if !isOtherCluster(err) {
			return response, err
		}
		c.startCensus(ctx)
		// A cluster that has got its identity since Dial is healthy, so this call must not fail.
		if a.cluster != noCluster || !again {
			return nil, err
		}
	}
}

// callLeader sends the request to the presumed leader. If that node names another leader, callLeader tries the named one once.
func (c *Client) callLeader(ctx context.Context, a ask) ([]byte, error) {
	c.mu.Lock()
	target := c.target
	c.mu.Unlock()
	for hop := 0; ; hop++ {
		b, err := c.attempt(ctx, target, a)
		if c.unlisted(err) {
			if fb, failure := c.askForward(ctx, target, a); !errors.Is(failure, rpc.ErrUnknownMethod) { // else the server cannot forward
				b = fb
				err = failure
			}
		}
		next := c.next(target, err)
		if next == target {
			return b, err
		}
		c.mu.Lock()
		if c.target == target { // else another call has found out already
			c.target = next
		}
		c.mu.Unlock()
		// Only a node that says who leads is worth another try at once.
		// After an unknown outcome, a rejection by the second node would hide that the first try may be applied; see retry.
		if not := (*coterie.NotLeaderError)(nil); hop > 0 || !errors.As(err, &not) || not.Leader != next {
			return b, err
		}
		target = next
	}
}

// unlisted reports whether an error names a leader without an address in the ClientConfig, or with an address in another cluster.
//
// Only such a rejection is forwarded. After an unknown outcome, the error of a second try would hide the first try; see retry.
func (c *Client) unlisted(err error) bool {
	not, ok := errors.AsType[*coterie.NotLeaderError](err)
	if !ok || not.Leader == "" {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg.Addrs[not.Leader] == "" || c.choice.foreign[not.Leader] != 0
}

// askForward asks a follower to pass a write on to its leader. Only Serve offers that.
func (c *Client) askForward(ctx context.Context, node coterie.NodeID, a ask) ([]byte, error) {
	if c.rpc[node] == nil || a.verb == verbRead {
		return nil, rpc.ErrUnknownMethod
	}
	a.forward = true
	return c.attempt(ctx, node, a)
}

// next returns the node to ask after this error. That is the leader if the error names it, and the next node if the
// asked node gave no clear response. Otherwise it is the same node.
func (c *Client) next(asked coterie.NodeID, err error) coterie.NodeID {
	not := (*coterie.NotLeaderError)(nil)
	switch {
	case errors.As(err, &not):
		if _, ok := c.cfg.Addrs[not.Leader]; ok {
			return not.Leader
		}
	case unanswered(err):
	default:
		return asked
	}
	return c.after(asked)
}

func (c *Client) after(node coterie.NodeID) coterie.NodeID {
	return c.nodes[(slices.Index(c.nodes, node)+1)%len(c.nodes)]
}

// unanswered reports whether the asked node gave no clear response.
func unanswered(err error) bool {
	if errors.Is(err, errUnreachable) {
		return true
	}
	return errors.Is(err, coterie.ErrUnknownOutcome) && !errors.Is(err, ErrResultTooLarge)
}

// verb is the kind of a request to a replica.
type verb uint8

const (
	verbPropose verb = iota
	verbRead
	verbOpen
	verbEnd
	verbStatus
)

// ask is one request to a replica.
type ask struct {
	verb verb
	tag  Tag    // set for a command of a session
	id   uint64 // the session to end
	body []byte

	cluster uint64        // the cluster for which the request is meant; 0 for any
	timeout time.Duration // how much longer than ClientConfig.TryTimeout the response may take
	forward bool          // a follower may pass the request on to its leader
	probed  bool          // the read waits by design, until the replica fails its probe
}

// ask makes one request to one node.
func (c *Client) ask(ctx context.Context, node coterie.NodeID, a ask) ([]byte, error) {
	ctx, err := c.withToken(ctx)
	if err != nil {
		return nil, err
	}
	limited, cancel := context.WithTimeout(ctx, c.cfg.TryTimeout+a.timeout)
	defer cancel()
	if remote := c.rpc[node]; remote != nil {
		return askRPC(limited, remote, node, a)
	}
	return c.askHTTP(limited, node, a)
}

// withToken adds a token from ClientConfig.Token to a context that has none.
func (c *Client) withToken(ctx context.Context) (context.Context, error) {
	if _, set := callopt.TokenOf(ctx); set || c.cfg.Token == nil {
		return ctx, nil
	}
	limited, cancel := context.WithTimeout(ctx, 2*c.cfg.TryTimeout)
	defer cancel()
	token, err := c.cfg.Token(limited)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("%w: %s", coterie.ErrOverloaded, err.Error())
	}
	if err != nil {
		return nil, fmt.Errorf("consensus: ClientConfig.Token: %w (%w)", err, rpc.ErrUnauthenticated)
	}
	return rpc.WithToken(ctx, token), nil
}
