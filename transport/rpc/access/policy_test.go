package access_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/transport/rpc/access"
)

func TestNewPolicyNamesAWrongRule(t *testing.T) {
	for _, wrong := range []access.Rule{rule("", "a"), rule("r"), rule("r", ""), rule("r", "a*"), rule("r", "*/a"), rule("r", "a/**"), rule("r", "a ")} {
		_, err := access.NewPolicy(rule("r", "a"), wrong)
		require.ErrorContains(t, err, "access: rule 2", wrong)
	}
}

func matches(pattern, method string) bool {
	prefix, star := strings.CutSuffix(pattern, "*")
	return pattern == method || star && strings.HasPrefix(method, prefix)
}

func TestAPolicyEqualsAScanOfItsRules(t *testing.T) {
	role, pattern := rapid.StringMatching(`[xyz]`), rapid.StringMatching(`[a/]{1,3}|([a/]{0,2}/)?\*`)
	rapid.Check(t, func(t *rapid.T) {
		caller := access.Caller{Roles: rapid.SliceOfN(role, 0, 3).Draw(t, "roles")}
		method, request := rapid.StringMatching(`[a/*]{0,4}`).Draw(t, "method"), rapid.SampledFrom([]any{nil, 1, 2}).Draw(t, "request")
		rules, want := make([]access.Rule, rapid.IntRange(0, 12).Draw(t, "rules")), false
		for i := range rules {
			r, only := rule(role.Draw(t, "role"), pattern.Draw(t, "pattern")), rapid.IntRange(0, 2).Draw(t, "only")
			if only > 0 {
				r.If = func(_ context.Context, _ access.Caller, request any) bool { return request.(int) == only }
			}
			rules[i], want = r, want || slices.Contains(caller.Roles, r.Role) && matches(r.Methods[0], method) && (only == 0 || request == only)
		}
		require.Equal(t, want, must(access.NewPolicy(rules...)).Allows(t.Context(), caller, method, request))
	})
}
