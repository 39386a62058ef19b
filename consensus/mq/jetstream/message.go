package jetstream

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/mq"
)

const (
	// fieldsHeader holds the format byte and the fields as a URL query. The escaping keeps text of users out of the protocol.
	fieldsHeader    = "Coterie-Message"
	attributePrefix = "a."

	// ttlHeader holds the exact TTL in nanoseconds, or 0. A stored message may lack it.
	ttlHeader = "Coterie-TTL"
)

func fields(d *mq.Delivery) map[string]*string {
	return map[string]*string{
		"topic": &d.Topic, "key": &d.Key, "id": &d.ID, "reply": &d.ReplyTo, "correlation": &d.CorrelationID, "error": &d.LastError,
	}
}

// encode makes a message for a stream. The subject is the ID in a queue, and the key in a log.
func encode(stream, subject string, d mq.Delivery) *nats.Msg {
	values := url.Values{}
	for name, field := range fields(&d) {
		if *field != "" {
			values.Set(name, *field)
		}
	}
	for name, value := range d.Attributes {
		values.Set(attributePrefix+name, value)
	}
	header := nats.Header{fieldsHeader: {string(format) + values.Encode()}}
	return &nats.Msg{Subject: stream + "." + digest(subject), Header: header, Data: d.Body}
}

func decode(header nats.Header, data []byte) (d mq.Delivery, err error) {
	text := header.Get(fieldsHeader)
	if err := checkFormat(text, "message"); err != nil {
		return d, err
	}
	values, err := url.ParseQuery(text[1:])
	if err != nil {
		return d, fmt.Errorf("jetstream: header %s: %w", fieldsHeader, err)
	}
	if len(data) > 0 {
		d.Body = data
	}
	for name, field := range fields(&d) {
		*field = values.Get(name)
	}
	for name := range values {
		if attribute, ok := strings.CutPrefix(name, attributePrefix); ok {
			setAttribute(&d.Message, attribute, values.Get(name))
		}
	}
	return d, nil
}

func setAttribute(m *mq.Message, name, value string) {
	if m.Attributes == nil {
		m.Attributes = map[string]string{}
	}
	m.Attributes[name] = value
}

// fetched is a message from a stream.
type fetched struct {
	mq.Delivery
	position uint64
	ttl      time.Duration // 0 is forever
	fault    error         // why the message cannot be decoded; the Delivery then has the subject, headers and data of NATS

	reply    string    // the subject for the response to a delivery
	received time.Time // by the local clock
}

func newFetched(subject string, header nats.Header, data []byte, position uint64, at time.Time) fetched {
	m := fetched{position: position, received: time.Now()}
	if m.Delivery, m.fault = decode(header, data); m.fault != nil {
		m.Message = mq.Message{Topic: subject, Body: data}
		for name, values := range header {
			setAttribute(&m.Message, name, strings.Join(values, ", "))
		}
	}
	ttl, _ := strconv.ParseInt(header.Get(ttlHeader), 10, 64) // without the header only the server ends the message
	m.Time, m.ttl = at, time.Duration(ttl)
	return m
}

// newer reports whether a later version of this package has written the message.
func (m *fetched) newer() bool {
	_, ok := errors.AsType[*coterie.FormatError](m.fault)
	return ok
}

// setTTL gives a message for a queue its own TTL, because the MaxAge of the stream may be longer. The server frees the space at
// a whole second. Take hands out no message after the exact time.
//
// The stream may still have Queue.TTL as its MaxAge. The server then spares only the messages that never expire.
func setTTL(m *nats.Msg, q *mq.Queue, ttl time.Duration) {
	m.Header.Set(ttlHeader, strconv.FormatInt(int64(ttl), 10))
	if ttl == 0 || outlasts(ttl, q) {
		m.Header.Set(natsjs.MsgTTLHeader, "never")
	} else {
		expireAfter(m, ttl)
	}
}

// outlasts reports whether the TTL of a message is longer than the TTL of its queue.
func outlasts(ttl time.Duration, q *mq.Queue) bool { return q.TTL > 0 && ttl > q.TTL }

func expireAfter(m *nats.Msg, ttl time.Duration) {
	if ttl > 0 {
		m.Header.Set(natsjs.MsgTTLHeader, strconv.FormatInt(int64((ttl+time.Second-1)/time.Second), 10))
	}
}
