package conditions

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/consensus/mq"
)

// replicated are the features of a coterie.Replica that runs a kv.Store.
const replicated = peers | journal | snapshots | machine | kinds | state | values | bounded | wallClock | leases | leads

// storeSettings are a limit that travels in the log, and a setting that nodes must compare.
var storeSettings = []string{"MaxBytes", "ValidateVersion"}

// store is the state machine of all replicas. It has the optional methods of a kv.Store.
type store struct {
	*kv.Store
	trial *trial
}

// Apply turns the panic at a command of a newer format into a wrong result. Some replicas would not recover from it.
func (s store) Apply(e coterie.Entry) []byte {
	defer func() {
		if p := recover(); p != nil {
			s.trial.wrong("a command reaches the state machine, which panics: %v", p)
		}
	}()
	return s.Store.Apply(e)
}

func newStore(p *process) store { return store{must(kv.New(storeConfig(p))), p.group.trial} }

func storeConfig(p *process) kv.Config {
	cfg := lifted(p.lifter, kv.Config{MaxBytes: pick[int64](p.setting == "MaxBytes", smallStore), HistoryBytes: tuned[int64](p, small, "HistoryBytes", smallLog)})
	if p.setting == "ValidateVersion" {
		cfg.ValidateVersion = 2
		cfg.Validate = func(_, _ kv.View, changes []kv.Event) error {
			large := slices.ContainsFunc(changes, func(e kv.Event) bool { return len(e.KV.Value) >= storeValue })
			return pick(large, errors.New("the other setting forbids large values"))
		}
	}
	return cfg
}

// must is for calls that fail only by a mistake of an adapter.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// replica is a coterie.Replica that reports why it has stopped.
type replica interface {
	coterie.Replica
	Err() error
}

// onReplica makes the start of an adapter. Each call is one Propose or Read, so that no session hides an error.
func onReplica[R replica](open func(*process, coterie.StateMachine) (R, error)) func(*process) (*node, error) {
	return func(p *process) (*node, error) {
		s := newStore(p)
		r, err := open(p, s.orOther(p))
		if err != nil {
			return nil, err
		}
		return s.node(r, plainClient(r)), nil
	}
}

// plainClient opens no session, and repeats no read.
func plainClient(r coterie.Replica) *kv.Client {
	return must(kv.NewClient(kv.ClientConfig{Replica: once{r}}))
}

type once struct{ coterie.Replica }

func (r once) Read(ctx context.Context, query []byte) ([]byte, error) {
	result, err := r.Replica.Read(ctx, query)
	return result, pick[error](err != nil, hiddenError{err})
}

// hiddenError keeps a kv.Client from recognizing an error.
type hiddenError struct{ error }

func reveal(err error) error {
	if hidden, ok := errors.AsType[hiddenError](err); ok {
		return hidden.error
	}
	return err
}

func (s store) orOther(p *process) coterie.StateMachine {
	if p.otherMachine {
		return must(mq.New(mq.Config{}))
	}
	return s
}

func (s store) node(r replica, c *kv.Client) *node {
	n := keysNode(r, c)
	n.api, n.close, n.err = r, r.Close, r.Err
	n.leader = func() id { return r.Status().Leader }
	n.holds = func(key string) string { found, _ := s.View().Get(key); return brief(found.Value) }
	return n
}

// keysNode has the calls of a node that need only a client.
func keysNode(r coterie.Replica, c *kv.Client) *node {
	return &node{
		write:   func(ctx context.Context, key string, value []byte) error { return second(c.Put(ctx, key, value)) },
		remove:  func(ctx context.Context, key string) error { return second(c.Delete(ctx, kv.Key(key))) },
		propose: func(ctx context.Context, command []byte) error { return second(r.Propose(ctx, command)) },
		read: func(ctx context.Context, key string) (string, error) {
			found, _, err := c.Range(ctx, kv.Get{Span: kv.Key(key)})
			if len(found.KVs) == 0 {
				return "", reveal(err)
			}
			return brief(found.KVs[0].Value), nil
		},
		list: func(ctx context.Context) (map[string]string, error) {
			keys := map[string]string{}
			all, _, err := c.Range(ctx, kv.Get{Span: kv.Prefix("")})
			for _, found := range all.KVs {
				keys[found.Key] = brief(found.Value)
			}
			return keys, reveal(err)
		},
		lease: func(ctx context.Context, key string, ttl time.Duration) error {
			lease, err := c.Grant(ctx, ttl)
			if err != nil {
				return err
			}
			return second(c.Txn(ctx, kv.Txn{Then: []kv.Op{kv.Put{Key: key, Value: []byte(key), Lease: lease}}}))
		},
	}
}

func second[T any](_ T, err error) error { return err }

func except(err, harmless error) error { return pick(!errors.Is(err, harmless), err) }

// closeClient closes a client as a service does at its end, and then the replica below it.
func closeClient(client func(context.Context) error, r replica) func() error {
	return func() error {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		return errors.Join(client(ctx), r.Close())
	}
}

// kvAdapter runs the store on Raft, with sessions and watches.
var kvAdapter = adapter{
	name: "consensus/kv", has: replicated | waits | procedure, settings: storeSettings,
	restore: recoverRaft, swap: swapRaft,
	start: func(p *process) (*node, error) {
		s := newStore(p)
		r, err := openRaft(p, s.orOther(p))
		if err != nil {
			return nil, err
		}
		watchable := kv.Watchable(r, s.Store)
		c := must(kv.NewClient(lifted(p.lifter, kv.ClientConfig{Replica: watchable})))
		n := s.node(r, c)
		n.watchable = watchable
		n.close = closeClient(c.Close, r)
		n.wait = func(ctx context.Context) error {
			for _, err := range c.Watch(ctx, kv.Key("never written"), 0) {
				return err
			}
			return nil
		}
		return n, nil
	},
}

// mqAdapter runs the broker on Raft. Each key is a log that keeps its newest message.
var mqAdapter = adapter{
	name: "consensus/mq", has: replicated&^leases | waits | procedure, settings: []string{"MaxBytes"},
	restore: recoverRaft, swap: swapRaft,
	start: func(p *process) (*node, error) {
		s := must(mq.New(lifted(p.lifter, mq.Config{MaxBytes: pick[int64](p.setting == "MaxBytes", smallStore)})))
		var sm coterie.StateMachine = s
		if p.otherMachine {
			sm = newStore(p)
		}
		r, err := openRaft(p, sm)
		if err != nil {
			return nil, err
		}
		c := must(mq.NewClient(lifted(p.lifter, mq.ClientConfig{Replica: mq.Watchable(r, s)})))
		return &node{
			api: r, close: closeClient(c.Close, r), err: r.Err,
			remove: func(ctx context.Context, key string) error { return except(c.Delete(ctx, key), mq.ErrNotFound) },
			leader: func() id { return r.Status().Leader },
			propose: func(ctx context.Context, command []byte) error { // two letters follow the format byte
				return second(r.Propose(ctx, slices.Insert(command, 1, 'm', 'q')))
			},
			write: func(ctx context.Context, key string, value []byte) error {
				if err := c.Declare(ctx, mq.Log{Name: key, Topics: []string{key}, MaxMessages: 1}); err != nil {
					return err
				}
				return mq.Publish(ctx, c, mq.Message{Topic: key, Body: value})
			},
			read: func(ctx context.Context, key string) (string, error) {
				records, err := c.Read(ctx, mq.Read{Log: key})
				if len(records) == 0 {
					return "", except(err, mq.ErrNotFound)
				}
				return brief(records[len(records)-1].Body), nil
			},
			wait: func(ctx context.Context) error {
				if err := c.Declare(ctx, mq.Queue{Name: "empty", Topics: []string{"empty"}}); err != nil {
					return err
				}
				return second(c.Take(ctx, mq.Take{Queue: "empty", Wait: time.Hour}))
			},
		}, nil
	},
}

// driver returns the settings that all protocols on a consensus.Driver share.
func driver(p *process) consensus.Config {
	d := byzantineDriver(p)
	d.SnapshotBytes = tuned[int64](p, small, "Driver.SnapshotBytes", smallLog)
	return d
}

// byzantineDriver is for the protocols whose Core says when to take a snapshot.
func byzantineDriver(p *process) consensus.Config {
	return consensus.Config{Clock: p.clock, SessionTTL: tuned(p, aged, "Driver.SessionTTL", longestTime)}
}
