package mq

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/cleanup"
)

// ClientConfig says where the store is.
type ClientConfig struct {
	// Replica must have a Store as its state machine. It is a node of this process, or the result of consensus.Dial. Required;
	// the Client does not close it. Without [Watchable], a waiting call polls up to 100 ms apart.
	//
	// On a consensus.Replica the Client opens a session. It then retries each change until ctx is done, and the change is applied
	// once. On other replicas a change is one Propose.
	Replica coterie.Replica
}

// Client is the [Broker] of a [Store]. Its methods are safe for concurrent use.
type Client struct {
	replica coterie.Replica
	once    *consensus.Proposer // nil if the replica has no sessions
	alive   context.Context     // ends with Close
	stop    context.CancelFunc

	rules      atomic.Uint32 // the store's rules; 0 until the Client has asked for them
	rejections rejections
}

var (
	_         Broker = (*Client)(nil)
	errClosed        = fmt.Errorf("mq: client: %w", coterie.ErrClosed)
)

// NewClient makes a client. It sends nothing yet.
func NewClient(cfg ClientConfig) (*Client, error) {
	if cfg.Replica == nil {
		return nil, fmt.Errorf("%w: ClientConfig.Replica is required", ErrInvalid)
	}
	c := &Client{replica: cfg.Replica}
	c.alive, c.stop = context.WithCancel(context.Background())
	if r, ok := cfg.Replica.(consensus.Replica); ok {
		c.once = consensus.NewProposer(r)
	}
	return c, nil
}

// Declare creates or changes a Queue, Log, Group or Producer.
func (c *Client) Declare(ctx context.Context, d Declaration) error {
	r := request{verb: verbDeclare, declaration: d}
	// The query keeps a cycle of dead-letter queues out of the log.
	if err := c.query(ctx, &r, nil); err != nil {
		return err
	}
	if c.rules.Load() == 0 {
		if _, err := c.standing(ctx); err != nil {
			return err
		}
	}
	return c.command(ctx, &r, nil)
}

// Delete removes a queue, log or group with its content. The dead-letter queue of a queue stays; but see Queue.Lifetime.
func (c *Client) Delete(ctx context.Context, name string) error {
	return c.command(ctx, &request{verb: verbDelete, name: name}, nil)
}

// Commit applies all changes of the batch in one log entry, or none of them. For some seconds after a rejection for lack of space,
// it asks first whether a batch for that topic fits. So callers that try again do not fill the log.
func (c *Client) Commit(ctx context.Context, b Batch) (receipt Receipt, err error) {
	r := &request{verb: verbCommit, batch: b}
	if c.rejections.recent(&b) {
		err = c.rehearse(ctx, r)
	}
	if err == nil {
		err = c.command(ctx, r, func(in *codec) { in.receipt(&receipt) })
	}
	if lacksSpace(err) {
		c.rejections.note(&b)
	}
	return receipt, err
}

// Take hands out messages of a queue. It writes to the log only when a message is ready. If ctx is done during that write, Take
// waits up to 5 s more for the messages.
func (c *Client) Take(ctx context.Context, t Take) (deliveries []Delivery, err error) {
	if err := t.Validate(); err != nil {
		return nil, err
	}
	err = c.await(ctx, t.Wait, func(ctx context.Context, timeout time.Duration) (bool, error) {
		r, available := request{verb: verbTake, take: Take{Queue: t.Queue, Max: t.Max, Wait: timeout}}, false
		if err := c.query(ctx, &r, func(in *codec) { in.bool(&available) }); err != nil || !available {
			return false, err
		}
		ctx, cancel := withGrace(ctx)
		defer cancel()
		err := c.command(ctx, &r, func(in *codec) {
			// The session table of a local replica keeps the response, and the caller may change the bodies.
			for *in = *decoder(bytes.Clone(in.in.Rest())); in.in.Len() > 0; {
				d := Delivery{Queue: t.Queue}
				in.delivery(&d)
				in.content(&d.Message)
				deliveries = append(deliveries, d)
			}
		})
		return len(deliveries) > 0, err
	})
	return deliveries, err
}

// Read returns records of a log. Without Wait it is linearizable. With Wait it may lack the newest records or a recent
// Delete, but it skips no record. A reader behind retention gets a [*TruncatedError].
func (c *Client) Read(ctx context.Context, r Read) (records []Record, err error) {
	if err := r.Validate(); err != nil {
		return nil, err
	}
	err = c.await(ctx, r.Wait, func(ctx context.Context, timeout time.Duration) (bool, error) {
		r.Wait = timeout
		err := c.query(ctx, &request{verb: verbRead, read: r}, func(in *codec) {
			list(in, &records, MaxBatch, func(record *Record) {
				record.Partition = r.Partition
				number(in, &record.Position)
				in.time(&record.Time)
				in.content(&record.Message)
			})
		})
		return len(records) > 0, err
	})
	return records, err
}

// Inspect describes a queue, log or group. It is linearizable.
func (c *Client) Inspect(ctx context.Context, name string) (info Info, err error) {
	var oldest uint64
	err = c.query(ctx, &request{verb: verbInspect, name: name}, func(in *codec) { in.info(&info, &oldest) })
	if err != nil || oldest == 0 {
		return info, err
	}
	s, err := c.standing(ctx)
	info.OldestAge = age(oldest, s.now)
	return info, err
}

// Close ends the waiting calls and the session, which takes at most 5 s. Later calls get coterie.ErrClosed. Closing twice is
// harmless.
//
// If ctx is done during the call, Close returns its error, and ends the session in the background. A context that is done
// before the call, as by a signal, sets no limit.
func (c *Client) Close(ctx context.Context) error {
	if c.stop(); c.once == nil {
		return nil
	}
	limit := context.WithTimeout
	if ctx.Err() != nil {
		limit = cleanup.Detach
	}
	ctx, cancel := limit(ctx, grace)
	defer cancel()
	return c.once.Close(ctx)
}

// maxTimeout bounds one waiting query, so that a client notices a silent replica.
const maxTimeout = 10 * time.Second

// probe is a cheap query that shows whether a replica works. The name need not exist.
var probe = (&request{verb: verbInspect, name: "probe"}).encode()

// await calls try until it finds something, or the time is over.
func (c *Client) await(ctx context.Context, wait time.Duration, try func(context.Context, time.Duration) (bool, error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.alive, cancel)()
	end := time.Now().Add(wait)
	for earlier := 0; ; {
		begun := time.Now()
		found, err := try(ctx, min(max(end.Sub(begun), 0), maxTimeout))
		if err != nil && c.alive.Err() != nil && !errors.Is(err, errClosed) {
			return errors.Join(errClosed, err)
		}
		if found || err != nil || time.Until(end) <= 0 {
			return err
		}
		if time.Since(begun) < maxTimeout { // The replica cannot wait, or another consumer was faster.
			_ = pauses().Wait(ctx, earlier) // the next try reports the end of ctx
			earlier++
		}
	}
}

// prepare encodes a request, if the request is valid and the call may begin.
func (c *Client) prepare(ctx context.Context, r *request) ([]byte, error) {
	if c.alive.Err() != nil {
		return nil, errClosed
	}
	err := r.validate()
	if err == nil && r.verb == verbDeclare {
		err = r.declaration.Validate()
	}
	if err != nil {
		return nil, err
	}
	return r.encode(), ctx.Err()
}

func (c *Client) query(ctx context.Context, r *request, read func(*codec)) error {
	query, err := c.prepare(ctx, r)
	if err != nil {
		return err
	}
	timeout := max(r.take.Wait, r.read.Wait)
	var result []byte
	err = persist(ctx, func() (err error) {
		if waiter, ok := c.replica.(consensus.Waiter); ok && timeout > 0 {
			result, err = waiter.Wait(callopt.Probe(ctx, probe), query, timeout)
		} else {
			result, err = c.replica.Read(ctx, query)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err = readResponse(result, read); err != nil && timeout > 0 {
		// A waiting query sees the state of one replica, which may lag. Only a linearizable query can reject.
		r.take.Wait, r.read.Wait = 0, 0
		return c.query(ctx, r, read)
	}
	return err
}

func (c *Client) command(ctx context.Context, r *request, read func(*codec)) error {
	command, err := c.prepare(ctx, r)
	if err != nil {
		return err
	}
	if err := checkCommandSize(command); err != nil {
		return err
	}
	result, err := c.propose(ctx, command)
	if err != nil {
		return err
	}
	return readResponse(result, read)
}

func (c *Client) propose(ctx context.Context, command []byte) ([]byte, error) {
	if c.once == nil {
		return c.replica.Propose(callopt.Forward(ctx), command)
	}
	return c.once.Propose(ctx, command)
}
