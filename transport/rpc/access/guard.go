package access

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/transport/rpc"
)

// MaxToken is the largest size of a token in bytes. Verify sees no larger token.
const MaxToken = 16 << 10

// Caller is a verified user or node. Calls share its Roles and Attributes, so they must not change after Verify.
type Caller struct {
	Name       string
	Roles      []string
	Attributes map[string]string // for conditions and handlers
	Expires    time.Time         // the end of the token; zero is never
}

func (c *Caller) expired(now time.Time) bool { return !c.Expires.IsZero() && !now.Before(c.Expires) }

func (c *Caller) hasRoles(roles []string) bool {
	return !slices.ContainsFunc(roles, func(role string) bool { return !slices.Contains(c.Roles, role) })
}

// Config configures a Guard. It needs a Policy, and Verify, Peers or PeerAsRole.
type Config struct {
	// Verify checks a token. Many goroutines call it at once, also for the same new token. If its issuer is down, it should
	// return coterie.ErrOverloaded: the client may then try again. After other errors the caller is unauthenticated.
	// Its panic goes on with its stack, but with another value, because the value may quote the token.
	//
	// The Guard also calls it about once a minute for the token of a stream or of a waiting call, with a
	// timeout of 30 s. An error then ends those calls, unless it shows an outage: ErrOverloaded, a timeout, an
	// error of the network or of a cluster, or a panic. The Guard logs an outage.
	Verify func(ctx context.Context, token string) (Caller, error)
	// Peers has the roles of the nodes that call without a token. It counts only on connections with TLS. A node's Name is its id.
	Peers  map[coterie.NodeID][]string
	Policy *Policy // the first policy; see Guard.SetPolicy

	MaxAge   time.Duration // how long a verified token is remembered at most; default 1 min
	MaxBytes int           // the memory of these tokens and their callers; default 16 MiB
	Log      *slog.Logger  // rejections, within the bounds of the package comment; default slog.Default from Warn up

	// PeerAsRole gives a node that Peers lacks one role: the id in its certificate. So SetPolicy can add and remove such callers.
	// Each holder of a certificate for the name of a role then has that role.
	PeerAsRole bool
}

// Guard admits calls. Its methods are safe for concurrent use. It needs no Close.
type Guard struct {
	cfg    Config
	peers  map[coterie.NodeID]*Caller
	policy atomic.Pointer[Policy]
	tokens tokens
	holds  sync.Map // its keys are the *hold of streams and waiting calls

	rechecks rechecks

	notices notice.Limiter // bounds the lines about callers without a proven name
	// These two bound the other lines. They are separate, so that many ended tokens hide no missing right.
	denied, unauthenticated notice.Callers

	admitted, verified, missing, tooLarge, invalid, expired, undecided, forbidden, ended, unlogged atomic.Uint64
}

// New makes a Guard.
func New(cfg Config) (*Guard, error) {
	v := valid.New("access: Config.")
	v.Refuse(cfg.Policy == nil, "Policy is required")
	v.Refuse(cfg.Verify == nil && len(cfg.Peers) == 0 && !cfg.PeerAsRole, "Verify or Peers is required")
	v.Refuse(cfg.MaxAge < 0 || cfg.MaxBytes < 0, "MaxAge and MaxBytes must not be negative")
	cfg.MaxAge, cfg.Log = cmp.Or(cfg.MaxAge, time.Minute), notice.Log(cfg.Log)
	g := &Guard{cfg: cfg, peers: map[coterie.NodeID]*Caller{}}
	for id, roles := range cfg.Peers {
		v.Refuse(id == "", "Peers has an empty id")
		g.peers[id] = &Caller{Name: string(id), Roles: slices.Clone(roles)}
	}
	if err := v.Err(); err != nil {
		return nil, err
	}
	g.tokens = tokens{seed: maphash.MakeSeed(), maxBytes: cmp.Or(cfg.MaxBytes, 16<<20), known: map[uint64]*verified{}}
	g.rechecks.byToken = map[string]*recheck{}
	g.policy.Store(cfg.Policy)
	return g, nil
}

// Intercept is an [rpc.Interceptor] for a server. The handler finds its caller by [CallerOf].
func (g *Guard) Intercept(ctx context.Context, info rpc.Info, request any, next rpc.Next) (any, error) {
	ctx, err := g.Admit(ctx, info.Method, request)
	if err != nil {
		return nil, err
	}
	return next(ctx, request)
}

// Admit is the check of Intercept, for other entrances such as an HTTP handler. Give the token to ctx by [rpc.WithToken].
// The returned context has the caller. The error is an [*rpc.Error].
//
// If this Guard has admitted ctx before, its caller stays. So a handler can ask for further rights.
func (g *Guard) Admit(ctx context.Context, method string, request any) (_ context.Context, err error) {
	p := &permit{Context: ctx, guard: g, method: method}
	explained, ok := request.(denial.Request)
	if ok {
		request = explained.Value
		p.missing = explained.Missing
	}
	if p.outer = permitOf(ctx); p.outer != nil && p.outer.guard == g && rpc.TokenOf(p.outer) == rpc.TokenOf(ctx) {
		p.caller = p.outer.latest()
	} else if p.caller, err = g.authenticate(ctx, rpc.TokenOf(ctx)); err != nil {
		return ctx, err
	}
	p.policy = g.policy.Load()
	if explained.Deny || !p.policy.Allows(ctx, *p.caller, method, request) {
		g.forbidden.Add(1)
		return ctx, p.deny()
	}
	g.admitted.Add(1)
	return p, nil
}

// Authenticate returns the caller of a token, without a look at the policy. The error is an [*rpc.Error].
func (g *Guard) Authenticate(ctx context.Context, token string) (Caller, error) {
	caller, err := g.authenticate(ctx, token)
	if err != nil {
		return Caller{}, err
	}
	return *caller, nil
}

func (g *Guard) authenticate(ctx context.Context, token string) (*Caller, error) {
	switch {
	case token == "":
		if node := g.certified(ctx); node != nil {
			return node, nil
		}
		return nil, g.reject(ctx, &g.missing, rpc.Unauthenticated, "no token, and no certificate of a node in Config.Peers")
	case len(token) > MaxToken:
		return nil, g.reject(ctx, &g.tooLarge, rpc.Unauthenticated, "the token is over MaxToken")
	case g.cfg.Verify == nil:
		return nil, g.reject(ctx, &g.invalid, rpc.Unauthenticated, "the call has a token, and Config.Verify is nil")
	}
	if caller := g.tokens.find(token); caller != nil {
		return caller, nil
	}
	switch caller, err := g.ask(ctx, token); {
	case errors.Is(err, coterie.ErrOverloaded), err != nil && ctx.Err() != nil:
		return nil, g.reject(ctx, &g.undecided, rpc.Overloaded, "Config.Verify cannot decide now")
	case err != nil: // its text may quote the token
		return nil, g.reject(ctx, &g.invalid, rpc.Unauthenticated, "Config.Verify has refused the token")
	case caller.expired(time.Now()):
		return nil, g.rejectNamed(ctx, &g.expired, rpc.Unauthenticated, "the token has ended", caller.Name)
	default:
		return caller, nil
	}
}

// ask calls Verify, and remembers a valid token. The returned caller may have expired.
func (g *Guard) ask(ctx context.Context, token string) (*Caller, error) {
	g.verified.Add(1)
	began := time.Now()
	caller, err := g.verify(ctx, token)
	switch {
	case err != nil:
		return nil, err
	case caller.expired(time.Now()):
		return new(caller), nil
	}
	return g.tokens.add(token, caller, began.Add(g.cfg.MaxAge)), nil
}

// certified returns the caller that the certificate of a call names, or nil.
func (g *Guard) certified(ctx context.Context) *Caller {
	id := certifiedID(ctx)
	if node := g.peers[id]; node != nil {
		return node
	}
	if id == "" || !g.cfg.PeerAsRole {
		return nil
	}
	return &Caller{Name: string(id), Roles: []string{string(id)}}
}

// verify replaces the value of a panic, because the server logs it. The stack stays.
func (g *Guard) verify(ctx context.Context, token string) (Caller, error) {
	defer func() {
		if recover() != nil {
			panic("access: Config.Verify has panicked")
		}
	}()
	return g.cfg.Verify(ctx, token)
}

// Metrics counts the decisions of a Guard.
type Metrics struct {
	Admitted   uint64 `help:"Checks that a rule has passed."`
	Verified   uint64 `help:"Calls of Config.Verify."`
	NoToken    uint64 `help:"Rejected calls without a token or a known certificate."`
	TooLarge   uint64 `help:"Rejected calls whose token was over MaxToken."`
	Invalid    uint64 `help:"Rejected calls whose token Config.Verify did not accept."`
	Expired    uint64 `help:"Rejected calls whose token Config.Verify accepted after its end."`
	Undecided  uint64 `help:"Rejected calls for which Config.Verify could not decide."`
	Forbidden  uint64 `help:"Rejected calls of a known caller without the right."`
	Ended      uint64 `help:"Streams and waits that ended with their token or their right."`
	TokenBytes int    `help:"Bytes of the remembered tokens and their callers."`
	Unlogged   uint64 `help:"Rejections of named callers whose log line was suppressed."`
}

// Metrics returns the counters.
func (g *Guard) Metrics() Metrics {
	g.tokens.mu.RLock()
	defer g.tokens.mu.RUnlock()
	return Metrics{
		Admitted: g.admitted.Load(), Verified: g.verified.Load(), NoToken: g.missing.Load(), TooLarge: g.tooLarge.Load(),
		Invalid: g.invalid.Load(), Expired: g.expired.Load(), Undecided: g.undecided.Load(), Forbidden: g.forbidden.Load(),
		Ended: g.ended.Load(), TokenBytes: g.tokens.bytes, Unlogged: g.unlogged.Load(),
	}
}
