package leaderless

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/hashring"
	"github.com/coterie-go/coterie/internal/valid"
)

// Config describes one node. Ring, N, R, W, Merge, Grace and HintTTL must be the same on every node.
type Config struct {
	// ID is required. It has at most 255 bytes, none of them zero. A node outside the Ring only coordinates.
	ID coterie.NodeID
	// Ring places the keys. The node owns the table: give each node a table of its own, and change it by
	// SetPlacement only. After a restart, the stored [Placement] overrides an unchanged Ring. So call
	// SetPlacement after Start if the node was down while the ring changed back, or if you have abandoned a
	// change. Required.
	Ring *hashring.Table[coterie.NodeID]

	N int // replicas of each key (replication factor), at most 16; default 3
	R int // replicas that must answer a read, of a request that does not say; default N/2+1
	W int // replicas that must have a write on disk, of a request that does not say; default N/2+1

	// Sloppy lets the nodes that follow in a key's order of preference stand in for replicas that do not
	// answer within HintAfter. Writes then succeed while any W nodes are up, and reads while any R nodes are.
	// A read may miss an acknowledged write until its hints are delivered.
	Sloppy bool
	// Merge joins two values of a key that were written concurrently; nil keeps them as siblings. It must be
	// deterministic, commutative, associative and idempotent (the join of a CRDT's states is), and may not
	// change its arguments.
	Merge func(key string, a, b []byte) []byte

	// Timeout ends an operation that gets no quorum. Time in the queue of a busy link does not count. Default
	// 5 s; at most half of Grace.
	Timeout time.Duration
	// Resend is the silence after which a node is probed, and gets a lost request again. Default 100 ms.
	Resend time.Duration
	// HintAfter is the silence after which a write for a replica is stored as a hint. The time to transfer
	// large values is added. Default 500 ms.
	HintAfter time.Duration
	HintTTL   time.Duration // age at which a hint expires; at most a quarter of Grace; default 3 h
	SyncEvery time.Duration // between two anti-entropy rounds with one peer; default 30 s
	// Grace is how long the tombstone of a deleted key is kept. A replica is rejected if no round of
	// anti-entropy with it could be ended for so long. Default 240 h.
	Grace time.Duration

	MaxPending   int // operations in progress on this node; default 4096
	MaxKey       int // bytes in a key; default 1 KiB
	MaxValue     int // bytes in a value; default 1 MiB
	MaxSiblings  int // with more siblings of a key, a write must come with a context; default 32
	MaxHintBytes int // that hints may take, stand-in copies included; default 64 MiB

	// Clock is the wall clock. It is read once, at the start, to find out how long the node was away.
	// Required by NewCore; Start takes time.Now for nil.
	Clock func() time.Time
	Seed  uint64 // randomness of timers; required by NewCore; Start generates one for 0

	Transport coterie.Transport // required by Start; not closed by the Node
	Journal   coterie.Journal   // required by Start; not closed by the Node
	// Handle receives the events about hints, rejection and anti-entropy, on the node's goroutine. It must
	// not block and must not call the Node. Its panic stops the node. If it is nil, the events are dropped.
	Handle func(event any)
	Log    *slog.Logger // Start only; default slog.Default from Warn up

	// AcceptJournal makes the other nodes accept this node's journal, although they have met a later one;
	// Start only. Set it for one start after a restore of the whole group, or after a copy has run beside
	// this node. Reads can miss the writes that the journal lacks.
	AcceptJournal bool
}

func (c Config) withDefaults() Config {
	number := func(v *int, standard int) {
		if *v == 0 {
			*v = standard
		}
	}
	span := func(v *time.Duration, standard time.Duration) {
		if *v == 0 {
			*v = standard
		}
	}
	number(&c.N, 3)
	number(&c.R, c.N/2+1)
	number(&c.W, c.N/2+1)
	number(&c.MaxPending, 4096)
	number(&c.MaxKey, 1<<10)
	number(&c.MaxValue, 1<<20)
	number(&c.MaxSiblings, 32)
	number(&c.MaxHintBytes, 64<<20)
	span(&c.Resend, 100*time.Millisecond)
	span(&c.HintAfter, 500*time.Millisecond)
	span(&c.SyncEvery, 30*time.Second)
	span(&c.Grace, 240*time.Hour)
	span(&c.Timeout, min(5*time.Second, c.Grace/2))
	span(&c.HintTTL, min(3*time.Hour, c.Grace/4))
	return c
}

// maxReplicas is the limit of Config.N. A hashring.Table has the same limit for the replicas of a partition.
const maxReplicas = 16

func (c Config) validate() error {
	v := valid.New("leaderless: Config.")
	v.Refuse(c.ID == "", "ID is required")
	v.Refuse(len(c.ID) > maxID, "ID has %d bytes, over %d", len(c.ID), maxID)
	v.Refuse(strings.ContainsRune(string(c.ID), 0), "ID %q has a zero byte", c.ID)
	v.Refuse(c.Ring == nil, "Ring is required")
	v.Refuse(c.N < 1 || c.N > maxReplicas, "N %d is not within 1 and %d", c.N, maxReplicas)
	v.Refuse(c.R < 1 || c.R > c.N, "R %d is not within 1 and N %d", c.R, c.N)
	v.Refuse(c.W < 1 || c.W > c.N, "W %d is not within 1 and N %d", c.W, c.N)
	v.Unit("HintTTL", c.HintTTL)
	v.Unit("Grace", c.Grace)
	for _, d := range []struct {
		name string
		span time.Duration
	}{
		{"Timeout", c.Timeout}, {"Resend", c.Resend}, {"HintAfter", c.HintAfter}, {"HintTTL", c.HintTTL},
		{"SyncEvery", c.SyncEvery}, {"Grace", c.Grace},
	} {
		v.Refuse(d.span < 0 || d.span > maxSpan, "%s %v is not within 0 and %v", d.name, d.span, maxSpan)
	}
	v.Refuse(c.Timeout > c.Grace/2,
		"Timeout %v is over half of Grace %v: what is sent again so late may have been deleted", c.Timeout, c.Grace)
	v.Refuse(c.HintTTL > c.Grace/4,
		"HintTTL %v is over a quarter of Grace %v: what a hint brings back may have been deleted", c.HintTTL, c.Grace)
	for _, n := range []struct {
		name  string
		value int
	}{
		{"MaxPending", c.MaxPending}, {"MaxKey", c.MaxKey}, {"MaxValue", c.MaxValue}, {"MaxSiblings", c.MaxSiblings},
		{"MaxHintBytes", c.MaxHintBytes},
	} {
		v.Refuse(n.value < 0, "%s %d is negative", n.name, n.value)
	}
	v.Refuse(c.Clock == nil, "Clock is required")
	v.Refuse(c.Seed == 0, "Seed is 0; it must be set")
	return v.Err()
}

// maxSpan bounds durations, so that sums of them stay in range.
const maxSpan = 100 * 365 * 24 * time.Hour

// Quorum says how many replicas take part in one request. Zero fields take the values of the Config.
type Quorum struct {
	N int // how many replicas of the key are asked, in its order of preference; default all
	R int // must answer a read
	W int // must have a write on disk
}

// resolve fills in the zero fields, and returns an error for a Quorum out of range.
func (q Quorum) resolve(cfg *Config) (Quorum, error) {
	if q.N == 0 {
		q.N = cfg.N
	}
	if q.R == 0 {
		q.R = min(cfg.R, max(q.N, 1))
	}
	if q.W == 0 {
		q.W = min(cfg.W, max(q.N, 1))
	}
	if q.N < 1 || q.N > cfg.N || q.R < 1 || q.R > q.N || q.W < 1 || q.W > q.N {
		return q, fmt.Errorf("leaderless: R %d and W %d of N %d, with %d replicas: %w", q.R, q.W, q.N, cfg.N, ErrQuorum)
	}
	return q, nil
}

// Errors of operations. They come wrapped: test with errors.Is.
var (
	// ErrQuorum is returned for a Quorum that no replicas can meet; nothing was done.
	ErrQuorum = errors.New("quorum out of range")
	// ErrTooLarge is returned for a key or a value over its limit, or a context over 256 KiB; nothing was done.
	ErrTooLarge = fmt.Errorf("key, value or context %w", coterie.ErrTooLarge)
	// ErrContext is returned for a context that no read of this key returned; nothing was done.
	ErrContext = errors.New("not a context of this key")
	// ErrSiblings is returned for a write over one of these limits: Config.MaxSiblings, 4 MiB of siblings, or 256 KiB
	// of versions of the key. Nothing was done. Remedy: read the key, and write with the context.
	ErrSiblings = errors.New("too many siblings")
)

// NoQuorumError is the coterie.ErrNoQuorum of an operation. For a write that some replica may have taken, it is
// coterie.ErrUnknownOutcome too.
type NoQuorumError struct {
	Key     string
	Need    int              // replicas that must answer
	Reached []coterie.NodeID // those that did, in the key's order of preference
	Unknown bool             // some replica has the write, or may have it
}

// Error names the key and the nodes.
func (e *NoQuorumError) Error() string {
	s := fmt.Sprintf("leaderless: %d of the replicas of %q needed, reached %d %v", e.Need, e.Key, len(e.Reached), e.Reached)
	if e.Unknown {
		s += "; the outcome is unknown"
	}
	return s
}

// Is reports whether target is coterie.ErrNoQuorum or, for a write that may have happened, coterie.ErrUnknownOutcome.
func (e *NoQuorumError) Is(target error) bool {
	return target == coterie.ErrNoQuorum || e.Unknown && target == coterie.ErrUnknownOutcome
}
