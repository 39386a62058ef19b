package jetstream

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
)

const (
	maxFetch = 100 // so many of the largest messages fit into the default buffers of a connection
	maxPull  = 500 * time.Millisecond
)

var (
	// errInterrupted is the end of a pull whose consumer has lost its leader, or was deleted.
	errInterrupted = fmt.Errorf("jetstream: %w: a pull was interrupted", coterie.ErrNoQuorum)
	// errLostPull is the end of a pull without a response. A lost delivery returns after AckWait.
	errLostPull = fmt.Errorf("jetstream: %w: %w: a pull has no response within Config.Timeout", coterie.ErrUnknownOutcome, nats.ErrTimeout)
)

// poll calls round until it is done or the time is over. A round waits at most for its argument, and reads the declarations
// again. So a long call follows Declare and Delete.
func poll(ctx context.Context, wait time.Duration, round func(wait time.Duration) (done bool, err error)) error {
	end := time.Now().Add(wait)
	for earlier := 0; ; {
		done, err := round(min(max(time.Until(end), 0), maxPull))
		switch over := time.Until(end) <= 0; {
		case done:
			return nil
		case err == nil && !over, errors.Is(err, errLostPull) && !over:
			earlier = 0
		case errors.Is(err, errInterrupted) && earlier < maxRepeats:
			_ = pauses().Wait(ctx, earlier) // the next round reports the end of ctx
			earlier++
		default:
			return err
		}
	}
}

// pull sends one request for messages. With an error it returns the messages before the error. It takes no context, because an
// abandoned pull could have a message in flight.
//
// Fetch of the client library does not suit. After one second of silence it reports an empty batch, and drops the messages that
// come later.
func (b *Broker) pull(consumer *natsjs.ConsumerInfo, limit int, wait time.Duration) (messages []fetched, err error) {
	conn := b.js.Conn()
	inbox, err := conn.SubscribeSync(conn.NewInbox())
	if err != nil {
		return nil, translate(err, coterie.ErrNoQuorum)
	}
	defer func() { _ = inbox.Unsubscribe() }() // fails only if the connection is closed
	request := fmt.Appendf(nil, `{"batch": %d, "expires": %d, "no_wait": %t}`, limit, wait, wait == 0)
	if err := conn.PublishRequest(b.apiSubject("CONSUMER.MSG.NEXT", consumer.Stream, consumer.Name), inbox.Subject, request); err != nil {
		return nil, translate(err, coterie.ErrNoQuorum)
	}
	for len(messages) < limit {
		m, err := inbox.NextMsg(wait + b.cfg.Timeout)
		if err != nil {
			return messages, pullError(err)
		}
		if m.Reply == "" {
			return messages, statusError(m.Header)
		}
		meta, err := m.Metadata()
		if err != nil {
			return messages, pullError(err)
		}
		f := newFetched(m.Subject, m.Header, m.Data, meta.Sequence.Stream, meta.Timestamp)
		f.Token, f.Attempt, f.reply = meta.Sequence.Consumer, int(meta.NumDelivered), m.Reply
		messages = append(messages, f)
	}
	return messages, nil
}

func pullError(err error) error {
	switch {
	case unheard(err):
		return fmt.Errorf("%w: %w", errInterrupted, err)
	case errors.Is(err, nats.ErrTimeout):
		return errLostPull
	default:
		return translate(err, coterie.ErrUnknownOutcome)
	}
}

// statusError returns nil if the server has ended a pull for lack of messages or time.
func statusError(header nats.Header) error {
	switch status, description := header.Get("Status"), header.Get("Description"); {
	case status == "404" || status == "408":
		return nil
	case description == "Exceeded MaxWaiting":
		return fmt.Errorf("jetstream: %w: the consumer has too many waiting pulls", coterie.ErrOverloaded)
	case status == "409" && !strings.HasPrefix(description, "Exceeded"):
		return fmt.Errorf("%w: %s", errInterrupted, description)
	default:
		return unsupported("the server ends a pull with status %s, %s", status, description)
	}
}
