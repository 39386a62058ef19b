package choreo

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/snapshot/termination"
)

// The limits. A step that emits events beyond them is rejected. So is a step whose share cannot be divided any more:
// the numbers of events along one path of the tree must multiply to less than about 2^60.
const (
	MaxDataBytes = 1 << 20 // the limit of Event.Data
	MaxNameBytes = 255     // the limit for the name of a service, an event or a saga
	MaxEvents    = 256     // the most events that one step emits
	MaxDepth     = 256     // steps after the first step, along one path
)

const format = 1

type kind byte

const (
	kindEvent       kind = iota // to a step
	kindCompensate              // to a step
	kindChildUndone             // to the parent of a step
	kindDone                    // to the starter
	kindRejected                // to the starter; the data is the reason
	kindUndone                  // to the starter
)

// origin names a saga.
type origin struct {
	starter, saga string
	root          string // the service of the first step
}

// prefix begins all keys of the saga at one service.
func (o origin) prefix() string { return fmt.Sprintf("saga/%q/%q/", o.starter, o.saga) }

// message is sent between services. The records of a step have the same form.
type message struct {
	origin
	kind     kind
	from, to string
	path     string // the step's place in the tree: for each level one byte, the position among its siblings
	share    termination.Share
	name     string
	data     []byte
	children []string // the services to which the step sent events
}

func (m message) key(table string) string { return fmt.Sprintf("%s%s/%x", m.prefix(), table, m.path) }

// about returns a new message about the same step.
func (m message) about(k kind, share termination.Share) message {
	return message{origin: m.origin, kind: k, path: m.path, share: share}
}

func (m message) child(i int) message {
	m.path += string([]byte{byte(i)})
	return m
}

func (m message) encode() []byte {
	b := wire.AppendUvarint([]byte{format, byte(m.kind)}, uint64(m.share))
	for _, s := range []string{m.starter, m.saga, m.root, m.from, m.to, m.path, m.name} {
		b = wire.AppendString(b, s)
	}
	b = wire.AppendUvarint(wire.AppendBytes(b, m.data), uint64(len(m.children)))
	for _, child := range m.children {
		b = wire.AppendString(b, child)
	}
	return b
}

func decodeMessage(data []byte) (m message, err error) {
	r := wire.NewReader(data)
	_, err = r.Format(format, "choreo message")
	m.kind, m.share = kind(r.Int(int(kindUndone))), termination.Share(r.Uvarint())
	m.origin = origin{r.String(), r.String(), r.String()}
	m.from, m.to, m.path, m.name, m.data = r.String(), r.String(), r.String(), r.String(), r.Bytes()
	for range r.Int(MaxEvents) {
		m.children = append(m.children, r.String())
	}
	if m.share > termination.Whole || len(m.path) > MaxDepth || m.kind == kindChildUndone && m.path == "" {
		r.Fail("share %d at depth %d", m.share, len(m.path))
	}
	return m, cmp.Or(err, r.Done(), checkSizes(m.data, m.starter, m.saga, m.root, m.from))
}

func checkSizes(data []byte, names ...string) error {
	if len(data) > MaxDataBytes {
		return fmt.Errorf("choreo: data of %d bytes is %w: the limit is %d", len(data), coterie.ErrTooLarge, MaxDataBytes)
	}
	for _, name := range names {
		if name == "" {
			return errors.New("choreo: the name of a service, an event or a saga is empty")
		}
		if len(name) > MaxNameBytes {
			return fmt.Errorf("choreo: name of %d bytes is %w: the limit is %d", len(name), coterie.ErrTooLarge, MaxNameBytes)
		}
	}
	return nil
}

// divide splits a share between a step and its children. The step keeps a part, so that its own report counts too.
func divide(share termination.Share, children int) (kept termination.Share, parts []termination.Share, err error) {
	if children == 0 {
		return share, nil, nil
	}
	parts, ok := (max(share, 1) - 1).Split(children)
	if !ok {
		return 0, nil, fmt.Errorf("choreo: the tree is %w: a share of %d cannot serve %d events", coterie.ErrTooLarge, share, children)
	}
	return 1, parts, nil
}
