package access

import (
	"cmp"
	"context"
	"fmt"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/denial"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/rpc"
)

// maxLoggedBytes bounds each text of a log line that a caller or the issuer of its token has chosen.
const maxLoggedBytes = 256

func clip(text string) string {
	if len(text) > maxLoggedBytes {
		return wire.Clip(text, maxLoggedBytes) + "..."
	}
	return text
}

// certifiedID returns the id in the verified certificate of a call, or "".
func certifiedID(ctx context.Context) coterie.NodeID {
	return cmp.Or(rpc.VerifiedPeer(ctx), coterie.NodeID(callopt.PeerOf(ctx)))
}

// reject ends a call that is not authenticated. The caller learns no reason.
func (g *Guard) reject(ctx context.Context, count *atomic.Uint64, code rpc.Code, reason string) error {
	return g.rejectNamed(ctx, count, code, reason, string(certifiedID(ctx)))
}

// rejectNamed is reject for a name that a certificate or a token proves. The name may be empty. A name that the caller only claims
// must not get its own lines, or else a stranger could use up the lines of all callers.
func (g *Guard) rejectNamed(ctx context.Context, count *atomic.Uint64, code rpc.Code, reason, name string) error {
	count.Add(1)
	if name == "" {
		if g.notices.Due(reason) {
			g.warn(ctx, reason)
		}
	} else if suppressed, due := g.due(&g.unauthenticated, name, reason, ""); due {
		g.warn(ctx, reason, "caller", clip(name), "suppressed", suppressed)
	}
	return &rpc.Error{Code: code, Message: "rpc: " + code.String(), NotRun: true}
}

// deny logs that the caller of a permit lacks its right. It returns the error for the caller.
func (p *permit) deny() *rpc.Error {
	err := &rpc.Error{Code: rpc.Forbidden, Message: rpc.ErrForbidden.Error(), NotRun: true}
	reason := "no rule permits " + clip(p.method)
	var missing denial.Missing
	if p.missing != nil {
		missing = p.missing()
		if missing.Right == "" {
			reason = missing.String()
			err.Message += ": " + reason
		} else { // a policy in Go has methods, and not the words of a policy file
			err.Message += fmt.Sprintf(": %v (%s)", missing, p.method)
		}
	}
	// Config.Verify need not name its callers. Their roles then keep them apart.
	caller := p.latest()
	name := caller.Name
	if name == "" {
		name = fmt.Sprint(caller.Roles)
	}
	suppressed, due := p.guard.due(&p.guard.denied, name, cmp.Or(missing.Right, reason), missing.Object)
	if !due {
		return err
	}
	facts := []any{"caller", clip(caller.Name), "roles", loggedRoles(caller.Roles)}
	if missing.Right != "" {
		facts = append(facts, "right", missing.Right)
	}
	if missing.Object != "" {
		facts = append(facts, "object", missing.Object)
	}
	p.guard.warn(p.Context, reason, append(facts, "suppressed", suppressed)...)
	return err
}

// loggedRoles truncates the roles of a user with many groups.
func loggedRoles(roles []string) (logged []string) {
	bytes := 0
	for _, role := range roles {
		if bytes > maxLoggedBytes {
			return append(logged, "...")
		}
		logged = append(logged, clip(role))
		bytes += len(role) + 1
	}
	return logged
}

// due is notice.Callers.Due, and counts each suppressed line.
func (g *Guard) due(limiter *notice.Callers, name, kind, object string) (suppressed uint64, due bool) {
	suppressed, due = limiter.Due(name, kind, object)
	if !due {
		g.unlogged.Add(1)
	}
	return suppressed, due
}

func (g *Guard) warn(ctx context.Context, reason string, facts ...any) {
	g.cfg.Log.WarnContext(ctx, "access: call rejected", append(facts, "reason", reason, "peer", coterie.NodeID(clip(string(rpc.Peer(ctx)))))...)
}
