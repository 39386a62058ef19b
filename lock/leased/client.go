package leased

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/backoff"
	"github.com/coterie-go/coterie/internal/cleanup"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/lock"
	"github.com/coterie-go/coterie/transport/rpc"
)

// Config configures a Client. Only Replica is required.
type Config struct {
	// Replica is a replica of a kv.Store, local or remote; see the package comment. It is required, and the
	// Client does not close it. Wrap a local Raft or Paxos node in kv.Watchable, so that waiters are notified
	// at once.
	//
	// A Replica that is not a consensus.Replica has no sessions. After a command with an unknown outcome, the
	// Client then loses all its locks with the same TTL.
	Replica coterie.Replica
	TTL     time.Duration // the lease duration if Options.TTL is zero; default 10 s
	// Drift is the maximum tolerated difference between clocks; see kv.LeaseConfig. Holders give up their
	// locks this long before the TTL expires. The default is a fifth of each TTL.
	Drift  time.Duration
	Prefix string // the prefix of the keys in the store; default "lock/"

	// Log gets rare warnings about lost locks, failed releases in the background, and campaigns of Lead that
	// keep failing. Default slog.Default from Warn up.
	Log *slog.Logger
}

// Client acquires locks and takes part in elections for one process. Its methods are safe for concurrent use.
//
// It keeps a lease of the store, and a goroutine, for each TTL in use. The lease for Config.TTL stays until Close. Any other
// lease ends 10 to 20 s after its last use. A new lease costs one more command, so prefer a few fixed TTLs.
// Further goroutines clean up after cancelled calls. All have exited when Close returns.
type Client struct {
	cfg   Config
	kv    *kv.Client
	ctx   context.Context // ends with Close
	end   context.CancelFunc
	wg    sync.WaitGroup
	meter meter

	warnings notice.Limiter

	mu       sync.Mutex // guards the fields below
	sessions map[time.Duration]*session
	opening  map[time.Duration]chan struct{} // closed when the opening is over
	retiring map[*session]bool               // the idle sessions whose leases the store may still have
	closed   bool
}

var _ lock.Locker = (*Client)(nil)

// closeTimeout is how long Close tries to tell the store.
const closeTimeout = 5 * time.Second

// New returns a Client. It sends no request yet. The error names each invalid Config field.
func New(cfg Config) (*Client, error) {
	if cfg.TTL == 0 {
		cfg.TTL = 10 * time.Second
	}
	if cfg.Prefix == "" {
		cfg.Prefix = "lock/"
	}
	cfg.Log = notice.Log(cfg.Log)
	v := valid.New("leased: Config.")
	v.Refuse(cfg.Replica == nil, "Replica is required")
	v.Refuse(cfg.TTL < 0 || cfg.TTL > kv.MaxTTL, "TTL %v must be between 0 and %v", cfg.TTL, kv.MaxTTL)
	v.Refuse(cfg.Drift < 0 || cfg.TTL > 0 && cfg.Drift >= cfg.TTL, "Drift %v must be at least 0 and less than the TTL, %v", cfg.Drift, cfg.TTL)
	v.Unit("TTL", cfg.TTL)
	v.Unit("Drift", cfg.Drift)
	v.Refuse(len(cfg.Prefix) > kv.MaxKeyBytes/4, "Prefix of %d bytes is over the limit of %d", len(cfg.Prefix), kv.MaxKeyBytes/4)
	if err := v.Err(); err != nil {
		return nil, err
	}
	store, err := kv.NewClient(kv.ClientConfig{Replica: cfg.Replica})
	if err != nil {
		return nil, err
	}
	c := &Client{
		cfg: cfg, kv: store, sessions: map[time.Duration]*session{}, opening: map[time.Duration]chan struct{}{},
		retiring: map[*session]bool{},
	}
	c.ctx, c.end = context.WithCancel(context.Background())
	return c, nil
}

// Acquire waits for the lock and returns its lease. It returns the errors of [lock.Locker], or an error from the replica.
//
// If the lease expires before the lock is granted, Acquire tries again, with growing pauses. A TTL under 1 ms is an error.
func (c *Client) Acquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	q, err := c.queue(name, o)
	if err != nil {
		return nil, err
	}
	return c.acquire(ctx, q, nil)
}

// TryAcquire returns the lease if no conflicting lock is held or waited for, and [lock.ErrBusy] otherwise.
func (c *Client) TryAcquire(ctx context.Context, name string, o lock.Options) (*lock.Lease, error) {
	q, err := c.queue(name, o)
	if err != nil {
		return nil, err
	}
	s, err := c.session(ctx, q.ttl)
	if err != nil {
		return nil, err
	}
	defer s.done()
	t, err := c.enter(ctx, s, q, q.tryTxn(s.lease.ID()))
	if errors.Is(err, kv.ErrNoLease) {
		c.abandon(s)
	}
	if err != nil {
		return nil, err
	}
	if lease := c.hold(s, q, t); lease != nil {
		return lease, nil
	}
	return nil, fmt.Errorf("leased: %s: %w", name, lock.ErrLost)
}

// Do acquires an exclusive lock, runs f and releases the lock: see [lock.Do].
func (c *Client) Do(ctx context.Context, name string, f func(ctx context.Context, token uint64) error) error {
	return lock.Do(ctx, c, name, lock.Options{}, f)
}

// Close releases all locks, informs the store, and waits for the Client's goroutines. Closing twice is harmless. An
// error means that the store was not informed: the locks then last until their TTL expires.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.end()
	c.wg.Wait()
	c.mu.Lock()
	sessions := slices.AppendSeq(slices.Collect(maps.Values(c.sessions)), maps.Keys(c.retiring))
	c.sessions, c.retiring = nil, nil
	c.mu.Unlock()
	ctx, cancel := cleanup.Detach(context.Background(), closeTimeout)
	defer cancel()
	var errs []error
	for _, s := range sessions {
		s.idleTimer.Stop()
		if err := s.lease.Close(ctx); !errors.Is(err, kv.ErrNoLease) {
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, c.kv.Close(ctx))...)
}

// queue describes the place of an acquisition among the others. It puts a key of its own, and conflicting acquisitions
// go before it if their keys are older.
type queue struct {
	name   string
	put    string    // the prefix of the sequential key
	rivals kv.Span   // the keys of all conflicting acquisitions
	ahead  []string  // their prefixes
	below  int       // how many of them may be ahead
	others []kv.Span // the keys of acquisitions that use the name in another way, which must not happen at the same time
	ttl    time.Duration
}

// The directory of a name, PREFIX NAME "/", has rw/x/ for the exclusive, rw/s/ for the shared, and sem/LIMIT/ for
// semaphores. Names are escaped, so that no directory is within another.
func (c *Client) queue(name string, o lock.Options) (*queue, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := valid.Unit("leased: Options.TTL", o.TTL); err != nil {
		return nil, err
	}
	if name == "" {
		return nil, errors.New("leased: lock name is empty")
	}
	directory := c.cfg.Prefix + url.PathEscape(name) + "/"
	if len(directory) > kv.MaxKeyBytes-64 {
		return nil, fmt.Errorf("leased: lock name of %d bytes is too long", len(name))
	}
	q := &queue{name: name, below: max(o.Limit, 1), ttl: cmp.Or(o.TTL, c.cfg.TTL)}
	if o.Limit > 1 {
		q.put = fmt.Sprintf("%ssem/%d/", directory, o.Limit)
		q.rivals, q.ahead = kv.Prefix(q.put), []string{q.put}
		q.others = []kv.Span{{From: directory, To: q.rivals.From}, {From: q.rivals.To, To: kv.Prefix(directory).To}}
		return q, nil
	}
	exclusive, shared := directory+"rw/x/", directory+"rw/s/"
	q.others = []kv.Span{kv.Prefix(directory + "sem/")}
	if o.Mode == lock.Shared {
		q.put, q.rivals, q.ahead = shared, kv.Prefix(exclusive), []string{exclusive}
	} else {
		q.put, q.rivals, q.ahead = exclusive, kv.Prefix(directory+"rw/"), []string{shared, exclusive}
	}
	return q, nil
}

// enterTxn counts the current rivals, and then puts a key in the queue.
func (q *queue) enterTxn(lease uint64, value []byte) kv.Txn {
	t := kv.Txn{Then: []kv.Op{
		kv.Get{Span: q.rivals, CountOnly: true},
		kv.Put{Key: q.put, Value: value, Lease: lease, Sequential: true},
	}}
	for _, s := range q.others {
		t.If = append(t.If, kv.Compare{Span: s, Field: kv.FieldCount, Is: kv.Equal})
	}
	return t
}

// tryTxn is enterTxn for a caller that does not want to wait.
func (q *queue) tryTxn(lease uint64) kv.Txn {
	t := q.enterTxn(lease, nil)
	t.If = append(t.If, kv.Compare{Span: q.rivals, Field: kv.FieldCount, Is: kv.Less, Number: uint64(q.below)})
	t.Else = t.Then[:1]
	return t
}

// turn returns the query that waits for the ticket's turn.
func (q *queue) turn(t ticket) kv.Turn {
	turn := kv.Turn{Key: t.key, Below: q.below, Revision: t.token}
	for _, prefix := range q.ahead {
		turn.Spans = append(turn.Spans, kv.Span{From: prefix, To: prefix + t.key[len(q.put):]})
	}
	return turn
}

// ticket is a place in a queue.
type ticket struct {
	key   string
	token uint64
	ahead int
}

// acquire enters the queue and waits for the turn.
func (c *Client) acquire(ctx context.Context, q *queue, value []byte) (_ *lock.Lease, err error) {
	leave := c.meter.waiting.Enter()
	defer func() {
		if waited := leave(); err == nil {
			c.meter.wait.Record(waited)
		}
	}()
	pauses := backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}
	for tries := 1; ; tries++ {
		lease, err := c.acquireInSession(ctx, q, value)
		switch {
		case lease != nil, err != nil && tries <= quickTries:
			return lease, err
		case tries < quickTries:
			continue
		case err == nil:
			err = pauses.Wait(ctx, tries-quickTries)
		}
		if err != nil {
			return nil, fmt.Errorf("leased: %s: %d tries with a TTL of %v have failed: %w", q.name, tries, q.ttl, err)
		}
	}
}

// quickTries is the number of tries without a pause. Each try commits several entries.
const quickTries = 3

// acquireInSession returns neither a lease nor an error if the session or its key has ended first.
func (c *Client) acquireInSession(ctx context.Context, q *queue, value []byte) (*lock.Lease, error) {
	s, err := c.session(ctx, q.ttl)
	if err != nil {
		return nil, err
	}
	defer s.done()
	t, err := c.enter(ctx, s, q, q.enterTxn(s.lease.ID(), value))
	if errors.Is(err, kv.ErrNoLease) {
		c.abandon(s) // the store has already dropped the lease
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	there := true
	if t.ahead >= q.below {
		there, err = c.await(ctx, s, q.turn(t))
	}
	if err != nil {
		c.leave(s, t.key)
		return nil, err
	}
	if !there {
		return nil, nil
	}
	// The replica's response may be out of date: the lease may have ended while this process waited, or was paused.
	// The client's own clock decides.
	return c.hold(s, q, t), nil
}

// await waits for a turn. It reports false if the session has ended.
func (c *Client) await(ctx context.Context, s *session, t kv.Turn) (there bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.alive, cancel)()
	there, err = c.kv.Await(ctx, t)
	switch {
	case err == nil:
		return there, nil
	case s.alive.Err() != nil:
		return false, nil
	}
	return false, fmt.Errorf("leased: wait: %w", err)
}

var errClosed = fmt.Errorf("leased: client is %w", coterie.ErrClosed)

// enter does the transaction that puts a key in a queue. If ctx is done first, the key is removed when it is known.
func (c *Client) enter(ctx context.Context, s *session, q *queue, txn kv.Txn) (ticket, error) {
	type outcome struct {
		res kv.TxnResult
		err error
	}
	response := make(chan outcome, 1)
	// The command is tried until its outcome is known, even if the caller has given up. Only then the client knows
	// which key to remove.
	if !c.start(func() {
		res, err := c.kv.Txn(c.ctx, txn)
		if err != nil && errors.Is(err, coterie.ErrUnknownOutcome) {
			c.abandon(s) // the command may still be applied, unless its lease has ended
		}
		response <- outcome{res, err}
	}) {
		return ticket{}, errClosed
	}
	var o outcome
	select {
	case o = <-response:
	case <-ctx.Done():
		c.startIn(s, func() {
			if o := <-response; o.err == nil && o.res.Succeeded {
				c.remove(s, readTicket(&o.res).key)
			}
		})
		return ticket{}, fmt.Errorf("leased: %w", ctx.Err())
	}
	switch {
	case o.err != nil && c.ctx.Err() != nil:
		return ticket{}, errClosed
	case o.err != nil:
		return ticket{}, fmt.Errorf("leased: %w", o.err)
	case !o.res.Succeeded && len(o.res.Results) > 0 && o.res.Results[0].Count >= q.below:
		c.meter.busy.Add(1)
		return ticket{}, fmt.Errorf("leased: %s: %w", q.name, lock.ErrBusy)
	case !o.res.Succeeded:
		return ticket{}, fmt.Errorf("leased: %s is in use with another Options.Limit", q.name)
	}
	return readTicket(&o.res), nil
}

// readTicket reads the response to a transaction of enterTxn or tryTxn that succeeded.
func readTicket(res *kv.TxnResult) ticket {
	return ticket{key: res.Results[1].Key, token: res.Revision, ahead: res.Results[0].Count}
}

// start runs f on a goroutine that Close waits for, unless the Client is closed.
func (c *Client) start(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.wg.Go(f)
	return true
}

// hold makes the lease of a ticket whose turn has come, nil if the session has ended by the clock of this process.
func (c *Client) hold(s *session, q *queue, t ticket) *lock.Lease {
	var lease *lock.Lease
	tried := false
	lease = s.hold(lock.LeaseConfig{Name: q.name, Token: t.token, Release: func(ctx context.Context) error {
		s.use()
		defer s.done()
		s.forget(lease)
		err := c.release(ctx, s, q, t)
		if tried && errors.Is(err, lock.ErrLost) && (s.lease.Err() == nil || s.retired.Load()) {
			return nil // the session was not lost: the previous try removed the key
		}
		tried = true
		return err
	}})
	return lease
}

// release removes the key of a ticket. If the call fails, the removal continues in the background.
func (c *Client) release(ctx context.Context, s *session, q *queue, t ticket) error {
	res, err := c.kv.Txn(ctx, s.deleteTxn(t.key))
	switch {
	case err != nil:
		c.leave(s, t.key)
		return err
	case !res.Succeeded:
		return fmt.Errorf("%w: %s, token %d", lock.ErrLost, q.name, t.token)
	}
	return nil
}

// leave removes a key in the background, as long as its session is alive.
func (c *Client) leave(s *session, key string) {
	c.startIn(s, func() { c.remove(s, key) }) // closed: the key goes with its lease
}

func (c *Client) remove(s *session, key string) {
	_, err := c.kv.Txn(s.alive, s.deleteTxn(key))
	// A new token may come soon. Without one the renewals fail too, so the session ends.
	for try := 0; errors.Is(err, rpc.ErrUnauthenticated) && (backoff.Policy{First: 10 * time.Millisecond, Longest: time.Second}).Wait(s.alive, try) == nil; try++ {
		_, err = c.kv.Txn(s.alive, s.deleteTxn(key))
	}
	if err != nil && s.alive.Err() == nil {
		c.warn("leased: a release has failed, so the client gives up all its locks with this TTL", s, "key", key, "err", err)
		c.abandon(s) // a lease that is kept alive would keep the key forever
	}
}
