package rpc

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring/balance"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
)

// Semantics says how often a call may be executed when requests or responses are lost.
type Semantics uint8

const (
	// Maybe executes a call once or not at all: the client tries it once. Without a response the error is
	// coterie.ErrUnknownOutcome. It is the default.
	Maybe Semantics = iota
	// AtLeastOnce retries the call until there is a response or the context is done. A call that returns its response was
	// executed once or more. Use it for calls that may be repeated, such as reads.
	AtLeastOnce
	// AtMostOnce retries the call too, and the server deduplicates: the client gives each call a number. A call that
	// returns its response was executed exactly once. A call that returns an error was executed at most once. With a
	// ServerConfig.Journal this holds across a restart of the server. Without a Journal, a call that a restart
	// interrupts returns coterie.ErrUnknownOutcome. The guarantee is for one server. For a replicated service use a
	// session of package consensus. Only a repetition from the same node with the same token gets a stored response.
	AtMostOnce
)

// String returns "maybe", "at-least-once" or "at-most-once".
func (s Semantics) String() string {
	switch s {
	case Maybe:
		return "maybe"
	case AtLeastOnce:
		return "at-least-once"
	case AtMostOnce:
		return "at-most-once"
	}
	return fmt.Sprintf("semantics(%d)", uint8(s))
}

// Options define how calls are made. The zero value is the default.
type Options struct {
	Semantics Semantics

	// TryTimeout is the time to wait for a response before the next try, if there may be one. Default: 500 ms over an
	// Endpoint; none over connections, because the client notices a broken connection.
	//
	// Over an Endpoint, a try goes on until the server has responded to a later request or to a probe. So a request that waits on a
	// saturated link is not sent again. With MaxTries or Hedge, each try ends after exactly TryTimeout.
	TryTimeout time.Duration
	MaxTries   int           // tries of a call, the first and hedges too; default no limit but the context
	MinBackoff time.Duration // the first pause between tries, doubling; default 5 ms
	MaxBackoff time.Duration // the longest; each is shortened at random by up to a half; default 1 s, or MinBackoff

	// Hedge is the time to wait for a response before the client sends a second copy of the request. The copy goes to
	// the next of Backups or, without Backups, to the same server. The first response counts. Hedge is only for
	// AtLeastOnce, because both copies may be executed. The default is never. Choose a duration that few calls exceed,
	// such as the 95th percentile (Dean and Barroso, The Tail at Scale, 2013). With ClientConfig.Servers and without
	// Backups, the copy goes to another of the servers.
	Hedge   time.Duration
	Backups []*Client // the targets of hedges
}

// ClientConfig configures a Client.
type ClientConfig struct {
	// Dial makes a connection to the server. It is called when there is no connection and a call needs one.
	// After 16 quick failures in a row, the Client pauses for up to 100 ms between attempts, and calls
	// meanwhile get the last error. One of Dial, Addr, Servers and Endpoint is required.
	Dial func(ctx context.Context) (net.Conn, error)
	Addr string // "host:port", instead of Dial

	// Servers makes a Client that spreads its calls over many servers; see [Servers]. MaxCalls and QueueBytes
	// then hold for each server. With TLS, a server must prove the name Peer or, if Peer is empty, its
	// Target.ID.
	Servers Servers
	// Balance picks one of Servers for each call. It must be empty and belong to this Client alone. The
	// default is balance.PowerOfTwo with a Decay of 200 ms. Servers report no load, so balance.ReportedLoad
	// counts calls in flight. Its methods must not call [Client.BalanceMetrics], because the Client changes
	// the backends under a lock.
	Balance balance.Balancer[coterie.NodeID]
	// Subset is the number of Servers that the Client connects to; default 32. Each failure domain has its
	// share in the subset. The Client replaces servers that do not answer, and tries at most four times
	// Subset servers at a time. Each lower tier in use has a subset of its own. A server with over 1/Subset
	// of its tier's weight is in every subset.
	Subset int
	// MissingTimeout is how long a server stays in use after it left the list without a goodbye; default 5 s.
	// Afterwards it gets calls only while too few other servers answer.
	MissingTimeout time.Duration
	// DialAddr connects to Addr, or to one of Servers; default TCP.
	DialAddr func(ctx context.Context, addr string) (net.Conn, error)

	// Endpoint makes the calls travel over a coterie.Transport, to Peer. Unary calls only.
	Endpoint *Endpoint

	ID   coterie.NodeID // this node, as Peer returns it in a handler; required with TLS
	Peer coterie.NodeID // the server; required with TLS and with Endpoint

	// TLS makes connections of mutual TLS 1.3. Beyond the loopback it is required, unless Dial or DialAddr
	// returns a tunnel or a connection with its own TLS.
	TLS *transport.Identity
	// Insecure permits servers beyond the loopback without TLS. Data and tokens then travel unencrypted, and
	// the server is not verified. With TLS it has no effect.
	Insecure bool

	Options                 // the options of all calls, unless With replaces them
	Codec     Codec         // default Auto
	Intercept []Interceptor // around every call, the first outermost
	Compress  bool          // see ServerConfig.Compress

	MaxMessage int // bytes of a request, response or stream message; default 4 MiB
	MaxCalls   int // calls in flight; one more gives coterie.ErrOverloaded; default 16384
	Window     int // bytes waiting in one direction of a stream; default 256 KiB

	// QueueBytes bounds the requests that wait to be written to one connection. If you set it, a call that
	// finds no room gets coterie.ErrOverloaded at once. The default is 8 MiB, and such a call first waits up
	// to a second for room. With Servers, a call waits only if no server has room.
	QueueBytes int

	// The retry budget bounds the load that retries add to a server in trouble. All calls of the Client share
	// it. Each first try adds RetryRatio, each second RetryRate, and each retry or hedge takes one. When the
	// budget is used up, a retry waits and a hedge is left out. A call whose connection broke is sent again
	// on the next connection without it.
	RetryRatio float64 // default 0.2
	RetryRate  float64 // per second; default 10

	DialTimeout time.Duration // for Dial, TLS and hello together; default 5 s
	// IdleTimeout closes a connection that is silent, or makes no progress, for this long. Default 15 s.
	IdleTimeout time.Duration

	// Log gets the servers that are lost, found again or out of reach, and the coming end of a certificate.
	// Default slog.Default from Warn up.
	Log *slog.Logger
}

// localOnly reports whether plain connections must stay on the loopback.
func (c ClientConfig) localOnly() bool { return c.TLS == nil && !c.Insecure }

func (c ClientConfig) withDefaults() ClientConfig {
	if c.Codec == nil {
		c.Codec = Auto
	}
	if c.DialAddr == nil {
		var d net.Dialer
		c.DialAddr = func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
	if c.Dial == nil && c.Addr != "" {
		dial, addr := c.DialAddr, c.Addr
		c.Dial = func(ctx context.Context) (net.Conn, error) { return dial(ctx, addr) }
	}
	c.Subset = cmp.Or(c.Subset, 32)
	c.MissingTimeout = cmp.Or(c.MissingTimeout, 5*time.Second)
	c.MaxMessage = cmp.Or(c.MaxMessage, 4<<20)
	c.MaxCalls = cmp.Or(c.MaxCalls, 16<<10)
	c.QueueBytes = cmp.Or(c.QueueBytes, 8<<20)
	c.Window = cmp.Or(c.Window, 256<<10)
	c.RetryRatio = cmp.Or(c.RetryRatio, 0.2)
	c.RetryRate = cmp.Or(c.RetryRate, 10)
	c.DialTimeout = cmp.Or(c.DialTimeout, 5*time.Second)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, defaultIdle)
	c.Log = notice.Log(c.Log)
	c.Options = c.Options.withDefaults(c.Endpoint != nil)
	return c
}

// datagramTimeout is the default of Options.TryTimeout over an Endpoint.
const datagramTimeout = 500 * time.Millisecond

func (o Options) withDefaults(datagrams bool) Options {
	if datagrams {
		o.TryTimeout = cmp.Or(o.TryTimeout, datagramTimeout)
	}
	o.MinBackoff = cmp.Or(o.MinBackoff, 5*time.Millisecond)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, max(time.Second, o.MinBackoff))
	return o
}

func (o Options) pauses() backoff.Policy {
	return backoff.Policy{First: o.MinBackoff, Longest: o.MaxBackoff}
}

func (o Options) validate() error {
	v := valid.New("rpc: Options.", positive("Options", []limit{
		{"TryTimeout", int64(o.TryTimeout)}, {"MaxTries", int64(o.MaxTries)}, {"MinBackoff", int64(o.MinBackoff)},
		{"Hedge", int64(o.Hedge)},
	}))
	v.Refuse(o.Semantics > AtMostOnce, "Semantics is unknown: %v", o.Semantics)
	v.Refuse(o.MaxBackoff < o.MinBackoff, "MaxBackoff is less than MinBackoff")
	v.Refuse(o.Hedge > 0 && o.Semantics != AtLeastOnce, "Hedge would execute a call twice, and Semantics is %v", o.Semantics)
	for _, b := range o.Backups {
		v.Refuse(b == nil, "Backups has a nil Client")
	}
	return v.Err()
}

func (c ClientConfig) validate() error {
	v := valid.New("rpc: ClientConfig.", c.Options.validate(), positive("ClientConfig", []limit{
		{"MaxMessage", int64(c.MaxMessage)}, {"MaxCalls", int64(c.MaxCalls)}, {"QueueBytes", int64(c.QueueBytes)},
		{"Window", int64(c.Window)}, {"DialTimeout", int64(c.DialTimeout)}, {"IdleTimeout", int64(c.IdleTimeout)},
		{"Subset", int64(c.Subset)}, {"MissingTimeout", int64(c.MissingTimeout)},
	}), maxMessage("ClientConfig", c.MaxMessage), maxID("ClientConfig.ID", c.ID), maxID("ClientConfig.Peer", c.Peer))
	switch {
	case c.Servers != nil && (c.Dial != nil || c.Endpoint != nil):
		v.Fail("Servers excludes Dial, Addr and Endpoint; use DialAddr for connections of your own")
	case c.Servers == nil && (c.Dial == nil) == (c.Endpoint == nil):
		v.Fail("Dial, Addr or Endpoint is required, and one of them only; for many servers set Servers")
	case c.Servers == nil && c.Balance != nil:
		v.Fail("Balance needs Servers")
	}
	v.Refuse(c.Peer == "" && c.Servers == nil && (c.TLS != nil || c.Endpoint != nil), "Peer is required with TLS or Endpoint")
	if c.TLS != nil {
		if err := errors.Join(c.TLS.Check(c.ID), c.TLS.CheckUsage(x509.ExtKeyUsageClientAuth)); err != nil {
			v.Fail("TLS: %w", err)
		}
	}
	v.Require(c.RetryRatio >= 0 && c.RetryRate >= 0, "RetryRatio and RetryRate must not be negative")
	return v.Err()
}

// Client makes calls to one server, many at a time over one connection. A second connection carries streams and messages
// of 16 KiB and more, so that small calls do not wait behind them. A connection is made when it is needed, and again when
// it breaks. With ClientConfig.Servers it has such connections to many servers. Every method is safe for concurrent use.
type Client struct {
	*clientCore
	options Options
}

// clientCore is the state that a Client shares with the Clients made by its With.
type clientCore struct {
	cfg    ClientConfig
	link   link
	member *member         // the server of a pool that this core calls; nil outside a pool
	ctx    context.Context // ends with Close
	cancel context.CancelFunc

	waitsForRoom bool // QueueBytes has its default; false in a member, because its pool tries other servers first

	*accounts
	methods atomic.Pointer[map[string]*clientMethod] // copied on write, under mu

	mu       sync.Mutex          // guards the fields below
	sessions [2][]*clientSession // for Maybe over an Endpoint, and for AtMostOnce
	openings [2]*opening         // the opening of one more such session, which calls wait for; nil if there is none
}

// accounts holds the counts that all servers of a Client have in common.
type accounts struct {
	budget                    budget
	dials, dialErrors, broken atomic.Uint64
}

func newClientCore(ctx context.Context, cfg ClientConfig, shared *accounts) *clientCore {
	c := &clientCore{cfg: cfg, accounts: shared}
	c.ctx, c.cancel = context.WithCancel(ctx)
	c.methods.Store(&map[string]*clientMethod{})
	return c
}

// link carries requests to the server.
type link interface {
	// call makes one try, and waits for the response until tryCtx is done. The handler may run until callCtx is done: the server
	// gets that deadline, and a cancellation if callCtx ends during the try. The contexts differ only for an at-most-once
	// call with a TryTimeout, whose handler outlives a try.
	//
	// Other errors than *Error: after ErrUnreachable, coterie.ErrOverloaded and ErrClosed nothing was sent. After
	// coterie.ErrUnknownOutcome the request was sent. The error can also be the error of tryCtx.
	call(tryCtx, callCtx context.Context, q *request) ([]byte, error)
	close() // and cancel the core's context
}

// clientMethod is a client's state for one method.
type clientMethod struct {
	name  []byte
	large atomic.Bool // the last response was large
	meter
}

// NewClient makes a Client. It does not connect yet. With ClientConfig.Servers it connects in the background.
func NewClient(cfg ClientConfig) (*Client, error) {
	if err := exposure.CheckTarget(cfg.Addr); err != nil && cfg.localOnly() && cfg.Dial == nil && cfg.DialAddr == nil {
		return nil, fmt.Errorf("rpc: ClientConfig.Addr: %w", err)
	}
	waitsForRoom := cfg.QueueBytes == 0
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	c := newClientCore(context.Background(), cfg, &accounts{budget: newBudget(cfg.RetryRatio, cfg.RetryRate)})
	c.waitsForRoom = waitsForRoom
	switch {
	case cfg.Endpoint != nil:
		c.link = newEndpointLink(c)
	case cfg.Servers != nil:
		c.link = newPool(c)
	default:
		c.link = newConnLink(c)
	}
	return &Client{clientCore: c, options: cfg.Options}, nil
}

// With returns a Client with other Options over the same connection. Closing either Client closes both.
func (c *Client) With(o Options) (*Client, error) {
	o = o.withDefaults(c.cfg.Endpoint != nil)
	if err := o.validate(); err != nil {
		return nil, err
	}
	return &Client{clientCore: c.clientCore, options: o}, nil
}

// Close breaks the connection. Calls in flight return coterie.ErrClosed, joined with ErrUnknownOutcome if they were
// sent. It waits for the Client's goroutines. Closing twice is harmless.
func (c *Client) Close() error {
	c.link.close()
	return nil
}

// maxMethods is the number of methods that a client counts by name. Without a bound, names generated for each call
// would fill the memory.
const maxMethods = 1000

// method finds the state of a method.
func (c *clientCore) method(name string) *clientMethod {
	if m := (*c.methods.Load())[name]; m != nil {
		return m
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	old := *c.methods.Load()
	if m := old[name]; m != nil {
		return m
	}
	m := &clientMethod{name: []byte(name)}
	if len(old) < maxMethods {
		next := maps.Clone(old)
		next[name] = m
		c.methods.Store(&next)
	}
	return m
}

// Metrics returns the counters.
func (c *Client) Metrics() ClientMetrics {
	m := ClientMetrics{
		Methods: make(map[string]MethodMetrics), Dials: c.dials.Load(), DialErrors: c.dialErrors.Load(), Broken: c.broken.Load(),
	}
	for name, method := range *c.methods.Load() {
		m.Methods[name] = method.metrics()
	}
	return m
}
