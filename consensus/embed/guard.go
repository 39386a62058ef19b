package embed

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/transport/rpc"
	"github.com/coterie-go/coterie/transport/rpc/access"
)

// These are the methods for the policy of Config.Guard. They are the same for Go clients and for HTTP. The pattern "embed/*" gives all.
//
// A denial tells an authenticated caller the method, the missing right in the words of the policy file of coterie serve, and the key,
// topic or queue of its request. It tells nothing about the data. The log of the Guard names the caller too.
const (
	MayConnect      = "embed/connect"       // every call to the keys, the queues or Config.StateMachine needs it too
	MayReadKeys     = "embed/kv/read"       // the request is one kv.Span; kv.Guard lists the spans; a watch is checked before each response
	MayWriteKeys    = "embed/kv/write"      // the request is one kv.Span
	MayReadQueues   = "embed/mq/read"       // all queries of all queues and logs; see QueueRules for fewer rights
	MayWriteQueues  = "embed/mq/write"      // all their commands; give MayReadQueues with it, because Go clients often ask first
	MayReadMachine  = "embed/machine/read"  // the request is the query for Config.StateMachine, as []byte
	MayWriteMachine = "embed/machine/write" // the request is the command, as []byte
	MayInspect      = "embed/admin/inspect" // the status page, the metrics and the list of members
	MayOperate      = "embed/admin/operate" // membership changes; a new member gets all data
	MayBackUp       = "embed/admin/backup"  // backup and restore of all data, together with the right to all keys
)

// Below is the condition that a rule for MayReadKeys or MayWriteKeys holds only for the keys with a prefix.
func Below(prefix string) access.Condition {
	keys := kv.Prefix(prefix)
	return func(_ context.Context, _ access.Caller, request any) bool {
		span, ok := request.(kv.Span)
		return ok && keys.Covers(span)
	}
}

// QueueRules returns the rules that limit a role to some topics and queues, also within a transaction. The role needs [MayConnect]
// too. The rights of two calls do not add up within one batch: a batch passes if one mq.Rights covers all its parts.
func QueueRules(role string, rights mq.Rights) []access.Rule {
	return []access.Rule{
		{Role: role, Methods: []string{MayReadQueues}, If: atGate(rights, mq.Rights.AllowsQuery)},
		{Role: role, Methods: []string{MayWriteQueues}, If: atGate(rights, mq.Rights.AllowsCommand)},
	}
}

// deferralKey has a *bool. A condition sets it to admit an HTTP request only up to the gate.
type deferralKey struct{}

// atGate is a condition on the commands or queries of the queues. It cannot judge an HTTP request, whose body is still unread.
func atGate(rights mq.Rights, allows func(mq.Rights, []byte) bool) access.Condition {
	return func(ctx context.Context, _ access.Caller, request any) bool {
		if encoded, ok := request.([]byte); ok {
			allowed := allows(rights, encoded)
			if tried, ok := ctx.Value(triedKey{}).(*triedRights); ok && !allowed {
				*tried = append(*tried, rights)
			}
			return allowed
		}
		deferred, ok := ctx.Value(deferralKey{}).(*bool)
		if ok {
			*deferred = true
		}
		return ok
	}
}

// entranceKey marks the context of a call from outside. The node's own process has all rights.
type entranceKey struct{}

const byRPC, byHTTP = "rpc", "http"

// intercept guards the rpc server. The user's own methods keep their names.
func (n *Node) intercept(ctx context.Context, info rpc.Info, request any, next rpc.Next) (any, error) {
	if !strings.HasPrefix(info.Method, "consensus/") {
		return n.cfg.Guard.Intercept(ctx, info, request, next)
	}
	ctx = context.WithValue(ctx, entranceKey{}, byRPC)
	ctx, err := n.cfg.Guard.Admit(ctx, MayConnect, denial.Request{Value: request, Missing: missingToConnect})
	if err != nil {
		return nil, err
	}
	return next(ctx, request)
}

// admit returns the context of an HTTP request. The gate checks the keys later.
func (n *Node) admit(r *http.Request, pattern string) (ctx context.Context, err error) {
	if n.cfg.Guard == nil {
		return r.Context(), nil
	}
	ctx = callopt.Bearer(r.Context(), r.Header.Get("Authorization"))
	need := func(method string, request any) {
		if err == nil {
			missing := func() denial.Missing { return missingForRoute(r, pattern, method) }
			ctx, err = n.cfg.Guard.Admit(ctx, method, denial.Request{Value: request, Missing: missing})
		}
	}
	verb, path, _ := strings.Cut(pattern, " ")
	either := func(read, write string) string {
		if verb == http.MethodGet {
			return read
		}
		return write
	}
	switch part, rest, _ := strings.Cut(strings.TrimPrefix(path, "/v1/"), "/"); {
	case part == "kv", part == "txn", part == "watch", part == "leases":
		need(MayConnect, r)
		ctx = context.WithValue(ctx, entranceKey{}, byHTTP)
	case part == "queues", part == "topics", part == "groups", part == "logs":
		need(MayConnect, r)
		connected, deferred := ctx, false
		ctx = context.WithValue(ctx, deferralKey{}, &deferred)
		if need(either(MayReadQueues, MayWriteQueues), r); strings.HasSuffix(rest, "/take") {
			need(MayReadQueues, r)
		}
		// The gate checks only on demand, because a user's condition may know only the HTTP request. The conditional permits
		// are dropped, or else each new policy would end all long polls.
		if deferred {
			ctx = context.WithValue(connected, entranceKey{}, byHTTP)
		}
	case rest == "backup", rest == "restore":
		need(MayBackUp, r)
		need(either(MayReadKeys, MayWriteKeys), kv.Span{})
	default:
		need(either(MayInspect, MayOperate), r)
	}
	return ctx, err
}

// gate checks the commands and queries that come from outside.
type gate struct {
	consensus.Waiter
	guard   *access.Guard
	machine *machine
	keys    consensus.Waiter // a kv.Guard around dryKeys
}

func newGate(whole consensus.Waiter, guard *access.Guard, m *machine) *gate {
	g := &gate{Waiter: whole, guard: guard, machine: m}
	g.keys = kv.Guard(dryKeys{&view{Waiter: whole, kind: kindKeys}}, func(ctx context.Context, reads, writes []kv.Span) (err error) {
		for i := 0; i < len(reads) && err == nil; i++ {
			err = checkKeys(ctx, guard, MayReadKeys, reads[i])
		}
		for i := 0; i < len(writes) && err == nil; i++ {
			err = checkKeys(ctx, guard, MayWriteKeys, writes[i])
		}
		return err
	})
	return g
}

// dryKeys answers queries, but applies no command, because a command of the keys may be a part of a larger command.
type dryKeys struct{ *view }

// Propose has a result if the kv.Guard asks for a secret id.
func (dryKeys) Propose(ctx context.Context, _ []byte) ([]byte, error) {
	if callopt.IsSecret(ctx) {
		return []byte{}, nil
	}
	return nil, nil
}

func checkKeys(ctx context.Context, guard *access.Guard, method string, span kv.Span) error {
	missing := func() denial.Missing { return missingForKeys(ctx, method, span) }
	if _, err := guard.Admit(ctx, method, denial.Request{Value: span, Missing: missing}); err != nil {
		return denial.ExplainedError{Err: err}
	}
	return nil
}

func (g *gate) admitQueues(ctx context.Context, method string, request []byte) (context.Context, error) {
	var tried triedRights
	missing := func() denial.Missing { return tried.missing(method, request) }
	return g.guard.Admit(context.WithValue(ctx, triedKey{}, &tried), method, denial.Request{Value: request, Missing: missing})
}

func (g *gate) admitMachine(ctx context.Context, method string, request []byte) (context.Context, error) {
	return g.guard.Admit(ctx, method, denial.Request{Value: request, Missing: missingAll})
}

// deny rejects a request that no right permits. It goes through the Guard, which logs the caller.
func (g *gate) deny(ctx context.Context) error {
	_, err := g.guard.Admit(ctx, MayConnect, denial.Request{Deny: true, Missing: missingNoRight})
	return err
}

// explainKeys adds the explanation to the error of a request that the kv.Guard has rejected without a check, because it is unknown.
func (g *gate) explainKeys(ctx context.Context, err error) error {
	if _, explained := errors.AsType[denial.ExplainedError](err); !explained && errors.Is(err, rpc.ErrForbidden) {
		return g.deny(ctx)
	}
	return err
}

// permit returns the context for the command.
func (g *gate) permit(ctx context.Context, command []byte) (context.Context, error) {
	entrance := ctx.Value(entranceKey{})
	switch kind, first, rest, err := g.machine.split(command); {
	case entrance == nil:
		return ctx, nil
	case err != nil:
	case kind == kindKeys:
		return g.permitKeys(ctx, rest)
	case kind == kindCommit:
		if ctx, err = g.permitKeys(ctx, first); len(rest) > 0 {
			_, queuesErr := g.admitQueues(ctx, MayWriteQueues, rest)
			err = cmp.Or(err, queuesErr)
		}
		return ctx, err
	case kind == kindQueues:
		_, err = g.admitQueues(ctx, MayWriteQueues, rest)
		return ctx, err
	case kind == kindCustom:
		_, err = g.admitMachine(ctx, MayWriteMachine, rest)
		return ctx, err
	case kind == kindOnce && entrance == byHTTP: // a Go client could name the key of another caller
		return g.permit(ctx, rest)
	}
	return ctx, g.deny(ctx)
}

func (g *gate) permitKeys(ctx context.Context, command []byte) (context.Context, error) {
	secret, err := g.keys.Propose(ctx, command)
	if secret != nil {
		ctx = callopt.Secret(ctx)
	}
	return ctx, g.explainKeys(ctx, err)
}

func (g *gate) OpenSession(ctx context.Context) (uint64, error) {
	return g.Waiter.OpenSession(callopt.Secret(ctx))
}

func (g *gate) Propose(ctx context.Context, command []byte) ([]byte, error) {
	ctx, err := g.permit(ctx, command)
	if err != nil {
		return nil, err
	}
	return g.Waiter.Propose(ctx, command)
}

func (g *gate) ProposeAs(ctx context.Context, tag consensus.Tag, command []byte) ([]byte, error) {
	ctx, err := g.permit(ctx, command)
	if err != nil {
		return nil, err
	}
	return g.Waiter.ProposeAs(ctx, tag, command)
}

func (g *gate) Wait(ctx context.Context, query []byte, _ time.Duration) ([]byte, error) {
	return g.Read(ctx, query)
}

func (g *gate) Read(ctx context.Context, query []byte) (_ []byte, err error) {
	switch kind, _, rest, _ := g.machine.split(query); { // a malformed query has another kind than these
	case ctx.Value(entranceKey{}) == nil:
	case kind == kindKeys:
		response, err := g.keys.Read(ctx, rest)
		return response, g.explainKeys(ctx, err)
	case kind == kindQueues:
		ctx, err = g.admitQueues(ctx, MayReadQueues, rest)
	case kind == kindCustom:
		ctx, err = g.admitMachine(ctx, MayReadMachine, rest)
	default:
		err = g.deny(ctx)
	}
	if err != nil {
		return nil, err
	}
	return g.Waiter.Read(ctx, query)
}
