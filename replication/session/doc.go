// Package session gives one user a consistent view of a store whose replicas may lag.
//
// Use it to read from nearby replicas without showing a user older data than before. The whole session is a [Token],
// which a cookie or a header can carry to another process. If all users must see each write at once, use consensus/kv.
//
// It works over any [Store], such as a leaderless.Client or a primarybackup.SessionStore. Call [Open] for each request,
// with the token of the user's previous request. Here nodes holds three nodes of package leaderless.
//
//	first, _ := session.Open(session.Config{Store: nodes[0]}, nil) // a new user has no token
//	first.Write(context.Background(), "name", []byte("Ada"))
//	cookie := first.Token().String()
//
//	// The next request arrives at another process.
//	token, _ := session.ParseToken(cookie)
//	second, _ := session.Open(session.Config{Store: nodes[2]}, token)
//	name, err := second.Read(context.Background(), "name") // "Ada", even if that replica lags
//
// Error checks are omitted. Send the new token back after reads too.
//
// # Guarantees
//
// By default a session has all four guarantees of Terry et al., "Session guarantees for weakly consistent replicated
// data", 1994: see [Guarantee]. [Config.MaxAge] also bounds how long the writes of other users stay invisible.
//
// The token goes with writes as well as reads. If a failover has lost data that the session has seen, both return
// [ErrLost] without waiting for the end of the context. A call that fails leaves the token unchanged.
//
// Over primarybackup a token stays valid through restarts, snapshots, and each change of the primary that loses no write.
// The exception is a snapshot without the history of the primaries, as from a time when a member or learner had never answered.
// A node that loads such a snapshot returns [ErrLost] for tokens from before the snapshot's last start or change of the primary.
//
// # Limits
//
//   - A session is a sequence of calls. Two requests that start from one token are two sessions from then on.
//   - A write whose outcome is unknown is not a part of the session.
//   - A token has a checksum, but is neither signed nor secret. It may contain keys.
//   - MaxAge compares the wall clocks of the processes that share a token. Their skew adds to the bound.
package session
