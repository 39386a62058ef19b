package main

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"log/slog"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/coterie-go/coterie/transport/rpc/access"
)

const audience = "shop"

type claims struct {
	jwt.RegisteredClaims
	Roles []string `json:"roles"`
}

// issuer stands for an identity provider. The gateway and the services know only its public key.
type issuer struct {
	public  ed25519.PublicKey
	private ed25519.PrivateKey
}

func newIssuer() issuer {
	public, private, err := ed25519.GenerateKey(nil)
	return must(issuer{public, private}, err)
}

func (i issuer) issue(name string, roles ...string) string {
	c := claims{jwt.RegisteredClaims{Subject: name, Audience: []string{audience}, ExpiresAt: jwt.NewNumericDate(time.Now().Add(24 * time.Hour))}, roles}
	return must(jwt.NewWithClaims(jwt.SigningMethodEdDSA, c).SignedString(i.private))
}

// verifier fixes the algorithm, so that a token cannot choose a weaker one. It demands the audience, so that a token for
// another service does not count here.
func verifier(key ed25519.PublicKey) func(context.Context, string) (access.Caller, error) {
	parser := jwt.NewParser(jwt.WithValidMethods([]string{"EdDSA"}), jwt.WithAudience(audience), jwt.WithExpirationRequired())
	return func(_ context.Context, token string) (access.Caller, error) {
		var c claims
		if _, err := parser.ParseWithClaims(token, &c, func(*jwt.Token) (any, error) { return key, nil }); err != nil || c.Subject == "" {
			return access.Caller{}, cmp.Or(err, jwt.ErrTokenInvalidSubject)
		}
		return access.Caller{Name: c.Subject, Roles: c.Roles, Expires: c.ExpiresAt.Time}, nil
	}
}

// newGuard makes the guard of the gateway or of a service. A service does not trust the gateway's verdict.
func newGuard(key ed25519.PublicKey, log *slog.Logger) *access.Guard {
	return must(access.New(access.Config{Verify: verifier(key), Log: log, Policy: must(access.NewPolicy(
		access.Rule{Role: "reader", Methods: []string{"offers/get", "orders/get"}},
		access.Rule{Role: "customer", Methods: []string{"offers/get", "orders/*"}},
		access.Rule{Role: "operator", Methods: []string{"metrics"}}))}))
}
