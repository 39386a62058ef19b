package rpc

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/transport/internal/frame"
)

// kind is the purpose of a frame, or of a payload over a Transport.
type kind = byte

const (
	kindHello    kind = 1  // the first frame on a connection: the node that connects, and the node that it wants to reach
	kindWelcome  kind = 2  // the response: come in, or why not
	kindRequest  kind = 3  // starts a call
	kindResponse kind = 4  // ends it
	kindCancel   kind = 5  // the caller has given up
	kindMessage  kind = 6  // one message of a stream, in either direction
	kindEnd      kind = 7  // the caller sends no more messages
	kindCredit   kind = 8  // so many bytes more may be sent on a stream
	kindPing     kind = 9  // are you there?
	kindPong     kind = 10 // the response to it
	kindGoAway   kind = 11 // from the server: calls in progress will be answered, start no new ones
	kindDeflated kind = 12 // another frame, whose message is compressed
	kindToken    kind = 13 // from the client: a byte that names a slot, from 1, and the new token of that slot
)

// Bodies are a call's number, then fields, then a payload up to the end. A field is a key, twice its tag, and a varint;
// or twice its tag and one more, a length and so many bytes. Key 0 ends the fields. A reader skips fields that it does
// not know.
const (
	fieldMethod     = 1 // in a request: bytes
	fieldTimeout    = 2 // microseconds, from 1
	fieldTrace      = 3 // bytes, the four parts of a traceparent
	fieldTraceState = 4 // bytes
	fieldSession    = 5
	fieldSeq        = 6
	fieldLow        = 7
	fieldStream     = 8  // bytes that the caller may be sent at first; its presence makes the call a stream
	fieldForms      = 9  // how the caller encodes its values, see forms
	fieldToken      = 10 // bytes
	fieldSlot       = 11 // instead of fieldToken
	fieldCluster    = 12 // see callopt.ForCluster

	fieldCode    = 1 // in a response
	fieldMessage = 2 // bytes
	fieldDetail  = 3 // bytes
	fieldNotRun  = 4 // 1
	fieldCaller  = 5 // only in a journal: bytes, the callerSum

	fieldFrom = 1 // in a hello: bytes
	fieldTo   = 2 // bytes

	fieldRejection = 1 // in a welcome: bytes
	fieldRefCode   = 2 // in a welcome: the Code of the rejection

	fieldMaxMessage = 3 // in a hello or welcome: the sender's MaxMessage
	fieldIdle       = 4 // in a hello or welcome: the sender's IdleTimeout, in microseconds
	fieldFeatures   = 5 // in a hello or welcome: the bits of the sender's features
	fieldVersion    = 6 // in a hello or welcome: the sender's protocolVersion
)

// maxHello bounds the body of hello and welcome.
const maxHello = 4 << 10

func putInt(b []byte, tag, v uint64) []byte {
	if v == 0 {
		return b
	}
	return wire.AppendUvarint(wire.AppendUvarint(b, tag<<1), v)
}

func putBytes[S ~string | ~[]byte](b []byte, tag uint64, v S) []byte {
	if len(v) == 0 {
		return b
	}
	b = wire.AppendUvarint(wire.AppendUvarint(b, tag<<1|1), uint64(len(v)))
	return append(b, v...)
}

// field takes the next field off a body; tag is 0 at the end of the fields and after an error.
func field(r *wire.Reader) (tag, v uint64, p []byte) {
	key := r.Uvarint()
	switch {
	case key == 0:
		return 0, 0, nil
	case key == 1:
		r.Fail("field without a tag")
		return 0, 0, nil
	case key&1 == 1:
		p = r.Bytes()
	default:
		v = r.Uvarint()
	}
	if r.Err() != nil {
		return 0, 0, nil
	}
	return key >> 1, v, p
}

// tag identifies a call of a session, so that the server can deduplicate.
type tag struct{ session, seq, low uint64 }

// request is the message that starts a call.
type request struct {
	id      uint64
	method  []byte // part of the frame, when decoded
	timeout uint64 // microseconds; 0 for none
	trace   Trace
	token   string
	slot    uint64 // if it is not 0, the token travels in this slot of the connection
	tag     tag    // zero for a call that may be repeated, or cannot be
	window  uint64 // the first credit of a stream; 0 for other calls
	forms   forms
	cluster uint64 // see callopt.ForCluster; 0 for none
	payload []byte

	large      *atomic.Bool   // at a client: clientMethod.large; nil if that does not matter
	tryTimeout time.Duration  // at a client of an Endpoint: from then on a loss ends the try; 0 if only the context ends it
	repeats    int            // at a client of an Endpoint: the earlier tries
	conn       *clientConn    // at a client: the connection of the last try
	session    *clientSession // at a client: the session of the tag
	roomUntil  time.Time      // at a client: how long the call may wait for room in a queue; zero before its first wait

	hedged *atomic.Pointer[connLink] // for a hedged call over many servers: the server of its newest copy
}

// appendHead encodes a request without its payload.
func (q *request) appendHead(b []byte) []byte {
	b = wire.AppendUvarint(b, q.id)
	b = putBytes(b, fieldMethod, q.method)
	b = putInt(b, fieldTimeout, q.timeout)
	if !q.trace.IsZero() {
		b = wire.AppendUvarint(wire.AppendUvarint(b, fieldTrace<<1|1), traceSize)
		b = q.trace.appendBinary(b)
		b = putBytes(b, fieldTraceState, q.trace.State)
	}
	b = putInt(b, fieldSession, q.tag.session)
	b = putInt(b, fieldSeq, q.tag.seq)
	b = putInt(b, fieldLow, q.tag.low)
	b = putInt(b, fieldStream, q.window)
	b = putInt(b, fieldForms, q.forms.encode())
	b = putInt(b, fieldCluster, q.cluster)
	if b = putInt(b, fieldSlot, q.slot); q.slot == 0 {
		b = putBytes(b, fieldToken, q.token)
	}
	return append(b, 0)
}

// decode reads a request, whose parts are then parts of body. Trace context that is malformed is left out, as W3C
// Trace Context asks for (section 4.3).
func (q *request) decode(body []byte) error {
	r := wire.NewReader(body)
	q.id = r.Uvarint()
	for {
		t, v, p := field(&r)
		if t == 0 {
			break
		}
		switch t {
		case fieldMethod:
			q.method = p
		case fieldTimeout:
			q.timeout = v
		case fieldTrace:
			setBinary(&q.trace, p)
		case fieldTraceState:
			q.trace.State = string(p)
		case fieldSession:
			q.tag.session = v
		case fieldSeq:
			q.tag.seq = v
		case fieldLow:
			q.tag.low = v
		case fieldStream:
			q.window = v
		case fieldForms:
			q.forms = decodeForms(v)
		case fieldToken:
			q.token = string(p)
		case fieldSlot:
			q.slot = v
		case fieldCluster:
			q.cluster = v
		}
	}
	if q.trace.TraceID == [16]byte{} {
		q.trace = Trace{}
	}
	if t := q.tag; r.Err() == nil && t != (tag{}) && (t.session == 0 || t.seq == 0 || t.low == 0 || t.low > t.seq) {
		r.Fail("call %d of session %d with %d the oldest", t.seq, t.session, t.low)
	}
	q.payload = r.Rest()
	if err := r.Err(); err != nil {
		return fmt.Errorf("rpc: request: %w", err)
	}
	return nil
}

// response is the server's reply to a call.
type response struct {
	id      uint64
	err     *Error // nil for OK
	caller  callerSum
	payload []byte
}

func (p *response) appendHead(b []byte) []byte {
	b = wire.AppendUvarint(b, p.id)
	if e := p.err; e != nil {
		b = putInt(b, fieldCode, uint64(e.Code))
		b = putBytes(b, fieldMessage, e.Message)
		b = putBytes(b, fieldDetail, e.Detail)
		if e.NotRun {
			b = putInt(b, fieldNotRun, 1)
		}
	}
	if p.caller != (callerSum{}) {
		b = putBytes(b, fieldCaller, p.caller[:])
	}
	return append(b, 0)
}

func (p *response) decode(body []byte) error {
	r := wire.NewReader(body)
	p.id = r.Uvarint()
	e := Error{}
	for {
		t, v, b := field(&r)
		if t == 0 {
			break
		}
		switch t {
		case fieldCode:
			if v > 255 {
				r.Fail("code %d", v)
			}
			e.Code = Code(v)
		case fieldMessage:
			e.Message = string(b)
		case fieldDetail:
			e.Detail = string(b)
		case fieldNotRun:
			e.NotRun = v != 0
		case fieldCaller:
			copy(p.caller[:], b)
		}
	}
	p.payload = r.Rest()
	if err := r.Err(); err != nil {
		return fmt.Errorf("rpc: response: %w", err)
	}
	if e.Code != OK {
		failure := e // so that a call that succeeds allocates none
		p.err = &failure
	}
	return nil
}

// maxVarint is how many bytes the number of a call takes at most.
const maxVarint = 10

// skippedCall returns the call of a frame that was skipped because it was over the limit, and the error for that call.
// The error is nil if err is another one.
func skippedCall(err error, what string) (id uint64, large *Error) {
	var skipped *frame.SkippedError
	if !errors.As(err, &skipped) {
		return 0, nil
	}
	switch skipped.Kind {
	case kindRequest, kindResponse, kindMessage:
	default:
		return 0, nil
	}
	r := wire.NewReader(skipped.Start)
	if id = r.Uvarint(); r.Err() != nil {
		return 0, nil
	}
	return id, tooLarge(what, skipped.Length, skipped.Limit-maxOverhead)
}

// note is a body of a number and, of a credit, an amount.
type note struct{ id, amount uint64 }

func decodeNote(body []byte, amount bool) (n note, err error) {
	r := wire.NewReader(body)
	n.id = r.Uvarint()
	if amount {
		n.amount = r.Uvarint()
	}
	if err := r.Done(); err != nil {
		return note{}, fmt.Errorf("rpc: note: %w", err)
	}
	return n, nil
}

// decodeMessage splits the body of a stream's message.
func decodeMessage(body []byte) (id uint64, payload []byte, err error) {
	r := wire.NewReader(body)
	id = r.Uvarint()
	if err := r.Err(); err != nil {
		return 0, nil, fmt.Errorf("rpc: stream message: %w", err)
	}
	return id, r.Rest(), nil
}

// protocolVersion is the number in each hello and in each welcome that accepts it: the newest release whose frames the sender knows.
// Raise it with a release that changes the frames, and send a new frame only to a peer that announces that number.
const protocolVersion = 8

// settings are the limits and abilities that client and server tell each other. A welcome that rejects has none.
type settings struct {
	maxMessage uint64        // bytes
	idle       time.Duration // whole microseconds
	features   uint64
	version    uint64 // 0 stands for release 7 or earlier
}

const (
	hasCompress = 1 << iota
	hasSlots    // the sender knows kindToken; every supported peer sets it
)

func ownFeatures(compress bool) uint64 {
	if compress {
		return hasSlots | hasCompress
	}
	return hasSlots
}

func ownSettings(maxMessage int, idle time.Duration, compress bool) settings {
	return settings{maxMessage: uint64(maxMessage), idle: idle, features: ownFeatures(compress), version: protocolVersion}
}

// errTooOld rejects a peer that does not know all frames. The peer may get this text too, so the text serves both sides.
var errTooOld = errors.New("runs a release that is too old: " +
	"upgrade all nodes to release 7 first, or stop all nodes and upgrade them together")

// check returns an error if this side cannot work with a peer that has these settings. The role is "client" or "server".
func (s *settings) check(role string) error {
	switch {
	case s.features&hasSlots == 0:
		return fmt.Errorf("the %s %w", role, errTooOld)
	case s.maxMessage == 0 || s.idle == 0:
		return fmt.Errorf("the %s has a MaxMessage of 0, or an IdleTimeout below 1 microsecond", role)
	}
	return nil
}

func (s *settings) append(b []byte) []byte {
	b = putInt(b, fieldFeatures, s.features)
	b = putInt(b, fieldMaxMessage, s.maxMessage)
	b = putInt(b, fieldIdle, uint64(s.idle/time.Microsecond))
	return putInt(b, fieldVersion, s.version)
}

// set takes a field if the field belongs to settings.
func (s *settings) set(tag, v uint64) {
	switch tag {
	case fieldMaxMessage:
		s.maxMessage = v
	case fieldIdle:
		s.idle = time.Duration(min(v, maxTimeout)) * time.Microsecond
	case fieldFeatures:
		s.features = v
	case fieldVersion:
		s.version = v
	}
}

// largest returns the size of the largest message that both sides take.
func (s *settings) largest(own int) int { return int(min(s.maxMessage, uint64(own))) }

// hello optionally names the node that connects and the node that it wants to reach.
type hello struct {
	from, to coterie.NodeID
	settings
}

func (h hello) encode() []byte {
	return append(h.append(putBytes(putBytes(nil, fieldFrom, h.from), fieldTo, h.to)), 0)
}

func decodeHello(body []byte) (h hello, err error) {
	r := wire.NewReader(body)
	for {
		t, v, p := field(&r)
		if t == 0 {
			break
		}
		switch t {
		case fieldFrom:
			h.from = coterie.NodeID(p)
		case fieldTo:
			h.to = coterie.NodeID(p)
		}
		h.set(t, v)
	}
	if err := r.Done(); err != nil {
		return hello{}, fmt.Errorf("rpc: hello: %w", err)
	}
	return h, nil
}

// welcome answers a hello: the reason for which it is rejected, or none.
type welcome struct {
	rejection string
	code      Code
	settings
}

func (w welcome) encode() []byte {
	return append(w.append(putInt(putBytes(nil, fieldRejection, w.rejection), fieldRefCode, uint64(w.code))), 0)
}

func decodeWelcome(body []byte) (w welcome, err error) {
	r := wire.NewReader(body)
	for {
		t, v, p := field(&r)
		if t == 0 {
			break
		}
		switch t {
		case fieldRejection:
			w.rejection = string(p)
		case fieldRefCode:
			w.code = Code(v)
		}
		w.set(t, v)
	}
	if err := r.Done(); err != nil {
		return welcome{}, fmt.Errorf("rpc: welcome: %w", err)
	}
	return w, nil
}
