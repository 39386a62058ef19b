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
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/exposure"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// ServerConfig configures a Server. The zero value is ready to use.
type ServerConfig struct {
	ID coterie.NodeID // this node; required with TLS, and a client that looks for another is rejected

	// Group names the group of this server; default none. The Server then rejects a Journal without this
	// Group and ID. Its Endpoint rejects the Endpoints without this Group, and spends a round trip on
	// checking a peer's name before the first call. Connections do not carry the name; they have TLS.
	Group string
	// UnsafeAcceptUnnamed makes a named server accept unnamed Endpoints, and an unnamed Journal. It lets a
	// running group get its name: deploy Group with this option on all nodes, then deploy again without the
	// option.
	UnsafeAcceptUnnamed bool

	// TLS requires mutual TLS 1.3 on every connection, so that [Peer] returns a verified id. Beyond the
	// loopback it is required, unless the listener is a tunnel, or has its own TLS with client certificates.
	TLS *transport.Identity
	// Insecure permits callers beyond the loopback without TLS. Data and tokens then travel unencrypted, each
	// host that reaches the port may call, and [Peer] is the caller's own claim. With TLS it has no effect.
	Insecure bool

	Codec      Codec         // the codec of all methods; default Auto
	Intercept  []Interceptor // around every handler, the first outermost
	MaxMessage int           // bytes of a request, response or stream message; default 4 MiB
	MaxCalls   int           // calls running at a time; default 4096
	// MaxQueue limits the calls that wait for a free handler; further calls get ErrOverloaded. Default 1024.
	MaxQueue int
	// QueueBytes limits the responses that wait for one connection. At the limit the server stops reading
	// from that connection. Default 1 MiB.
	QueueBytes int
	Window     int // bytes waiting in one direction of a stream; default 256 KiB

	// Compress makes messages of 1 KiB and more travel compressed, on the connections of clients that have
	// Compress too. It pays on slow links. The size of a compressed message reveals repetitions, so do not
	// use it if a message joins secrets and text of strangers.
	Compress bool

	// MaxHandshakes bounds the connections among MaxConns without a complete handshake; one more is rejected.
	// The default is MaxConns, because all clients connect at once after a restart. A handshake takes about
	// 8 KiB, and 30 KiB with TLS. With TLS, a stranger can also make it buffer a message of 256 KiB until
	// HandshakeTimeout: lower the limit on a public port.
	MaxHandshakes    int
	MaxConns         int           // connections; one more is rejected; default 4096
	HandshakeTimeout time.Duration // for TLS and hello together; default 5 s
	// IdleTimeout closes a connection that is silent, or makes no progress, for this long. Default 15 s.
	IdleTimeout time.Duration

	// Journal makes the table that deduplicates at-most-once calls survive a restart. Without it the table is
	// in memory, and a restart ends the clients' sessions. The Server replays and owns the Journal: Close
	// closes it.
	Journal coterie.Journal
	// MaxSessions limits the clients whose calls are remembered. The least recently used client is forgotten.
	// Default 4096.
	MaxSessions     int
	MaxSessionBytes int // bytes of remembered calls and responses, with the same eviction; default 64 MiB

	// Log receives rejected and closed connections, panics of handlers, a failed Journal, and the coming end
	// of a certificate. Default slog.Default from Warn up.
	Log *slog.Logger
}

// localOnly reports whether plain connections must come from the loopback.
func (c ServerConfig) localOnly() bool { return c.TLS == nil && !c.Insecure }

func (c ServerConfig) withDefaults() ServerConfig {
	if c.Codec == nil {
		c.Codec = Auto
	}
	c.MaxMessage = cmp.Or(c.MaxMessage, 4<<20)
	c.MaxCalls = cmp.Or(c.MaxCalls, 4096)
	c.MaxQueue = cmp.Or(c.MaxQueue, 1024)
	c.QueueBytes = cmp.Or(c.QueueBytes, 1<<20)
	c.Window = cmp.Or(c.Window, 256<<10)
	c.MaxConns = cmp.Or(c.MaxConns, 4096)
	c.MaxHandshakes = cmp.Or(c.MaxHandshakes, c.MaxConns)
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 5*time.Second)
	c.IdleTimeout = cmp.Or(c.IdleTimeout, defaultIdle)
	c.MaxSessions = cmp.Or(c.MaxSessions, 4096)
	c.MaxSessionBytes = cmp.Or(c.MaxSessionBytes, 64<<20)
	c.Log = notice.Log(c.Log)
	return c
}

func (c ServerConfig) validate() error {
	v := valid.New("rpc: ServerConfig.")
	if c.TLS != nil {
		if err := errors.Join(c.TLS.Check(c.ID), c.TLS.CheckUsage(x509.ExtKeyUsageServerAuth)); err != nil {
			v.Fail("TLS: %w", err)
		}
	}
	v.Add(positive("ServerConfig", []limit{
		{"MaxMessage", int64(c.MaxMessage)}, {"MaxCalls", int64(c.MaxCalls)}, {"MaxQueue", int64(c.MaxQueue)},
		{"QueueBytes", int64(c.QueueBytes)}, {"Window", int64(c.Window)}, {"MaxConns", int64(c.MaxConns)},
		{"MaxHandshakes", int64(c.MaxHandshakes)}, {"HandshakeTimeout", int64(c.HandshakeTimeout)},
		{"IdleTimeout", int64(c.IdleTimeout)}, {"MaxSessions", int64(c.MaxSessions)},
		{"MaxSessionBytes", int64(c.MaxSessionBytes)},
	}), maxMessage("ServerConfig", c.MaxMessage), maxID("ServerConfig.ID", c.ID))
	return v.Err()
}

// defaultIdle is the default IdleTimeout of both sides.
const defaultIdle = 15 * time.Second

type limit struct {
	name  string
	value int64
}

func positive(config string, limits []limit) error {
	v := valid.New("rpc: " + config + ".")
	for _, l := range limits {
		v.Refuse(l.value < 0, "%s is negative", l.name)
	}
	return v.Err()
}

// maxOverhead bounds the bytes of a frame beside the message: the method's name, the trace, the token and the text of an error.
const maxOverhead = 16 << 10

func maxMessage(config string, n int) error {
	if n > frame.MaxLength-maxOverhead {
		return fmt.Errorf("rpc: %s.MaxMessage is %d, at most %d", config, n, frame.MaxLength-maxOverhead)
	}
	return nil
}

func maxID(name string, id coterie.NodeID) error {
	if len(id) > maxHello/4 {
		return fmt.Errorf("rpc: %s is longer than %d bytes", name, maxHello/4)
	}
	return nil
}

// Server answers calls from its listeners (see [Server.Serve]) and from the Endpoints that it is attached to. Every
// method is safe for concurrent use.
//
// It owns a goroutine for each listener and connection, and a pool of goroutines that run handlers. Close waits for all
// of them.
type Server struct {
	cfg      ServerConfig
	table    *table
	workers  *workers
	counters counters
	open     atomic.Int64 // len(conns); the Close of a user's listener or connection runs under mu, and may call Metrics
	notices  notice.Limiter
	methods  atomic.Pointer[map[string]*method] // copied on write, under mu

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wg     sync.WaitGroup // counts the goroutines of listeners and connections, and the ticker
	active sync.WaitGroup // counts the accepted calls; Add under mu
	once   sync.Once

	waits    context.Context // ends with Shutdown; see Waiting
	endWaits context.CancelFunc

	mu        sync.Mutex // guards the fields below
	draining  bool
	parting   bool // Shutdown has chosen the connections to wait for
	closed    bool
	ticking   bool
	listeners map[*net.Listener]struct{} // by pointer, because the type of a listener need not be comparable
	conns     map[*serverConn]struct{}
	endpoints map[*Endpoint]struct{}
	handshake int // the number of conns that are still in their handshake
}

// method is a registered method of a server.
type method struct {
	name   string
	unary  func(ctx context.Context, payload, buf []byte, f forms) ([]byte, error) // appends the response to buf
	stream func(ctx context.Context, s *stream) error
	meter
}

// NewServer makes a Server and replays its Journal, if it has one. Register methods with Handle, then Serve.
func NewServer(cfg ServerConfig) (*Server, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, listeners: make(map[*net.Listener]struct{}), conns: make(map[*serverConn]struct{}),
		endpoints: make(map[*Endpoint]struct{}),
	}
	var err error
	if s.table, err = newTable(cfg.Journal, cfg.MaxSessions, cfg.MaxSessionBytes); err != nil {
		return nil, err
	}
	if err := s.table.setOwner(cfg.Group, cfg.ID, cfg.UnsafeAcceptUnnamed); err != nil {
		return nil, err
	}
	if s.table.log != nil {
		s.table.log.failed = func(err error) {
			cfg.Log.Error("rpc: ServerConfig.Journal has failed, so the server rejects at-most-once calls", "node", cfg.ID, "error", err)
		}
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.waits, s.endWaits = context.WithCancel(context.Background())
	s.methods.Store(&map[string]*method{})
	s.workers = newWorkers(cfg.MaxCalls, cfg.MaxQueue, s.run)
	s.handle(&method{name: methodSession, unary: s.openSession})
	return s, nil
}

// maxMethod bounds a method's name.
const maxMethod = 255

// handle registers a method; to register one twice is a bug that no error would undo.
func (s *Server) handle(m *method) {
	if m.name == "" || len(m.name) > maxMethod {
		panic(fmt.Sprintf("rpc: method %.300q must have 1 to %d bytes", m.name, maxMethod))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := *s.methods.Load()
	if old[m.name] != nil {
		panic(fmt.Sprintf("rpc: method %q is handled already", m.name))
	}
	next := maps.Clone(old)
	next[m.name] = m
	s.methods.Store(&next)
}

// Serve accepts connections until the listener fails or the Server is shut down or closed. The Server then closes the
// listener, and Serve returns coterie.ErrClosed. It may be called for several listeners.
//
// Without ServerConfig.TLS or Insecure, Serve fails at once for a plain listener beyond the loopback, such as one on ":7000".
// If a wrapper hides the kind of listener, the Server rejects each plain connection from another machine instead.
func (s *Server) Serve(l net.Listener) error {
	if err := exposure.CheckListener(l); err != nil && s.cfg.localOnly() {
		_ = l.Close()
		// Serve usually runs on a goroutine that drops its error.
		s.cfg.Log.Error("rpc: not serving", "node", s.cfg.ID, "error", err)
		return fmt.Errorf("rpc: serve: %w", err)
	}
	s.mu.Lock()
	if s.closed || s.draining {
		s.mu.Unlock()
		_ = l.Close()
		return fmt.Errorf("rpc: serve: %w", coterie.ErrClosed)
	}
	s.listeners[&l] = struct{}{}
	s.wg.Add(1)
	if !s.ticking {
		s.ticking = true
		s.wg.Add(1)
		go s.tick()
		if id := s.cfg.TLS; id != nil {
			s.wg.Go(func() { id.WatchExpiry(s.ctx, s.cfg.Log, s.cfg.ID) })
		}
	}
	s.mu.Unlock()
	s.cfg.Log.Info("rpc: serving", "node", s.cfg.ID, "address", l.Addr(), "tls", s.cfg.TLS != nil)
	defer s.wg.Done()
	defer func() {
		s.mu.Lock()
		delete(s.listeners, &l)
		s.mu.Unlock()
		_ = l.Close()
	}()
	pauses, failures := backoff.Policy{First: 5 * time.Millisecond, Longest: time.Second}, 0
	for {
		raw, err := l.Accept()
		if err == nil {
			failures = 0
			s.admit(raw)
			continue
		}
		s.mu.Lock()
		over := s.closed || s.draining
		s.mu.Unlock()
		if over {
			return fmt.Errorf("rpc: serve: %w", coterie.ErrClosed)
		}
		if errors.Is(err, net.ErrClosed) {
			return fmt.Errorf("rpc: serve: %w", err)
		}
		// Most likely there is no file descriptor left. Those that end will make room.
		pause := pauses.Pause(failures)
		failures++
		if s.notices.Due("accept") {
			s.cfg.Log.Warn("rpc: accept", "error", err, "retry", pause)
		}
		_ = backoff.Sleep(s.ctx, pause) // the next Accept fails after Close
	}
}

// tick cuts off connections that are dead. When the server's certificate was renewed, it sends the clients to new
// connections; the calls in progress end on the old ones.
func (s *Server) tick() {
	defer s.wg.Done()
	ticker := time.NewTicker(max(s.cfg.IdleTimeout/beats, 1))
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-s.ctx.Done():
			return
		}
		var expires time.Time
		if s.cfg.TLS != nil {
			expires = s.cfg.TLS.Expires()
		}
		s.mu.Lock()
		for c := range s.conns {
			switch {
			case !c.handshakeDone:
			case c.pulse.beat(&c.out):
				c.cut(errSilent)
			case !c.shown.Equal(expires):
				c.shown = expires
				c.out.pushNote(kindGoAway, note{})
			}
		}
		s.mu.Unlock()
	}
}

// accept counts a call as running, unless the server accepts no more calls.
func (s *Server) accept() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || s.draining {
		return false
	}
	s.active.Add(1)
	return true
}
