package session

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/enum"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/position"
)

// Errors of sessions and their stores. They come wrapped: test with errors.Is.
var (
	// ErrLost is returned when the store has lost data that the session has seen, or cannot confirm that it has the data.
	// Tell the user, and start again with an empty token.
	ErrLost = position.ErrLost
	// ErrBehind is returned when a replica has not caught up in time. Nothing was done. Retry, or ask another replica.
	ErrBehind = position.ErrBehind
	// ErrToken is returned for a token that is damaged or belongs to another store. Start again with an empty token.
	ErrToken = position.ErrToken
)

// Store is a replicated store. A position is a set of writes, in the store's own encoding; empty means no writes.
// Each returned position includes after. Nobody changes a position. A Store must check after, which comes from outside.
// It returns [ErrLost] if it can never reach after, and may return [ErrBehind] instead of waiting.
type Store interface {
	// Read answers from a state that includes after. The position includes the write that it has seen.
	Read(ctx context.Context, key string, after []byte) (value, position []byte, err error)
	// Write orders a write behind after, for all readers. The position includes the new write.
	Write(ctx context.Context, key string, value, after []byte) (position []byte, err error)
}

// Guarantee is a set of session guarantees. A session may give more guarantees than you ask for.
type Guarantee uint8

// The guarantees. Combine them with |.
const (
	ReadYourWrites    Guarantee = 1 << iota // a read sees the session's earlier writes
	MonotonicReads                          // a read sees the writes that the session's earlier reads saw
	MonotonicWrites                         // a write follows the session's earlier writes
	WritesFollowReads                       // a write follows the writes that the session's earlier reads saw

	All = ReadYourWrites | MonotonicReads | MonotonicWrites | WritesFollowReads
)

// String lists the guarantees, as in "read your writes+monotonic reads". It is "none" for 0.
func (g Guarantee) String() string {
	var names []string
	for bit := range 8 {
		if one := g & (1 << bit); one != 0 {
			names = append(names, enum.Name(one, "", "read your writes", "monotonic reads", "", "monotonic writes", "", "", "", "writes follow reads"))
		}
	}
	return cmp.Or(strings.Join(names, "+"), "none")
}

// Config describes the store and the guarantees of sessions.
type Config struct {
	Store Store // takes the writes, and the reads that Nearby does not answer; required
	// Nearby is a replica of Store that gets the reads first. If it returns an error, Store is asked. Default
	// none.
	Nearby     Store
	Name       string    // names the store; tokens with another name are rejected
	Guarantees Guarantee // default All

	// MaxAge makes each read see all writes that ended more than MaxAge before it. A key is read from Nearby
	// only if the session has read it from Store within this time. The reads of Store must be up to date.
	// Default 0: no bound.
	MaxAge time.Duration
	// OneLog says that a position includes all earlier writes of all keys, as in primarybackup. For MaxAge,
	// one read from Store then counts for all keys. Otherwise a token remembers the last 16 keys.
	OneLog bool
}

// Session is one user's sequence of reads and writes. It is not safe for concurrent use, and needs no Close.
type Session struct {
	cfg      Config
	position []byte
	fresh    []freshRead // oldest first
}

// freshRead notes the start of a read from Config.Store.
type freshRead struct {
	key uint64 // a hash; 0 with Config.OneLog
	at  int64  // Unix nanoseconds
}

const maxFreshReads = 16

// Open continues the session of a token. An empty token starts a new session. Open does not call the store.
// The error is [ErrToken] or a *coterie.FormatError, or names the wrong fields of the Config.
func Open(cfg Config, token Token) (*Session, error) {
	cfg.Guarantees = cmp.Or(cfg.Guarantees, All)
	v := valid.New("session: Config.")
	v.Refuse(cfg.Store == nil, "Store is required")
	v.Refuse(cfg.Guarantees > All, "Guarantees %d is unknown", cfg.Guarantees)
	v.Refuse(cfg.MaxAge < 0, "MaxAge %v is negative", cfg.MaxAge)
	s := &Session{cfg: cfg}
	if err := errors.Join(v.Err(), s.load(token)); err != nil {
		return nil, err
	}
	return s, nil
}

// Read returns the value of a key. Its errors are the errors of Config.Store.
func (s *Session) Read(ctx context.Context, key string) ([]byte, error) {
	var now freshRead
	if s.cfg.MaxAge > 0 {
		if now.at = time.Now().UnixNano(); !s.cfg.OneLog {
			now.key = xxhash.Sum64String(key)
		}
	}
	if s.cfg.Nearby != nil && s.isFresh(now) {
		if value, err := s.readFrom(ctx, s.cfg.Nearby, key); err == nil || ctx.Err() != nil {
			return value, err
		}
	}
	value, err := s.readFrom(ctx, s.cfg.Store, key)
	if err == nil && s.cfg.MaxAge > 0 {
		s.fresh = append(slices.DeleteFunc(s.fresh, func(r freshRead) bool { return r.key == now.key }), now)
		s.fresh = s.fresh[max(0, len(s.fresh)-maxFreshReads):]
	}
	return value, err
}

func (s *Session) isFresh(now freshRead) bool {
	return s.cfg.MaxAge == 0 || slices.ContainsFunc(s.fresh, func(r freshRead) bool {
		return r.key == now.key && r.at <= now.at && r.at > now.at-int64(s.cfg.MaxAge)
	})
}

func (s *Session) readFrom(ctx context.Context, store Store, key string) ([]byte, error) {
	value, reached, err := store.Read(ctx, key, s.position)
	if err != nil {
		return nil, err
	}
	if s.cfg.Guarantees&(MonotonicReads|WritesFollowReads) != 0 || s.cfg.MaxAge > 0 {
		s.position = reached
	}
	return value, nil
}

// Write sets the value of a key. Its errors are the errors of Config.Store.
func (s *Session) Write(ctx context.Context, key string, value []byte) error {
	reached, err := s.cfg.Store.Write(ctx, key, value, s.position)
	if err == nil && s.cfg.Guarantees&(ReadYourWrites|MonotonicWrites) != 0 {
		s.position = reached
	}
	return err
}

// UnmarshalJSON returns an error, because JSON does not hold the state. Keep the [Token] of the session.
func (s *Session) UnmarshalJSON([]byte) error { return wire.RefuseJSON(s) }
