package mq

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coterie-go/coterie"
)

// Errors of a Broker. They come wrapped: test with errors.Is. A full queue or store returns coterie.ErrOverloaded. If the
// batch would not fit even into the empty queue or store, the error is coterie.ErrTooLarge too.
var (
	// ErrInvalid is returned for bad input, and its text names the field. Input over a size limit is coterie.ErrTooLarge too.
	ErrInvalid = errors.New("mq: invalid input")
	// ErrNotFound is returned when a queue, log or group does not exist. Declare it first.
	ErrNotFound = fmt.Errorf("mq: %w", coterie.ErrNotFound)
	// ErrUnrouted is returned when no queue or log takes a message. Declare one, or set Message.AllowUnrouted.
	ErrUnrouted = errors.New("mq: no queue or log takes the message")
	// ErrStale is returned for a delivery that has ended, and for the claim of a former owner. Drop the work, because it belongs
	// to another consumer now.
	ErrStale = errors.New("mq: stale token")
	// ErrConflict is returned when Message.IfNewest does not hold. Read the newer records, and decide again.
	ErrConflict = errors.New("mq: the newest record of the key is at another position")
	// ErrProducerExpired is returned to a producer that was dropped from the table, so its repeats cannot be recognized.
	// Declare a [Producer] to go on, and consider a higher Config.MaxProducers.
	ErrProducerExpired = errors.New("mq: producer expired")
)

// OutOfOrderError is returned when a numbered message neither follows the producer's last message nor repeats a message.
type OutOfOrderError struct {
	Producer string
	Last     uint64 // the last number that the broker has accepted
}

// Error names the number to continue from.
func (e *OutOfOrderError) Error() string {
	return fmt.Sprintf("mq: message of producer %q is out of order: the next message must have Previous %d", e.Producer, e.Last)
}

// TruncatedError is returned to a reader whose position was removed by retention.
type TruncatedError struct {
	Log       string
	Partition int
	Oldest    uint64 // the oldest position left
}

// Error names the oldest position left.
func (e *TruncatedError) Error() string {
	return fmt.Sprintf("mq: retention has removed records of log %q, partition %d: the oldest position left is %d",
		e.Log, e.Partition, e.Oldest)
}

// The first byte of a response.
const (
	responseOK byte = iota
	responseRejected
	responseOutOfOrder
	responseTruncated
)

// causes travel by their index, so new errors go to the end.
var causes = []error{
	ErrInvalid, ErrNotFound, ErrUnrouted, ErrStale, ErrConflict, ErrProducerExpired, coterie.ErrOverloaded, errors.ErrUnsupported,
}

// neverFits begins the text of a coterie.ErrOverloaded that is a coterie.ErrTooLarge too. A response has space for one cause.
const neverFits = "mq: the batch is too large to ever fit"

// rejectedError is an error of the store, as a client sees it.
type rejectedError struct {
	cause int
	text  string
}

func (e *rejectedError) Error() string { return e.text }

func (e *rejectedError) Is(target error) bool {
	return e.cause >= 0 && e.cause == slices.Index(causes, target) || target == coterie.ErrTooLarge && strings.HasPrefix(e.text, neverFits)
}

func (e *rejectedError) code(c *codec) {
	number(c, &e.cause)
	c.string(&e.text)
}

func (e *OutOfOrderError) code(c *codec) {
	c.string(&e.Producer)
	number(c, &e.Last)
}

func (e *TruncatedError) code(c *codec) {
	c.string(&e.Log)
	number(c, &e.Partition)
	number(c, &e.Oldest)
}

// answer returns the bytes that write produces, or its encoded error.
func answer(write func(c *codec) error) []byte {
	c := &codec{out: append(make([]byte, 0, 16), responseOK)}
	err := write(c)
	if err == nil {
		return c.out
	}
	if order, ok := errors.AsType[*OutOfOrderError](err); ok {
		c.out = []byte{responseOutOfOrder}
		order.code(c)
	} else if truncated, ok := errors.AsType[*TruncatedError](err); ok {
		c.out = []byte{responseTruncated}
		truncated.code(c)
	} else {
		c.out = []byte{responseRejected}
		cause := slices.IndexFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
		(&rejectedError{cause, err.Error()}).code(c)
	}
	return c.out
}

// readResponse returns the error in a response. Without an error it passes the content to read, unless read is nil.
func readResponse(b []byte, read func(c *codec)) error {
	c := decoder(b)
	var rejection interface {
		error
		code(*codec)
	}
	switch kind := c.in.Byte(); kind {
	case responseOK:
	case responseRejected:
		rejection = new(rejectedError)
	case responseOutOfOrder:
		rejection = new(OutOfOrderError)
	case responseTruncated:
		rejection = new(TruncatedError)
	default:
		c.in.Fail("kind %d", kind)
	}
	if rejection != nil {
		rejection.code(c)
	} else if read != nil {
		read(c)
	}
	if err := c.in.Done(); err != nil {
		return fmt.Errorf("mq: the response does not come from an mq.Store: %w", err)
	}
	return rejection
}
