package callopt

import (
	"context"
	"strings"
)

type (
	tokenKey  struct{}
	secretKey struct{}
)

// WithToken sets the token that the calls of a context send. A token that a handler has received is not such a token.
func WithToken(ctx context.Context, token string) context.Context {
	return context.WithValue(ctx, tokenKey{}, token)
}

// TokenOf returns the token of [WithToken].
func TokenOf(ctx context.Context) (token string, set bool) {
	token, set = ctx.Value(tokenKey{}).(string)
	return token, set
}

// Bearer adds the token of an HTTP header Authorization to a context, if the header has a bearer token.
func Bearer(ctx context.Context, authorization string) context.Context {
	if scheme, token, _ := strings.Cut(authorization, " "); strings.EqualFold(scheme, "Bearer") {
		return WithToken(ctx, strings.TrimSpace(token))
	}
	return ctx
}

// Secret asks for an Entry.Unique that no other caller can guess. So a session or a lease belongs to the holders of its id.
func Secret(ctx context.Context) context.Context { return context.WithValue(ctx, secretKey{}, true) }

// IsSecret reports whether the context comes from [Secret].
func IsSecret(ctx context.Context) bool { return ctx.Value(secretKey{}) != nil }

// Permit is the right by which a call was admitted. It may lapse while the call waits.
type Permit interface {
	// Hold calls end once if the right lapses before release returns. The function end must not block.
	Hold(end func(reason error)) (release func())
}

// PermitKey is the context key of a Permit.
type PermitKey struct{}

// Hold is Permit.Hold. It does nothing if the context has no Permit.
func Hold(ctx context.Context, end func(reason error)) (release func()) {
	if p, ok := ctx.Value(PermitKey{}).(Permit); ok {
		return p.Hold(end)
	}
	return func() {}
}
