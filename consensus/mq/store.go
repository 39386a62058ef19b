package mq

import (
	"cmp"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/crowd"
)

// Config holds the limits of a Store. The leader's limits travel in the log, and count on every replica. In a Byzantine
// group the limits of a quorum count, once all replicas have run at the same time. Until then, all nodes must have
// the same Config.
type Config struct {
	// MaxBytes bounds all messages together, which take at most twice their count in heap. Beyond the limit a publish gets
	// coterie.ErrOverloaded. Keep the retention of logs below it. Default 1 GiB.
	//
	// A message counts once in each queue or log, as in Info.Bytes. In a queue it counts 48 more bytes, and its last error. Its
	// ID, and its key in an InOrder queue, count a second time with 48 more bytes each.
	//
	// A full store can be worked off. A Commit that does not grow the store passes. A Commit with acknowledgements may exceed the
	// limit by an eighth. If its messages go to queues whose consumers have no work, it may begin a quarter above the limit, or 8 MB
	// if that is more. Each of the next nine stages of a pipeline that need space gets more, up to the limit plus 32 MB.
	//
	// The reserve can run out, and a stage then waits for real space. That happens if a stage fills a log or multiplies the
	// messages of its own queue. It can also happen after a Commit of many megabytes, or beside a pipeline without its last consumer.
	MaxBytes int64
	// MaxProducers bounds the table of producers. Default 65,536. The producer that was silent for longest is dropped, and gets
	// ErrProducerExpired. A Bloom filter remembers the dropped names, so a new name can get that error too. After a million
	// dropped producers this happens to less than 1% of new names.
	MaxProducers int
}

func (cfg Config) validate() error {
	c := checker{owner: "Config"}
	c.require(cfg.MaxBytes > 0, "MaxBytes", "must be positive")
	c.require(cfg.MaxProducers > 0, "MaxProducers", "must be positive")
	return c.err
}

// Store is the state machine. Give one Store to each replica, and use it through a [Client].
type Store struct {
	cfg  Config
	news consensus.News
	// supervised says that a replica of this library has asked for Rules. That replica knows when all members are upgraded.
	supervised atomic.Bool
	laggards   atomic.Pointer[[]coterie.NodeID] // see SetLaggards; differs between replicas, so Apply must not use it

	mu      crowd.Mutex // guards the following fields
	state   *state
	lobbies map[string]*lobby // by the name of the queue; not replicated
	tickets uint64            // the number of consumers that have waited
}

// New makes an empty Store. The error names the field of the Config.
func New(cfg Config) (*Store, error) {
	cfg = Config{MaxBytes: cmp.Or(cfg.MaxBytes, 1<<30), MaxProducers: cmp.Or(cfg.MaxProducers, 1<<16)}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	s := &Store{cfg: cfg, lobbies: map[string]*lobby{}}
	s.state = newState(cfg, &s.news)
	return s, nil
}

// Apply ends the deadlines that have passed, and then executes a command. A malformed or rejected command changes nothing. At a
// command of a newer version Apply panics with a *coterie.FormatError, which stops the replica before it differs from the others.
func (s *Store) Apply(e coterie.Entry) []byte { return s.ApplyIf(e, nil) }

// ApplyIf is Apply for a state machine that joins a [Batch.Command] with a change of its own. Once the batch is sure to pass,
// ApplyIf calls agree, which makes that change and must not use the Store. If agree returns false, the batch is dropped, and its
// Receipt is empty. Other commands do not call agree.
func (s *Store) ApplyIf(e coterie.Entry, agree func() bool) []byte {
	r := requests.Get().(*request)
	defer r.recycle()
	var malformed error
	if len(e.Command) > 0 {
		malformed = r.parse(e.Command)
	}
	if newer, ok := errors.AsType[*coterie.FormatError](malformed); ok {
		panic(newer)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.announce()
	s.state.advance(e.Time)
	return answer(func(c *codec) error {
		if malformed != nil || len(e.Command) == 0 {
			return malformed
		}
		return s.execute(r, c, agree)
	})
}

func (s *Store) execute(r *request, c *codec, agree func() bool) error {
	if err := s.state.knows(r.verb); err != nil {
		return err
	}
	switch r.verb {
	case verbDeclare:
		return s.state.declare(r.declaration)
	case verbDelete:
		return s.state.delete(r.name)
	case verbCommit, verbResults:
		return s.state.commit(r, c, agree)
	case verbUpgrade, verbThirdRules:
		s.state.upgrade(r.verb.format())
		return nil
	case verbClockAhead:
		s.state.noteLeaps(r.ahead)
		return nil
	case verbPurge:
		return s.state.purge(r.name, c)
	case verbRedrive:
		return s.state.redrive(r.peek, r.until, c)
	case verbSeek:
		return s.state.seek(r.claim)
	case verbDeleteKey:
		return s.state.deleteKey(r.name, r.key)
	case verbTake:
		q, err := lookup[*queue](s.state, r.take.Queue)
		if err == nil {
			q.take(max(r.take.Max, 1), c)
			s.arrived(q.Name)
		}
		return err
	case verbSettle:
		s.state.limits, s.state.settled = r.limits, true
		s.state.trimProducers()
		s.state.noteExcess()
		return nil
	default:
		return fmt.Errorf("%w: a query was sent as a command", ErrInvalid)
	}
}

// announce ends an entry. It sets the alarms of the changed resources, and wakes their consumers.
func (s *Store) announce() {
	for _, r := range s.state.changed {
		r.base().changed = false
		s.state.schedule(r)
		s.wake(r.name())
	}
	clear(s.state.changed)
	s.state.changed = s.state.changed[:0]
}

// Query answers from the current state, without waiting. The response carries any rejection, so the error is nil.
func (s *Store) Query(query []byte) ([]byte, error) {
	return answer(func(c *codec) error {
		var r request
		if err := r.parse(query); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if r.verb == verbSettle && (s.state.upgraded() || s.state.lastStamp == 0 && !s.supervised.Load()) {
			c.standing(&standing{rules: s.state.rules, now: s.state.now})
			return nil
		}
		if r.verb == verbSettle {
			return notUpgraded(s.laggards.Load())
		}
		return s.state.query(&r, c)
	}), nil
}

func (s *state) query(r *request, c *codec) error {
	if err := s.knows(r.verb); err != nil {
		return err
	}
	switch r.verb {
	case verbThirdRules:
		return nil
	case verbList:
		s.list(r.name, c)
		return nil
	case verbPeek:
		return s.peek(r.peek, c)
	case verbDeclare:
		return s.checkDeclaration(r.declaration)
	case verbRead:
		p, err := s.partitionFor(r.read)
		if err == nil {
			p.read(r.read, c)
		}
		return err
	case verbTake:
		q, err := lookup[*queue](s, r.take.Queue)
		if err == nil {
			c.bool(new(q.available() > 0))
		}
		return err
	case verbInspect:
		found, err := lookup[resource](s, r.name)
		if err == nil {
			info, oldest := found.inspect()
			c.info(&info, &oldest)
		}
		return err
	case verbCommit, verbResults:
		if s.upgraded() { // Until then the replicas of a Byzantine group would give different responses.
			defer s.plan.reset()
			_, err := s.planBatch(r)
			return err
		}
	default:
	}
	return fmt.Errorf("%w: a command was sent as a query", ErrInvalid)
}

// CheckCommand rejects bad input before it reaches the log: see [consensus.Checker].
func (s *Store) CheckCommand(command []byte) error {
	if err := checkCommandSize(command); err != nil || len(command) == 0 {
		return err
	}
	r := requests.Get().(*request)
	defer r.recycle()
	return r.parse(command)
}

// CheckSettle rejects a command that sets other limits than this Store has: see [consensus.SettleChecker].
func (s *Store) CheckSettle(command []byte) error {
	r := requests.Get().(*request)
	defer r.recycle()
	if r.parse(command) == nil && r.verb == verbSettle && r.limits != s.cfg {
		return fmt.Errorf("%w: the command sets the limits %+v, but Config is %+v", ErrInvalid, r.limits, s.cfg)
	}
	return nil
}

// MachineKind returns "mq": see [consensus.Kinded].
func (*Store) MachineKind() string { return "mq" }

// Settle returns the command that gives all replicas the limits of this Store: see [consensus.Settler].
func (s *Store) Settle() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.settled && s.state.limits == s.cfg {
		return nil
	}
	return (&request{verb: verbSettle, limits: s.cfg}).encode()
}

// Deadline returns the time of the log's clock at which the next delay, delivery or lease ends. Zero is never.
func (s *Store) Deadline() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state.alarms.len == 0 {
		return time.Time{}
	}
	at := s.state.alarms.first().major
	if s.state.upgraded() {
		at = min(at, s.state.after(idleTick))
	}
	return time.Unix(0, int64(at))
}
