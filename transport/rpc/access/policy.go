package access

import (
	"context"
	"slices"
	"strings"

	"github.com/coterie-go/coterie/internal/valid"
)

// Condition reports whether a rule holds for a request. The request has the type that the handler takes. Many goroutines call
// a Condition at once.
type Condition func(ctx context.Context, caller Caller, request any) bool

// Rule gives a role the right to call methods.
type Rule struct {
	Role string
	// Methods are whole names, or patterns. The pattern "orders/*" matches all names that begin with "orders/", and "*" all names.
	Methods []string
	// If limits the right; default none. A rule with a condition permits no stream, because a stream begins without a request.
	If Condition
}

// Policy is a set of rules. It permits a call if one rule permits it. It never changes. The zero value permits nothing.
type Policy struct{ grants map[subject]grant }

// subject is a role with the name of a method, or with the part of a pattern before its star.
type subject struct {
	role, name string
	prefix     bool
}

type grant struct {
	always     bool
	conditions []Condition
}

// NewPolicy makes a policy. The error names each wrong rule by its position, from 1.
func NewPolicy(rules ...Rule) (*Policy, error) {
	p, v := &Policy{grants: map[subject]grant{}}, valid.New("access: rule ")
	for i, r := range rules {
		v.Refuse(r.Role == "", "%d has an empty Role", i+1)
		v.Refuse(len(r.Methods) == 0, "%d, of role %q, has no Methods", i+1, r.Role)
		for _, pattern := range r.Methods {
			name, prefix := strings.CutSuffix(pattern, "*")
			v.Refuse(pattern == "" || pattern != strings.TrimSpace(pattern) || strings.Contains(name, "*") || prefix && name != "" && !strings.HasSuffix(name, "/"),
				`%d, of role %q, has the malformed pattern %q; want a name, "name/*" or "*"`, i+1, r.Role, pattern)
			g := p.grants[subject{r.Role, name, prefix}]
			if g.always = g.always || r.If == nil; !g.always {
				g.conditions = append(g.conditions, r.If)
			}
			p.grants[subject{r.Role, name, prefix}] = g
		}
	}
	if err := v.Err(); err != nil {
		return nil, err
	}
	return p, nil
}

// Allows reports whether a caller may call a method. If the request is nil, only the rules without a condition count. The time
// grows with the caller's roles and the slashes in the method, but not with the number of rules.
func (p *Policy) Allows(ctx context.Context, caller Caller, method string, request any) bool {
	granted := func(s subject) bool {
		g := p.grants[s]
		return g.always || request != nil && slices.ContainsFunc(g.conditions, func(holds Condition) bool { return holds(ctx, caller, request) })
	}
	for _, role := range caller.Roles {
		if granted(subject{role, method, false}) {
			return true
		}
		for end := len(method); end >= 0; {
			if end = strings.LastIndexByte(method[:end], '/'); granted(subject{role, method[:end+1], true}) {
				return true
			}
		}
	}
	return false
}
