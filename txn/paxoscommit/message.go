package paxoscommit

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/paxos"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/txn"
	"github.com/coterie-go/coterie/txn/internal/txnid"
)

// A payload or a record is the format byte, a checksum of the acceptors, and messages.
const (
	format    = 1
	maxReason = 256 // bytes of the reason for a No
)

type kind byte

// The kinds of messages, with their fields.
const (
	kindAsk         kind = iota + 1 // for the incarnation; id: the next ID of the asker
	kindIncarnation                 // id: from the question; number. As a record: the owner and the epoch in the id
	kindReject                      // to the coordinator; text; number: 1 if the participant surely never voted
	kindDecision                    // number: an outcome
	kindAck                         // acknowledges a decision. As a record: the participant has finished
	kindForget                      // no node needs the decision any more. Also a record
	kindPreempted                   // ballot: the higher promise

	// The kinds below have members, and the timeout of a route.
	kindPrepare // number: the incarnation of the work, or 0; route
	kindVote    // phase 2a of ballot 0; number: an outcome; route. Also a record
	kindClose   // asks an acceptor to lead a ballot
	kindPhase1a // ballot

	// The kinds below have a proposal for each member.
	kindPhase1b // ballot. As a record: the state of an acceptor
	kindPhase2a // ballot
	kindPhase2b // ballot
)

var kindNames = [...]string{
	"", "Ask", "Incarnation", "Refuse", "Decision", "Ack", "Forget", "Preempted", "Prepare", "Vote", "Close", "1a", "1b", "2a", "2b",
}

// aborted is the outcome of an aborted instance or transaction. Any other outcome is a commit time plus 1.
const aborted = 0

func valueOf(outcome uint64) []byte { return wire.AppendUvarint(nil, outcome) }

// outcomeOf joins the chosen values of all instances.
func outcomeOf(chosen []paxos.Proposal) (outcome uint64) {
	for _, p := range chosen {
		vote, _ := binary.Uvarint(p.Value)
		if vote == aborted {
			return aborted
		}
		outcome = max(outcome, vote)
	}
	return outcome
}

// route says where votes go, by positions in the sorted acceptors.
type route struct {
	leader    int
	acceptors uint64 // a bit for each
	// timeout is how long after its Prepare the coordinator believes a decision, in whole seconds. It travels above the bits
	// of the acceptors. A stored vote can have 0, and the acceptors then keep the decision until its acknowledgement.
	timeout time.Duration
}

const (
	timeoutShift = 16
	maxTimeout   = math.MaxInt32 // seconds
)

func (r route) append(b []byte) []byte {
	return wire.AppendUvarint(append(b, byte(r.leader)), r.acceptors|uint64(r.timeout/time.Second)<<timeoutShift)
}

func readRoute(r *wire.Reader, acceptors int) route {
	leader, bits := r.Int(acceptors-1), r.Uvarint()
	return route{leader, bits % (1 << timeoutShift), time.Duration(min(bits>>timeoutShift, maxTimeout)) * time.Second}
}

type message struct {
	kind      kind
	id        txn.ID
	number    uint64
	route     route
	text      string
	ballot    paxos.Ballot
	members   []coterie.NodeID
	proposals []paxos.Proposal
}

func appendBallot(b []byte, v paxos.Ballot) []byte {
	return wire.AppendString(wire.AppendUvarint(b, v.Round), v.Node)
}

func readBallot(r *wire.Reader) paxos.Ballot {
	return paxos.Ballot{Round: uint64(r.Int(math.MaxInt32)), Node: coterie.NodeID(r.String())}
}

func (m *message) append(b []byte) []byte {
	b = wire.AppendUvarint(wire.AppendString(append(b, byte(m.kind)), m.id), m.number)
	b = appendBallot(wire.AppendString(b, m.text), m.ballot)
	if m.kind < kindPrepare {
		return b
	}
	b = m.route.append(b)
	b = wire.AppendUvarint(b, uint64(len(m.members)))
	for _, n := range m.members {
		b = wire.AppendString(b, n)
	}
	for _, p := range m.proposals {
		b = wire.AppendBytes(appendBallot(b, p.Ballot), p.Value)
	}
	return b
}

func (c *Core) header(room int) []byte {
	return wire.AppendUint32(append(make([]byte, 0, room), format), c.group)
}

// decode appends the messages of a payload or a record to list.
func (c *Core) decode(list []message, data []byte) ([]message, error) {
	r := wire.NewReader(data)
	if _, err := r.Format(format, "paxoscommit message"); err != nil {
		return nil, err
	}
	if group := r.Uint32(); group != c.group && r.Err() == nil {
		return nil, fmt.Errorf("paxoscommit: the data is for other acceptors than %q: correct Config.Acceptors", c.cfg.Acceptors)
	}
	var members []coterie.NodeID
	for r.Len() > 0 && r.Err() == nil {
		m := message{kind: kind(r.Byte()), id: txn.ID(r.String()), number: r.Uvarint(), text: r.String(), ballot: readBallot(&r)}
		if node, _, _, ok := txnid.Parse(m.id); !ok || len(node) > maxNameBytes || m.kind < kindAsk || m.kind > kindPhase2b {
			r.Fail("kind %d with the ID %.40q", m.kind, m.id)
		}
		if m.kind >= kindPrepare {
			m.route = readRoute(&r, len(c.cfg.Acceptors))
			members = readMembers(&r, members)
			m.members = members
		}
		if m.kind >= kindPhase1b {
			m.proposals = make([]paxos.Proposal, len(members))
			for i := range members {
				m.proposals[i] = paxos.Proposal{Ballot: readBallot(&r), Value: bytes.Clone(r.Bytes())}
			}
		}
		list = append(list, m)
	}
	return list, r.Done()
}

// readMembers reads a list of nodes. It shares the previous list if the two are equal, which is the usual case.
func readMembers(r *wire.Reader, previous []coterie.NodeID) []coterie.NodeID {
	n := r.Int(MaxParticipants)
	ahead := *r
	differs := func(node coterie.NodeID) bool { return string(ahead.Bytes()) != string(node) }
	if n > 0 && n == len(previous) && !slices.ContainsFunc(previous, differs) {
		*r = ahead
		return previous
	}
	members := make([]coterie.NodeID, n)
	for i := range members {
		members[i] = coterie.NodeID(r.String())
	}
	if err := checkNodes("participants", members, MaxParticipants); err != nil {
		r.Fail("%v", err)
	}
	return members
}

// Describe implements coterie.Describer.
func (c *Core) Describe(payload []byte) string {
	list, err := c.decode(nil, payload)
	if err != nil {
		return err.Error()
	}
	var texts []string
	for _, m := range list {
		texts = append(texts, fmt.Sprint(kindNames[m.kind], " ", m.id))
	}
	return strings.Join(texts, ", ")
}
