package twophase

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// The first byte of every message and of every record is its format.
const (
	format      = 1
	formatTimed = 2 // format 1, followed by timestamps; used only for transactions that have a time
)

// readFormat reads the format byte, and reports whether timestamps follow at the end.
func readFormat(r *wire.Reader, what string) (timed bool, err error) {
	f, err := r.Format(formatTimed, what)
	return f == formatTimed, err
}

// maxReason is how many bytes of a participant's reason for a No travel.
const maxReason = 256

// maxID is the longest ID in bytes that is read: a node's name and two numbers.
const maxID = 1024

// kind is the kind of a message.
type kind byte

const (
	kindStarted     kind = iota + 1 // a node to itself: its epoch is durable
	kindPrepare                     // coordinator to participants
	kindVote                        // and back
	kindDecision                    // coordinator to participants, unsolicited
	kindAck                         // participant: its commit is durable
	kindInquire                     // a participant without news asks the coordinator or, with the peer flag, a participant
	kindResponse                    // to an inquiry, or to a vote that came too late; perhaps out of date
	kindPrepareIn                   // a Prepare with the incarnations in which the work was done; only to nodes that know them
	kindIncarnation                 // response to a question for the incarnation
)

func (k kind) String() string {
	names := [...]string{"", "Started", "Prepare", "Vote", "Decision", "Ack", "Inquire", "Answer", "PrepareIn", "Incarnation"}
	if int(k) < len(names) {
		return names[k]
	}
	return "kind(" + strconv.Itoa(int(k)) + ")"
}

// outcome is the content of a decision or of a response to an inquiry.
type outcome byte

const (
	pending outcome = iota // the coordinator still gathers votes
	committed
	aborted
	readOnly // never sent: the participant left before the decision
)

func (o outcome) String() string {
	return [...]string{"pending", "committed", "aborted", "read-only"}[o]
}

// message is any message; the kind determines which fields are used.
type message struct {
	kind    kind
	id      txn.ID
	epoch   uint64           // Started, Incarnation
	low     position         // Prepare, PrepareIn: the coordinator asks for no vote on anything before
	members []coterie.NodeID // Prepare, PrepareIn
	work    []uint64         // PrepareIn: the incarnation of each member when the work began
	vote    txn.Vote         // Vote
	reason  string           // Vote
	outcome outcome          // Decision, Answer
	peer    bool             // Inquire
	time    uint64           // Vote: the proposed time; Decision, Answer: the commit time; 0 for none

	node coterie.NodeID // decode sets it to the coordinator of the transaction
	at   position       // decode sets it to the place of the transaction in that coordinator's order
}

// usualBytes holds nearly every message and record. They are encoded on the stack, and then copied at their exact size.
const usualBytes = 256

func exactCopy(b []byte) []byte {
	c := make([]byte, len(b))
	copy(c, b)
	return c
}

func (m *message) encode() []byte { return exactCopy(m.encodeIn(make([]byte, usualBytes))) }

// encodeIn overwrites a buffer with the message, and grows the buffer if necessary.
func (m *message) encodeIn(buffer []byte) []byte {
	b := append(buffer[:0], format, byte(m.kind))
	if m.kind == kindStarted {
		return wire.AppendUvarint(b, m.epoch)
	}
	b = wire.AppendString(b, m.id)
	switch m.kind {
	case kindPrepare, kindPrepareIn:
		b = wire.AppendUvarint(b, m.low.epoch)
		b = wire.AppendUvarint(b, m.low.seq)
		b = appendNodes(b, m.members)
		for _, incarnation := range m.work {
			b = wire.AppendUvarint(b, incarnation)
		}
	case kindIncarnation:
		b = wire.AppendUvarint(b, m.epoch)
	case kindVote:
		b = append(b, byte(m.vote))
		b = wire.AppendString(b, m.reason)
	case kindDecision, kindResponse:
		b = append(b, byte(m.outcome))
	case kindInquire:
		b = wire.AppendBool(b, m.peer)
	case kindAck:
	default: // kindStarted is done
	}
	if m.time != 0 {
		b[0] = formatTimed
		b = wire.AppendUvarint(b, m.time)
	}
	return b
}

func decodeMessage(payload []byte) (m message, err error) {
	err = m.decode(payload, nil)
	return m, err
}

// decode fills an empty message. If it names the likely members, it shares that list instead of making another.
func (m *message) decode(payload []byte, likely []coterie.NodeID) error {
	r := wire.NewReader(payload)
	timed, err := readFormat(&r, "twophase message")
	if err != nil {
		return err
	}
	m.kind = kind(r.Byte())
	if m.kind == kindStarted {
		m.epoch = r.Uvarint()
		return r.Done()
	}
	m.id, m.node, m.at = readOwnedID(&r)
	switch m.kind {
	case kindPrepare, kindPrepareIn:
		m.low = position{epoch: r.Uvarint(), seq: r.Uvarint()}
		if m.members = likely; !skipNodes(&r, likely) {
			m.members = readNodes(&r)
		}
		if r.Err() == nil && len(m.members) == 0 {
			r.Fail("no members")
		}
		if m.kind == kindPrepareIn && r.Err() == nil {
			m.work = make([]uint64, len(m.members))
			for i := range m.work {
				m.work[i] = r.Uvarint()
			}
		}
	case kindIncarnation:
		m.epoch = r.Uvarint()
	case kindVote:
		m.vote = txn.Vote(r.Byte())
		m.reason = r.String()
		if m.vote > txn.ReadOnly || len(m.reason) > maxReason {
			r.Fail("%v with a reason of %d bytes", m.vote, len(m.reason))
		}
	case kindDecision, kindResponse:
		m.outcome = outcome(r.Byte())
		if m.outcome > aborted || m.kind == kindDecision && m.outcome == pending {
			r.Fail("outcome %d", byte(m.outcome))
		}
	case kindInquire:
		m.peer = r.Bool()
	case kindAck:
	default:
		r.Fail("kind %d", byte(m.kind))
	}
	if timed {
		m.time = r.Uvarint()
	}
	return r.Done()
}

// String returns the text for diagrams.
func (m *message) String() string {
	switch m.kind {
	case kindStarted:
		return fmt.Sprintf("Started epoch=%d", m.epoch)
	case kindVote:
		return fmt.Sprintf("Vote %s %v", m.id, m.vote)
	case kindDecision, kindResponse:
		return fmt.Sprintf("%v %s %v", m.kind, m.id, m.outcome)
	default:
		return fmt.Sprintf("%v %s", m.kind, m.id)
	}
}

func appendNodes(b []byte, nodes []coterie.NodeID) []byte {
	b = wire.AppendUvarint(b, uint64(len(nodes)))
	for _, n := range nodes {
		b = wire.AppendString(b, n)
	}
	return b
}

// readNodes takes a list of names, none empty and none twice.
func readNodes(r *wire.Reader) []coterie.NodeID {
	nodes := make([]coterie.NodeID, r.Count(2))
	for i := range nodes {
		nodes[i] = coterie.NodeID(r.String())
	}
	if err := checkNodes(nodes); err != nil {
		r.Fail("%v", err)
		return nil
	}
	return nodes
}

// skipNodes takes a list of names only if it equals the given list.
func skipNodes(r *wire.Reader, nodes []coterie.NodeID) bool {
	ahead := *r
	same := ahead.Count(2) == len(nodes)
	for _, n := range nodes {
		same = same && string(ahead.Bytes()) == string(n)
	}
	if same {
		*r = ahead
	}
	return same
}

func checkNodes(nodes []coterie.NodeID) error {
	const few = 16 // up to this many, a linear search is cheaper than a map
	var seen map[coterie.NodeID]bool
	if len(nodes) > few {
		seen = make(map[coterie.NodeID]bool, len(nodes))
	}
	for i, n := range nodes {
		if n == "" {
			return errors.New("empty node ID")
		}
		if seen[n] || len(nodes) <= few && slices.Contains(nodes[:i], n) {
			return fmt.Errorf("node %q is listed twice", n)
		}
		if seen != nil {
			seen[n] = true
		}
	}
	return nil
}

func readID(r *wire.Reader) txn.ID {
	id, _, _ := readOwnedID(r)
	return id
}

// readOwnedID reads an ID, and returns the coordinator and the position that the ID contains.
func readOwnedID(r *wire.Reader) (id txn.ID, coordinator coterie.NodeID, at position) {
	p := r.Bytes()
	if len(p) > maxID {
		r.Fail("transaction ID of %d bytes", len(p))
		return "", "", at
	}
	id = txn.ID(p)
	coordinator, at, err := parseID(id)
	if err != nil && r.Err() == nil {
		r.Fail("%v", err)
	}
	return id, coordinator, at
}

// position is a place in the order in which one coordinator begins transactions.
type position struct{ epoch, seq uint64 }

func (p position) before(o position) bool {
	return p.epoch < o.epoch || p.epoch == o.epoch && p.seq < o.seq
}

func makeID(node coterie.NodeID, at position) txn.ID { return txnid.Make(node, at.epoch, at.seq) }

// parseID returns the coordinator of a transaction, and the transaction's position in the order of that coordinator.
func parseID(id txn.ID) (coterie.NodeID, position, error) {
	node, epoch, seq, ok := txnid.Parse(id)
	if !ok {
		return "", position{}, fmt.Errorf("twophase: %q is not a valid transaction ID: %w", id, txn.ErrUnknown)
	}
	return node, position{epoch, seq}, nil
}
