// Package mqtest is the conformance suite of [mq.Broker].
//
// Use it in the tests of a Broker of your own, or of a wrapper around a Broker. It checks the behaviour that callers see.
//
//	func TestConformance(t *testing.T) {
//		mqtest.Run(t, mqtest.Config{New: newBroker, Unsupported: []string{"Priority"}})
//	}
//
// The checks follow the comments of [mq.Broker], [mq.Queue], [mq.Log], [mq.Message] and [mq.Delivery]. They wait for deadlines of
// the broker. That takes about 30 s in all, and no real time with Config.Synctest.
//
// The suite causes no crashes and no network faults, so it cannot see these mistakes:
//   - A commit returns before it is durable, or a restart loses a token or a position.
//   - A retry after coterie.ErrUnknownOutcome applies a batch twice.
//   - A node that is cut off still hands out messages.
package mqtest

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/consensus/mq"
)

// Config describes the Broker under test.
type Config struct {
	// New returns an empty Broker for one check, and closes it by t.Cleanup. Required.
	New func(t *testing.T) mq.Broker
	// Unsupported names the checks whose feature the Broker lacks: see [Checks]. Each must meet errors.ErrUnsupported.
	// A check with a dot in its name needs no entry: it is skipped when it meets that error.
	Unsupported []string
	// Synctest runs each check in a bubble of testing/synctest. The Broker must then use no sockets.
	Synctest bool
}

var checks = map[string]func(*suite){
	"Acknowledge": acknowledge, "AtMostOnce": atMostOnce, "AtomicCommit": atomicCommit, "BadInput": badInput,
	"Compaction": compaction, "Consume": consume, "DeadLetter": deadLetter, "Declare": declare, "Delay": delay,
	"Expiry": expiry, "Full": full, "Group": group, "IfNewest": ifNewest, "InOrder": inOrder, "LateAck": lateAck,
	"Log": readLog, "Partitions": partitions, "Priority": priority, "Producer": producer, "Request": request,
	"Retention": retention, "Routing": routing, "Timeouts": timeouts, "UniqueID": uniqueID, "Waiting": waiting, "Work": work,

	"Broker.Cancel": cancelledCalls, "Broker.Concurrency": concurrency, "Broker.Copies": copies, "Broker.FullFanOut": fullFanOut,
	"Broker.GroupNames": groupNames, "Broker.Names": names,

	"Declare.AckWait": newAckWait, "Declare.DeadLetter": newDeadLetter, "Declare.Limits": newLimits,
	"Declare.LogLimits": newLogLimits, "Declare.RoundTrip": roundTrip, "Declare.TTL": newTTL,

	"Delete.Log": deleteLog, "Delete.Queue": deleteQueue,

	"Delivery.AtMostOnce": noResponses, "Delivery.Attempts": attempts, "Delivery.Extend": extend, "Delivery.Tokens": tokens,

	"Log.CompactRetention": compactRetention, "Log.Newest": newestStays, "Log.Readers": readers, "Log.Retention": partitionRetention,
	"Log.Settings": logSettings,

	"Message.Batch": ifNewestInBatch, "Message.Delay": delayedTTL, "Message.ID": reusedID, "Message.InLog": inLog,
	"Message.Largest": largest, "Message.Limits": messageLimits, "Message.OneLog": oneLog, "Message.Producer": numberedFields,
	"Message.TTL": messageTTL,

	"Queue.Backoff": backoff, "Queue.DeadLetter": deadLetterQueue, "Queue.Failures": failures, "Queue.FullDeadLetter": fullDeadLetter,
	"Queue.InOrder": orderOfKeys, "Queue.Lifetime": lifetime, "Queue.Settings": queueSettings, "Queue.Space": freedSpace,
	"Queue.Timeouts": defaultTimeouts, "Queue.Unlimited": unlimited,
}

// Checks returns the names of all checks, sorted.
func Checks() []string { return slices.Sorted(maps.Keys(checks)) }

// Run runs each check as a subtest.
func Run(t *testing.T, cfg Config) {
	require.NotNil(t, cfg.New, "mqtest: Config.New is required")
	require.Subset(t, Checks(), cfg.Unsupported, "mqtest: Config.Unsupported names an unknown check")
	for _, name := range Checks() {
		check := func(t *testing.T) {
			broker, listed := cfg.New(t), slices.Contains(cfg.Unsupported, name)
			ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
			defer cancel()
			s := &suite{Assertions: require.New(t), Broker: broker, t: t, ctx: ctx, mayLack: listed || strings.Contains(name, ".")}
			checks[name](s)
			s.False(listed, "the check passes: remove it from Config.Unsupported")
		}
		t.Run(name, func(t *testing.T) {
			if cfg.Synctest {
				synctest.Test(t, check)
			} else {
				check(t)
			}
		})
	}
}

const (
	timeout   = 20 * time.Second       // for an event that must come; shorter than the default AckWait
	short     = 200 * time.Millisecond // a deadline that a check lets pass
	leisurely = 2 * time.Second        // a deadline that a check must meet with a few calls, and then lets pass
)

// suite is the context of one check.
type suite struct {
	*require.Assertions
	mq.Broker
	t       *testing.T
	ctx     context.Context
	mayLack bool // errors.ErrUnsupported skips the check
}

// is requires an error, or no error if want is nil.
func (s *suite) is(err, want error) {
	s.t.Helper()
	if s.mayLack && errors.Is(err, errors.ErrUnsupported) {
		s.t.Skip(err)
	}
	s.ErrorIs(err, want)
}

// supported requires no error or errors.ErrUnsupported. The check goes on in both cases.
func (s *suite) supported(err error) bool {
	s.t.Helper()
	if !errors.Is(err, errors.ErrUnsupported) {
		s.NoError(err)
	}
	return err == nil
}

// invalid requires an mq.ErrInvalid that names the field.
func (s *suite) invalid(err error, field string) {
	s.t.Helper()
	s.is(err, mq.ErrInvalid)
	s.ErrorContains(err, field)
}

func (s *suite) declare(d mq.Declaration) { s.is(s.Declare(s.ctx, d), nil) }

// queue declares the queue "q" for the topic "t".
func (s *suite) queue(q mq.Queue) {
	q.Name, q.Topics = "q", []string{"t"}
	s.declare(q)
}

// log declares the log "l" for the topic "t".
func (s *suite) log(l mq.Log) {
	l.Name, l.Topics = "l", []string{"t"}
	s.declare(l)
}

func message(key, body string) mq.Message {
	return mq.Message{Topic: "t", Key: key, Body: []byte(body)}
}

func (s *suite) commit(b mq.Batch, want error) mq.Receipt {
	receipt, err := s.Commit(s.ctx, b)
	s.is(err, want)
	return receipt
}

// publish commits each message on its own, and returns the result of the last message.
func (s *suite) publish(messages ...mq.Message) (last mq.Published) {
	for _, m := range messages {
		receipt := s.commit(mq.Batch{Publish: []mq.Message{m}}, nil)
		s.Len(receipt.Published, 1)
		last = receipt.Published[0]
	}
	return last
}

// take waits for the next message of a queue, which must have the body.
func (s *suite) take(queue, body string) mq.Delivery {
	deliveries, err := s.Take(s.ctx, mq.Take{Queue: queue, Wait: timeout})
	s.is(err, nil)
	s.Len(deliveries, 1)
	s.Equal(body, string(deliveries[0].Body))
	return deliveries[0]
}

func (s *suite) nothingReady() { s.nothingWithin("q", 0) }

func (s *suite) nothingWithin(queue string, wait time.Duration) {
	deliveries, err := s.Take(s.ctx, mq.Take{Queue: queue, Wait: wait})
	s.is(err, nil)
	s.Empty(deliveries)
}

func (s *suite) ack(d mq.Delivery) { s.commit(mq.Batch{Ack: []mq.Delivery{d}}, nil) }

func (s *suite) release(d mq.Delivery) { s.commit(mq.Batch{Release: []mq.Delivery{d}}, nil) }

func (s *suite) retry(r mq.Retry) { s.commit(mq.Batch{Retry: []mq.Retry{r}}, nil) }

// rejected requires the error for each kind of response to a delivery.
func (s *suite) rejected(d mq.Delivery, want error) {
	one := []mq.Delivery{d}
	for _, b := range []mq.Batch{{Extend: one}, {Release: one}, {Retry: []mq.Retry{{Delivery: d, Permanent: true}}}, {Ack: one}} {
		s.commit(b, want)
	}
}

// rounds counts the tries to provoke a race. On a slow Broker it ends early, so that the check keeps its deadline.
func rounds(most int) iter.Seq[int] {
	return func(yield func(int) bool) {
		end := time.Now().Add(timeout / 4)
		for i := 0; i < most && time.Now().Before(end); i++ {
			if !yield(i) {
				return
			}
		}
	}
}

// together runs the function on several goroutines, and requires that none of them fails.
func (s *suite) together(count int, f func(i int) error) {
	var running sync.WaitGroup
	errs := make([]error, count)
	for i := range count {
		running.Go(func() { errs[i] = f(i) })
	}
	running.Wait()
	s.is(errors.Join(errs...), nil)
}

func (s *suite) inspect(name string) mq.Info {
	info, err := s.Inspect(s.ctx, name)
	s.is(err, nil)
	return info
}

// eventually polls, because a Broker reports no events. The deadline of the check ends it.
func (s *suite) eventually(name string, holds func(mq.Info) bool) {
	for !holds(s.inspect(name)) {
		s.NoError(s.ctx.Err())
		time.Sleep(short / 10)
	}
}

func (s *suite) drained(name string) {
	s.eventually(name, func(i mq.Info) bool { return i.Depth == 0 })
}

// background runs a loop until stop, which requires that only the context has ended the loop.
func (s *suite) background(loop func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	result := make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() { result <- loop(ctx) })
	s.t.Cleanup(running.Wait)
	return func() {
		cancel()
		s.is(<-result, context.Canceled)
	}
}
