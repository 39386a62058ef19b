package fleet

import (
	"fmt"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// format begins each frame, and each command and state of the master.
const format = 1

// frameBytes is the size from which a frame takes no further message.
const frameBytes = 32 << 10

type kind uint8

const (
	kindGet       kind = iota // key, version of the caller's expired copy
	kindShare                 // a Get that asks for a lease
	kindSet                   // key, value, tags, oldestWrite
	kindDelete                // key, oldestWrite
	kindDeleteTag             // the key is the tag
	kindClear
	kindReply    // status; for a Get also value, tags, version and lease
	kindRecall   // key: the home asks a sharer to remove its copy
	kindReleased // key: the sharer has done so
	kindEpoch    // announces the epoch of the frame; also the rejection of an older epoch
	kindReport   // the value is a renewal, for a node that can propose to the master
)

var kindNames = [...]string{"Get", "Share", "Set", "Delete", "DeleteTag", "Clear", "Reply", "Recall", "Released", "Epoch", "Report"}

func (k kind) reads() bool  { return k == kindGet || k == kindShare }
func (k kind) writes() bool { return k == kindSet || k == kindDelete }
func (k kind) purges() bool { return k == kindDeleteTag || k == kindClear }

type status uint8

const (
	statusOK status = iota
	statusAbsent
	statusUnchanged // the caller's version is still right
	statusMoved     // this node is not the home, and will never perform the write
	statusMustStore // in a Set: its sender has a Config.Store
	statusFailed    // the value is the text of the error
	statusTooLarge  // the value is the text of the error
)

// Other kinds of message give some statuses a meaning of their own.
const (
	statusHold = statusMoved // in a Recall: the sender still runs a Store of the key
	// statusProbe marks a Recall without a key that asks about the Set whose id is in version. Released means "send the Set
	// again". With the version 0 it is the mark of a lane.
	statusProbe = statusMustStore
	// statusWatched marks a read that asks for signs of life, and the Reply that is such a sign. Its version is 1 if the home
	// works on the key.
	statusWatched = statusMustStore
)

// message has one layout for all kinds. An unused field takes one byte.
type message struct {
	kind    kind
	status  status
	id      uint64
	version uint64
	lease   time.Duration
	key     string
	value   []byte
	tags    []string

	// These fields share one number on the wire, because each kind of message uses at most one of them.
	oldestWrite  uint64 // in a write: the sender waits for no write with a lower id
	versionQuery uint64 // in a read that wants no large value: which transmission of its attempt this is, from 1; otherwise 0
	omittedFor   uint64 // in a reply without its value: the versionQuery that it answers
}

// sharedNumber returns the field that this kind of message puts on the wire.
func (m *message) sharedNumber() uint64 {
	switch {
	case m.kind.writes():
		return m.oldestWrite
	case m.kind.reads():
		return m.versionQuery
	default:
		return m.omittedFor
	}
}

func (m *message) setSharedNumber(n uint64) {
	switch {
	case m.kind.writes():
		m.oldestWrite = n
	case m.kind.reads():
		m.versionQuery = n
	default:
		m.omittedFor = n
	}
}

func (m *message) size() int {
	size := len(m.key) + len(m.value)
	for _, tag := range m.tags {
		size += len(tag) + 16
	}
	return size
}

// header describes the sender of a frame. Under Timed, fleet and epoch are 0.
type header struct {
	fleet, epoch, incarnation uint64
}

func (c *Core) header() header { return header{c.fleet, c.epoch, c.self.incarnation} }

func (h header) encode() []byte {
	return appendNumbers(append(make([]byte, 0, 192), format), h.fleet, h.epoch, h.incarnation)
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		b = wire.AppendUvarint(b, n)
	}
	return b
}

func readDuration(r *wire.Reader) time.Duration {
	d := r.Uvarint()
	if d > uint64(forever) {
		r.Fail("duration of %d ns", d)
	}
	return time.Duration(d)
}

func (m *message) append(b []byte) []byte {
	b = appendNumbers(b, uint64(m.kind), uint64(m.status), m.id, m.version, m.sharedNumber(), uint64(m.lease))
	b = wire.AppendBytes(wire.AppendString(b, m.key), m.value)
	b = wire.AppendUvarint(b, uint64(len(m.tags)))
	for _, tag := range m.tags {
		b = wire.AppendString(b, tag)
	}
	return b
}

// decodeFrame appends the messages of a frame to a buffer. Their values point into the payload.
func decodeFrame(payload []byte, messages []message) (header, []message, error) {
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "fleet message"); err != nil {
		return header{}, nil, err
	}
	h := header{r.Uvarint(), r.Uvarint(), r.Uvarint()}
	for more := true; more; more = r.Err() == nil && r.Len() > 0 && len(payload)-r.Len() < frameBytes {
		m := message{kind: kind(r.Int(int(kindReport))), status: status(r.Int(int(statusTooLarge))), id: r.Uvarint(), version: r.Uvarint()}
		m.setSharedNumber(r.Uvarint())
		m.lease = readDuration(&r)
		m.key = r.String()
		m.value = r.Bytes()
		for range r.Int(maxTags) {
			m.tags = append(m.tags, r.String())
		}
		err := checkSizes(m.key, m.value, m.tags)
		if m.kind == kindReport {
			_, err = decodeReports(m.value)
		}
		if err != nil {
			r.Fail("%v", err)
		}
		messages = append(messages, m)
	}
	if err := r.Done(); err != nil {
		return header{}, nil, fmt.Errorf("fleet: message: %w", err)
	}
	return h, messages, nil
}

// frames collects the messages of a batch in one open frame for each node. receivers lists the keys of open in the order of
// their first messages, so that the output does not depend on the order of a map.
type frames struct {
	open      map[coterie.NodeID][]byte
	receivers []coterie.NodeID
}

// add appends a message to the frame for a node. If that frame is full, add sends it and begins another.
func (f *frames) add(out *coterie.Outbox, to coterie.NodeID, h header, m *message) {
	frame, open := f.open[to]
	if !open {
		f.receivers = append(f.receivers, to)
	} else if len(frame) >= frameBytes {
		out.Send(to, frame)
		open = false
	}
	if !open {
		frame = h.encode()
	}
	f.open[to] = m.append(frame)
}

// flush sends all open frames.
func (f *frames) flush(out *coterie.Outbox) {
	for _, to := range f.receivers {
		out.Send(to, f.open[to])
	}
	clear(f.open)
	f.receivers = f.receivers[:0]
}

func (c *Core) send(to coterie.NodeID, m message) { c.frames.add(&c.out, to, c.header(), &m) }

// sendForWrite sends a message and counts it as a cost of writes.
func (c *Core) sendForWrite(to coterie.NodeID, m message) {
	if to != c.self.id {
		c.metrics.WriteMessages++
	}
	c.send(to, m)
}

// Describe lists the messages of a payload, for traces.
func (c *Core) Describe(payload []byte) string {
	h, messages, err := decodeFrame(payload, nil)
	if err != nil {
		return err.Error()
	}
	var text strings.Builder
	for _, m := range messages {
		fmt.Fprintf(&text, "%s id=%04x key=%.40q, ", kindNames[m.kind], uint16(m.id), m.key)
	}
	return fmt.Sprintf("%sepoch=%d", &text, h.epoch)
}
