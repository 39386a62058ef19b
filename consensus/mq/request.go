package mq

import (
	"fmt"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/topic"
)

// verb is the kind of a request. A new verb needs a new format byte, so that an old replica stops at it.
type verb uint8

const (
	verbDeclare verb = iota + 1 // as a query: would the declaration be accepted?
	verbTake                    // as a query: is a message ready?
	verbDelete
	verbCommit // as a query: would the batch be rejected for lack of space?
	verbSettle // as a query: which rules count, and which time has the log's clock?
	verbRead
	verbInspect

	// The following verbs need secondRules.
	verbUpgrade
	verbResults // a Commit of the results of a message that has left an AtMostOnce queue
	verbList
	verbPeek
	verbPurge
	verbRedrive
	verbSeek
	verbDeleteKey

	// The following verbs need thirdRules.
	verbThirdRules // switches them on; as a query: does this version know them?
	verbClockAhead
)

func (v verb) format() byte {
	switch {
	case v < verbUpgrade:
		return firstRules
	case v < verbThirdRules:
		return secondRules
	}
	return thirdRules
}

// request is a command or a query. The verb says which field counts.
type request struct {
	verb        verb
	declaration Declaration
	name        string
	batch       Batch
	take        Take
	read        Read
	limits      Config
	peek        Peek   // also of verbRedrive
	until       uint64 // verbRedrive: the last place
	claim       Claim
	key         string
	ahead       uint64 // verbClockAhead: nanoseconds
}

// requests saves each command the allocation of its messages, which are larger than their encoding.
var requests = sync.Pool{New: func() any { return new(request) }}

func (r *request) recycle() {
	clear(r.batch.Publish)
	*r = request{batch: Batch{Publish: r.batch.Publish[:0]}}
	requests.Put(r)
}

func (r *request) code(c *codec) {
	if number(c, &r.verb); r.verb.format() != c.format {
		c.in.Fail("verb %d", r.verb)
	}
	switch r.verb {
	case verbDeclare:
		c.declaration(&r.declaration)
	case verbUpgrade, verbThirdRules:
	case verbClockAhead:
		number(c, &r.ahead)
	case verbDelete, verbInspect, verbList, verbPurge:
		c.string(&r.name)
	case verbDeleteKey:
		c.string(&r.name)
		c.string(&r.key)
	case verbPeek, verbRedrive:
		c.string(&r.peek.Queue)
		number(c, &r.peek.Max)
		number(c, &r.peek.After, &r.until)
	case verbSeek:
		c.claim(&r.claim)
	case verbCommit:
		c.batch(&r.batch)
	case verbResults:
		c.string(&r.name)
		c.batch(&r.batch)
	case verbSettle:
		c.config(&r.limits)
	case verbTake:
		c.string(&r.take.Queue)
		number(c, &r.take.Max)
		number(c, &r.take.Wait)
	case verbRead:
		c.string(&r.read.Log)
		number(c, &r.read.Partition, &r.read.Max)
		number(c, &r.read.From)
		number(c, &r.read.Wait)
	default:
		c.in.Fail("verb %d", r.verb)
	}
}

func (r *request) validate() error {
	switch r.verb {
	case verbDeclare:
		switch r.declaration.(type) {
		case Queue, Log, Group, Producer:
			return r.declaration.checkStored()
		}
		return fmt.Errorf("%w: Declaration is a %T; pass a Queue, Log, Group or Producer by value", ErrInvalid, r.declaration)
	case verbCommit, verbResults:
		return r.batch.Validate()
	case verbUpgrade, verbThirdRules, verbClockAhead, verbList:
		return nil
	case verbPeek, verbRedrive:
		return r.peek.validate()
	case verbSeek:
		c := checker{owner: "Seek"}
		c.topic("group", r.claim.Group)
		return c.err
	case verbSettle:
		return r.limits.validate()
	case verbTake:
		return r.take.Validate()
	case verbRead:
		return r.read.Validate()
	default:
		if err := topic.Check(r.name, false); err != nil {
			return fmt.Errorf("%w: name %.64q %w", ErrInvalid, r.name, err)
		}
		if r.verb == verbDeleteKey && (r.key == "" || len(r.key) > maxString) {
			return fmt.Errorf("%w: the key has %d bytes, and must have from 1 to %d", ErrInvalid, len(r.key), maxString)
		}
		return nil
	}
}

// encode returns the bytes of a valid request.
func (r *request) encode() []byte {
	size := 64
	for i := range r.batch.Publish {
		m := &r.batch.Publish[i]
		size += len(m.Topic) + len(m.Key) + len(m.ID) + len(m.Body) + 20
	}
	c := encoder(r.verb.format(), size)
	r.code(c)
	return c.out
}

// parse fills the request from its bytes, and validates it.
func (r *request) parse(b []byte) error {
	if err := decode(b, "request", thirdRules, r.code); err != nil {
		return err
	}
	return r.validate()
}

func checkCommandSize(command []byte) error {
	if len(command) > MaxBatchBytes {
		return fmt.Errorf("%w: Batch is %w: it has %d bytes, the limit is %d",
			ErrInvalid, coterie.ErrTooLarge, len(command), MaxBatchBytes)
	}
	return nil
}
