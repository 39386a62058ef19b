package signed

import (
	"bytes"
	"container/list"
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// A command of the log is, within the driver's envelope: one byte that says what it is, then
//
//	local:            the application's command, for whoever trusts the replica that proposed it
//	execute or query: public key (32) | timestamp (8) | the application's command or query | signature (64)
//
// The second form is the REQUEST of a client. The client signs it, so that no replica can invent one, and may send it
// to several replicas. It is executed once, by its timestamp, and each copy gets the same reply (§4.1).
const (
	opLocal byte = iota
	OpExecute
	opQuery
	opNothing // asks whether the replicas answer
)

const (
	clientHeader = 1 + ed25519.PublicKeySize + 8
	maxReplies   = 64 << 20 // bytes of kept replies
	maxKnown     = 1 << 18  // clients whose last timestamps are kept; the longest idle client is forgotten first
)

// MaxClients is the number of clients whose last replies are kept. The oldest replies go first.
const MaxClients = 1 << 16

// errStale answers an outdated request: the client has made a newer one, or the replicas have forgotten the clients of
// that time.
var errStale = errors.New("request is too old")

// maxAhead is how far a client's clock may be ahead of the log's. Without a bound one client could make the requests of
// all others too old, once the replicas forget that client.
const maxAhead = time.Minute

// maxFuture is how far a client's clock may be ahead of a replica's. A Byzantine replica can bring the log's clock ahead by
// years, and then fill the table with clients of its own, whose timestamps are as far ahead. So the other replicas do not
// order such requests.
const maxFuture = 10 * time.Minute

// InFuture reports whether a command is a client's request with a timestamp that no good clock tells now.
func InFuture(now time.Time, command []byte) bool {
	if len(command) < clientHeader || command[0] == opLocal || command[0] > opNothing {
		return false
	}
	r := wire.NewReader(command[clientHeader-8:])
	timestamp := r.Uint64()
	return int64(timestamp) < 0 || time.Unix(0, int64(timestamp)).After(now.Add(maxFuture))
}

var errAhead = errors.New("the client's clock is more than a minute ahead of the log's")

// CheckFuture returns an error if a command, in the driver's envelope, is a client's request from the future.
func CheckFuture(now time.Time, commands [][]byte) error {
	for _, c := range commands {
		if InFuture(now, c[len(c)-consensus.CommandBytes(c):]) {
			return fmt.Errorf("a client's request with a timestamp over %v ahead of this replica's clock", maxFuture)
		}
	}
	return nil
}

func rejection(protocol string, err error) []byte {
	return reply(nil, fmt.Errorf("%s: %w", protocol, err))
}

// Local marks a command of a caller that trusts its replica.
func Local(command []byte) []byte {
	return append(append(make([]byte, 0, 1+len(command)), opLocal), command...)
}

// clientDomain keeps a client's signature from being one for anything else.
const clientDomain = "coterie pbft client 1\x00"

func clientText(op []byte) []byte {
	sum := sha256.Sum256(op)
	return append([]byte(clientDomain), sum[:]...)
}

// Command is a client's request.
func Command(key ed25519.PrivateKey, op byte, timestamp uint64, body []byte) []byte {
	b := make([]byte, 0, clientHeader+len(body)+ed25519.SignatureSize)
	b = append(append(b, op), key.Public().(ed25519.PublicKey)...)
	b = append(wire.AppendUint64(b, timestamp), body...)
	return append(b, ed25519.Sign(key, clientText(b))...)
}

// A reply is the application's response to a signed command: a 0 byte and the result, or a 1 byte and the text of an
// error.
func reply(result []byte, err error) []byte {
	if err != nil {
		return append([]byte{replyError}, err.Error()...)
	}
	return append([]byte{replyResult}, result...)
}

// clients is the application's state machine with the table of clients before it (§4.1: a replica remembers the last
// reply it sent to each client). It is replicated, as the application is.
type clients struct {
	protocol        string // begins the errors
	checkpointBytes int

	app   coterie.StateMachine
	byKey map[[ed25519.PublicKeySize]byte]*list.Element // the elements hold a *client
	order list.List                                     // by the last use, oldest first
	said  *list.Element                                 // in order, the replies are kept from this client on
	bytes int                                           // the size of the kept replies
	kept  int                                           // the number of kept replies
	floor uint64                                        // the newest timestamp of the forgotten clients
}

type client struct {
	key  [ed25519.PublicKeySize]byte
	last uint64 // timestamp of the last request executed
	said []byte // the reply to that request; empty if it is not kept
}

// NewTable puts the table of clients before an application. The name of the protocol begins the errors. The Core asks for a
// snapshot after each checkpointBytes of log.
func NewTable(protocol string, app coterie.StateMachine, checkpointBytes int) coterie.StateMachine {
	return &clients{protocol: protocol, checkpointBytes: checkpointBytes, app: app, byKey: map[[ed25519.PublicKeySize]byte]*list.Element{}}
}

// Apply executes one entry. Every replica answers an invalid request in the same way, and the request changes nothing.
func (t *clients) Apply(e coterie.Entry) []byte {
	if len(e.Command) == 0 { // the driver's tick
		return t.app.Apply(e)
	}
	op, rest := e.Command[0], e.Command[1:]
	if op == opLocal {
		e.Command = rest
		return t.app.Apply(e)
	}
	if op > opNothing || len(e.Command) < clientHeader+ed25519.SignatureSize {
		return reply(nil, errors.New(t.protocol+": not a request"))
	}
	signed := len(e.Command) - ed25519.SignatureSize
	key := [ed25519.PublicKeySize]byte(rest)
	if !ed25519.Verify(key[:], clientText(e.Command[:signed]), e.Command[signed:]) {
		return reply(nil, errors.New(t.protocol+": not the client's signature"))
	}
	r := wire.NewReader(rest[ed25519.PublicKeySize:])
	timestamp := r.Uint64()
	e.Command = slices.Clip(e.Command[clientHeader:signed]) // an append would overwrite the signature in the log
	return t.execute(key, op, timestamp, e)
}

// execute executes a client's request unless it, or a newer one of that client, has been (§4.1).
func (t *clients) execute(key [ed25519.PublicKeySize]byte, op byte, timestamp uint64, e coterie.Entry) []byte {
	if at := e.Time.Add(maxAhead); int64(timestamp) < 0 || time.Unix(0, int64(timestamp)).After(at) {
		return rejection(t.protocol, errAhead)
	}
	el := t.byKey[key]
	if el == nil {
		if timestamp <= t.floor {
			return rejection(t.protocol, errStale)
		}
		el = t.order.PushBack(&client{key: key})
		t.byKey[key] = el
	}
	c := el.Value.(*client)
	switch {
	case timestamp == c.last && len(c.said) > 0:
		return c.said
	case timestamp <= c.last:
		return rejection(t.protocol, errStale)
	}
	var result []byte
	var err error
	switch op {
	case opQuery:
		result, err = t.app.Query(e.Command)
	case OpExecute:
		result = t.app.Apply(e)
	}
	t.dropReply(el)
	c.last, c.said = timestamp, reply(result, err)
	t.bytes += len(c.said)
	t.kept++
	t.order.MoveToBack(el)
	if t.said == nil {
		t.said = el
	}
	for (t.bytes > maxReplies || t.kept > MaxClients) && t.said != el {
		t.dropReply(t.said)
	}
	for t.order.Len() > maxKnown {
		t.dropReply(t.order.Front())
		old := t.order.Remove(t.order.Front()).(*client)
		delete(t.byKey, old.key)
		t.floor = max(t.floor, old.last)
	}
	return c.said
}

// dropReply forgets a client's last reply.
func (t *clients) dropReply(el *list.Element) {
	c := el.Value.(*client)
	if len(c.said) > 0 {
		t.bytes -= len(c.said)
		t.kept--
	}
	c.said = nil
	if t.said == el {
		t.said = el.Next()
	}
}

// Query asks the application.
func (t *clients) Query(query []byte) ([]byte, error) { return t.app.Query(query) }

// clientsFormat stands before the table in a snapshot.
const clientsFormat = 1

// Snapshot freezes the table and the application. Equal states give equal bytes, if the application's do.
func (t *clients) Snapshot() (func(io.Writer) error, error) {
	write, err := replica.SnapshotOf(t.app)
	if err != nil {
		return nil, err
	}
	b := wire.AppendUint64(nil, t.floor)
	b = wire.AppendUvarint(b, uint64(t.order.Len()))
	for el := t.order.Front(); el != nil; el = el.Next() {
		c := el.Value.(*client)
		b = append(b, c.key[:]...)
		b = wire.AppendUint64(b, c.last)
		b = wire.AppendBytes(b, c.said)
	}
	head := wire.AppendUint64([]byte{clientsFormat}, uint64(len(b)))
	return func(w io.Writer) error {
		if _, err := w.Write(append(head, b...)); err != nil {
			return err
		}
		return write(w)
	}, nil
}

// Restore replaces both.
func (t *clients) Restore(r io.Reader) error {
	var head [9]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return fmt.Errorf("%s: table of clients: %w", t.protocol, err)
	}
	h := wire.NewReader(head[:])
	if _, err := h.Format(clientsFormat, t.protocol, "table of clients"); err != nil {
		return err
	}
	size := h.Uint64()
	if h.Err() != nil || size > 1<<40 {
		return errors.New(t.protocol + ": table of clients is malformed")
	}
	var table bytes.Buffer // a false size takes no more memory than the input has bytes
	if n, err := io.Copy(&table, io.LimitReader(r, int64(size))); err != nil || n < int64(size) {
		return fmt.Errorf("%s: table of clients: %w", t.protocol, errors.Join(err, io.ErrUnexpectedEOF))
	}
	fresh := &clients{app: t.app, byKey: map[[ed25519.PublicKeySize]byte]*list.Element{}}
	in := wire.NewReader(table.Bytes())
	fresh.floor = in.Uint64()
	for range in.Count(ed25519.PublicKeySize + 9) {
		c := &client{}
		copy(c.key[:], in.Fixed(len(c.key)))
		c.last, c.said = in.Uint64(), bytes.Clone(in.Bytes())
		fresh.byKey[c.key] = fresh.order.PushBack(c)
	}
	if err := in.Done(); err != nil {
		return fmt.Errorf("%s: table of clients: %w", t.protocol, err)
	}
	if err := t.app.Restore(r); err != nil {
		return err
	}
	t.byKey, t.order, t.floor, t.said, t.bytes, t.kept = fresh.byKey, list.List{}, fresh.floor, nil, 0, 0
	for el := fresh.order.Front(); el != nil; el = el.Next() {
		c := el.Value.(*client)
		t.byKey[c.key] = t.order.PushBack(c)
		t.bytes += len(c.said)
		if len(c.said) > 0 {
			t.kept++
		}
		if t.said == nil && len(c.said) > 0 {
			t.said = t.order.Back()
		}
	}
	return nil
}

// BodyBytes returns how many bytes of a command, in the driver's envelope, belong to the application.
func BodyBytes(command []byte) int {
	size := consensus.CommandBytes(command)
	switch {
	case size == 0 || command[len(command)-size] > opNothing:
		return size
	case command[len(command)-size] == opLocal:
		return size - 1
	}
	return max(0, size-clientHeader-ed25519.SignatureSize)
}
