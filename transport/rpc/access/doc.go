// Package access decides who may call a method of an rpc.Server.
//
// Use it if the callers of a service have different rights. If all nodes may do everything, mutual TLS is enough. For rights to
// keys, add [github.com/coterie-go/coterie/consensus/kv.Guard]. The package issues no tokens and parses none: use golang-jwt or
// go-oidc in [Config].Verify. A client sends its token by [rpc.WithToken].
//
//	policy, err := access.NewPolicy(
//		access.Rule{Role: "reader", Methods: []string{"orders/get", "orders/list"}},
//		access.Rule{Role: "clerk", Methods: []string{"orders/*"}, If: sameShop})
//	guard, err := access.New(access.Config{Verify: verifyJWT, Policy: policy})
//	server, err := rpc.NewServer(rpc.ServerConfig{ID: "a", TLS: identity, Intercept: []rpc.Interceptor{guard.Intercept}})
//
// # Guarantees
//
//   - A method without a rule is rejected.
//   - A rejected call has not run. Its caller gets [rpc.ErrUnauthenticated] or [rpc.ErrForbidden], with NotRun and without a reason.
//     If an earlier try of the call may have run, the error lacks NotRun and is also coterie.ErrUnknownOutcome.
//     Only the methods of [github.com/coterie-go/coterie/consensus/embed] tell an authenticated caller which right it lacks.
//   - [Config].Log names each denied caller and its method. A noisy caller does not hide the first line of another caller.
//   - Each check uses one whole policy. No decision is remembered, and a new policy makes no token invalid.
//   - A stream and a call in [rpc.Waiting] end with their token, or when a new policy takes their right. Other calls run to their end.
//   - Their token is checked again each minute, so they also end if the issuer withdraws it or takes their role. All streams of a
//     token share that check. An issuer that cannot decide ends nothing.
//   - No log line and no error contains a token, or the error of Verify.
//
// # Limits
//
//   - In ten minutes the log has at most 10 denials of one caller, and 2,048 denials of 1,024 callers in total. A line that would
//     repeat is suppressed too. The caller's next line has the count of its suppressed lines, and [Metrics].Unlogged has the total.
//   - Ended tokens, and certificates that fail authentication, have a second budget of that size. Each other reason gets one line.
//   - A token has at most [MaxToken] bytes. Each holder of a token can use it, so give the server TLS.
//   - A token that its issuer withdraws is accepted for up to [Config].MaxAge. Its streams end within another minute.
//   - A repeated AtMostOnce call gets its stored response without a new check, also after its token or right has ended.
//   - Each invalid token costs a call of Verify. Put a limiter before the guard if strangers can reach it.
//   - The server finds the method and decodes the request before the guard runs. So a caller without rights learns which methods exist.
package access
