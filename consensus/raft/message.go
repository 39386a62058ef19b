package raft

import (
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// A message or record begins with its format. Nodes of release 1 know only the first.
const (
	format       = 1
	formatModern = 2 // the identity of the cluster follows the kind, and some kinds have more fields
	formatGated  = 3 // a base only: formatModern, and then the folders of the members
)

// kind is the second byte of every message and record. An append is both.
type kind byte

const (
	kindAppend        kind = iota + 1 // AppendEntries; its bytes are also the record of its entries
	kindAppendReply                   // the follower's last entry on disk, or where the logs part
	kindVote                          // RequestVote, also the pre-vote
	kindVoteReply                     //
	kindSnapshot                      // one chunk of InstallSnapshot
	kindSnapshotReply                 // how far the snapshot is written
	kindTimeoutNow                    // leadership transfer: campaign now
	kindRead                          // a follower asks for a read index
	kindReadReply                     //
	kindIntroduce                     // the leader sends the members and their addresses to a node that cannot know them
	kindState                         // record: term and vote
	kindBase                          // record: the state before the log, which is a snapshot and the members
	kindClaim                         // the leader says how far a peer has acknowledged its log
	kindWhole                         // the leader says that the copies of a lost disk count again
	kindStanding                      // how far the log of a voter is; only in answer to the survey of a recovery
)

func (k kind) String() string {
	names := [...]string{
		kindAppend: "AppendEntries", kindAppendReply: "AppendReply", kindVote: "RequestVote", kindVoteReply: "VoteReply",
		kindSnapshot: "InstallSnapshot", kindSnapshotReply: "SnapshotReply", kindTimeoutNow: "TimeoutNow",
		kindRead: "ReadIndex", kindReadReply: "ReadReply", kindIntroduce: "Introduce", kindState: "State", kindBase: "Base",
		kindClaim: "Claim", kindWhole: "Whole", kindStanding: "Standing",
	}
	if k == 0 || int(k) >= len(names) {
		return fmt.Sprintf("kind(%d)", byte(k))
	}
	return names[k]
}

func (k kind) newestFormat() byte {
	if k == kindBase {
		return formatGated
	}
	return formatModern
}

// message is any message or record, decoded. The meaning of a field depends on the kind; see the encoders below.
type message struct {
	kind  kind
	term  uint64
	group uint64 // identity of the sender's cluster, 0 if it has none yet
	index uint64 // the entry before (append), the last (vote, snapshot), matched or refused (reply), read index
	at    uint64 // term of the entry at index
	hint  uint64 // refusal: the logs may agree here; other reply: see reportApplied; snapshot: offset; standing: term of commit
	round uint64 // the leader's round, echoed by replies; reads: the number of the question
	epoch uint64 // index of the leader's configuration, echoed by replies; reads: names the asking incarnation

	commit  uint64
	count   int               // the number of entries
	body    []byte            // the entries, encoded; the chunk
	entries []consensus.Entry // the entries, decoded behind the end of the log

	modern  bool // it has formatModern: group is there, and the fields marked so
	refused bool
	pre     bool // the vote is a pre-vote
	forced  bool // the vote was asked for by the leader itself: no one need protect it; pre-vote: a survey, see recover.go
	quiet   bool // append: the leader will be silent for long
	free    bool // append, modern: the leader never answers reads by lease, so that no promise protects it
	witness bool // standing: the entries of the sender may lack their commands
	vote    coterie.NodeID
	members Membership
	snap    consensus.Snapshot
	lost    uint64  // reply, modern: identity of a disk whose copies do not count yet, see disk.go
	backed  bool    // vote, modern: enough others have voted for the candidate, see disk.go
	folder  *folder // base, modern
}

// header starts a message or record.
func (m *message) header(b []byte) []byte {
	switch {
	case m.folder != nil && m.folder.memory.Settled:
		b = wire.AppendUint64(append(b, formatGated, byte(m.kind)), m.group)
	case m.modern:
		b = wire.AppendUint64(append(b, formatModern, byte(m.kind)), m.group)
	default:
		b = append(b, format, byte(m.kind))
	}
	return wire.AppendUvarint(b, m.term)
}

// appendMembers appends the members, with the identity of their cluster if the format has it.
func (m *message) appendMembers(b []byte) []byte {
	b = appendMembership(b, m.members)
	if m.modern {
		b = wire.AppendUint64(b, m.members.Identity)
	}
	return b
}

func (m *message) readMembers(r *wire.Reader) {
	m.members = readMembership(r)
	if m.modern {
		m.members.Identity = r.Uint64()
	}
}

// encode appends the message to b. Entries of an append stand in body.
func (m *message) encode(b []byte) []byte {
	b = m.header(b)
	switch m.kind {
	case kindAppend:
		b = appendHeader(b, m)
		b = append(b, m.body...)
	case kindAppendReply:
		b = wire.AppendBool(b, m.refused)
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.hint)
		b = wire.AppendUvarint(b, m.at)
		b = wire.AppendUvarint(b, m.round)
		b = wire.AppendUvarint(b, m.epoch)
		if m.modern {
			b = wire.AppendUvarint(b, m.lost)
		}
	case kindVote:
		b = wire.AppendBool(b, m.pre)
		b = wire.AppendBool(b, m.forced)
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.at)
		if m.modern {
			b = wire.AppendBool(b, m.backed)
		}
	case kindVoteReply:
		b = wire.AppendBool(b, m.pre)
		b = wire.AppendBool(b, m.refused)
		if m.modern {
			b = wire.AppendUvarint(b, m.lost)
		}
	case kindSnapshot:
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.at)
		b = wire.AppendUvarint(b, m.epoch)
		b = m.appendMembers(b)
		b = appendSnapshot(b, m.snap)
		b = wire.AppendUvarint(b, m.hint)
		b = wire.AppendBytes(b, m.body)
		b = wire.AppendUint64(b, xxhash.Sum64(m.body))
	case kindSnapshotReply:
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.hint)
		b = wire.AppendUvarint(b, m.epoch)
	case kindTimeoutNow:
	case kindRead:
		b = wire.AppendUvarint(b, m.epoch)
		b = wire.AppendUvarint(b, m.round)
	case kindReadReply:
		b = wire.AppendUvarint(b, m.epoch)
		b = wire.AppendUvarint(b, m.round)
		b = wire.AppendBool(b, m.refused)
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.at)
	case kindIntroduce:
		b = m.appendMembers(b)
	case kindClaim:
		b = wire.AppendUvarint(b, m.index)
		b = wire.AppendUvarint(b, m.at)
	case kindWhole:
		b = wire.AppendUvarint(b, m.lost)
		b = wire.AppendUvarint(b, m.index)
	case kindStanding:
		b = m.appendStanding(b)
	case kindState:
		b = wire.AppendString(b, m.vote)
	case kindBase:
		b = m.appendBase(b)
	case kindGreeting: // package greeting encodes those
	}
	return b
}

func (m *message) appendStanding(b []byte) []byte {
	for _, v := range [...]uint64{m.index, m.at, m.commit, m.hint, m.lost} {
		b = wire.AppendUvarint(b, v)
	}
	return wire.AppendBool(wire.AppendBool(b, m.refused), m.witness)
}

func (m *message) readStanding(r *wire.Reader) {
	m.index, m.at, m.commit, m.hint = readNumber(r), readNumber(r), readNumber(r), readNumber(r)
	m.lost, m.refused, m.witness = r.Uvarint(), r.Bool(), r.Bool()
}

func (m *message) readBase(r *wire.Reader, f byte) {
	m.vote = coterie.NodeID(r.String())
	m.index, m.at = readNumber(r), readNumber(r)
	m.readMembers(r)
	m.snap = readSnapshot(r)
	if m.modern {
		m.folder = readFolder(r)
	}
	if f == formatGated {
		m.folder.memory = greeting.ReadMemory(r)
	}
}

func (m *message) appendBase(b []byte) []byte {
	b = wire.AppendString(b, m.vote)
	b = wire.AppendUvarint(b, m.index)
	b = wire.AppendUvarint(b, m.at)
	b = m.appendMembers(b)
	b = appendSnapshot(b, m.snap)
	if m.modern {
		b = m.folder.append(b)
	}
	return b
}

// How a leader behaves: bits of one byte of an AppendEntries. Nodes of release 1 know the first alone.
const (
	mannerQuiet = 1 << iota
	mannerFree
)

// appendHeader appends what an AppendEntries says before its entries.
func appendHeader(b []byte, m *message) []byte {
	b = wire.AppendUvarint(b, m.index)
	b = wire.AppendUvarint(b, m.at)
	b = wire.AppendUvarint(b, m.commit)
	b = wire.AppendUvarint(b, m.round)
	b = wire.AppendUvarint(b, m.epoch)
	manner := byte(0)
	if m.quiet {
		manner = mannerQuiet
	}
	if m.modern && m.free {
		manner |= mannerFree
	}
	b = append(b, manner)
	return wire.AppendUvarint(b, uint64(m.count))
}

// appendEntry appends one entry of a batch from a leader of the given term. The first number says how many terms older
// the entry is, and whether it is the protocol's own. The command follows.
func appendEntry(b []byte, e *consensus.Entry, term uint64) []byte {
	head := (term - e.Term) << 1
	if e.Internal {
		head |= 1
	}
	return wire.AppendBytes(wire.AppendUvarint(b, head), e.Command)
}

func appendSnapshot(b []byte, s consensus.Snapshot) []byte {
	b = wire.AppendString(b, s.Name)
	b = wire.AppendUvarint(b, uint64(s.Size))
	return wire.AppendUint64(b, s.Checksum)
}

func readSnapshot(r *wire.Reader) consensus.Snapshot {
	s := consensus.Snapshot{Name: r.String()}
	s.Size = int64(min(r.Uvarint(), math.MaxInt64))
	s.Checksum = r.Uint64()
	return s
}

// maxIndex bounds every index and term from outside, so that no sum of two overflows.
const maxIndex = 1 << 62

func readNumber(r *wire.Reader) uint64 {
	v := r.Uvarint()
	if v > maxIndex {
		r.Fail("number %d out of range", v)
	}
	return v
}

// decode reads all of a message or record but the entries of an append, which readEntries takes from body.
func (m *message) decode(payload []byte) error {
	*m = message{}
	r := wire.NewReader(payload)
	if len(payload) > 1 {
		m.kind = kind(payload[1]) // the newest format depends on the kind
	}
	f, err := r.Format(m.kind.newestFormat(), "raft message")
	if err != nil {
		return err
	}
	if m.kind, m.modern = kind(r.Byte()), f >= formatModern; m.modern {
		m.group = r.Uint64()
	}
	m.term = readNumber(&r)
	if m.kind == kindAppend {
		return m.decodeAppend(&r)
	}
	switch m.kind {
	case kindAppendReply:
		m.refused = r.Bool()
		m.index, m.hint, m.at = readNumber(&r), readNumber(&r), readNumber(&r)
		m.round, m.epoch = r.Uvarint(), readNumber(&r)
		if m.modern {
			m.lost = r.Uvarint()
		}
	case kindVote:
		m.pre, m.forced = r.Bool(), r.Bool()
		m.index, m.at = readNumber(&r), readNumber(&r)
		m.backed = m.modern && r.Bool()
	case kindVoteReply:
		m.pre, m.refused = r.Bool(), r.Bool()
		if m.modern {
			m.lost = r.Uvarint()
		}
	case kindSnapshot:
		m.readChunk(&r)
	case kindSnapshotReply:
		m.index, m.hint, m.epoch = readNumber(&r), readNumber(&r), readNumber(&r)
	case kindTimeoutNow:
	case kindRead:
		m.epoch, m.round = r.Uvarint(), r.Uvarint()
	case kindReadReply:
		m.epoch, m.round, m.refused = r.Uvarint(), r.Uvarint(), r.Bool()
		m.index, m.at = readNumber(&r), readNumber(&r)
	case kindIntroduce:
		m.readMembers(&r)
	case kindClaim:
		m.index, m.at = readNumber(&r), readNumber(&r)
	case kindWhole:
		m.lost, m.index = r.Uvarint(), readNumber(&r)
	case kindState:
		m.vote = coterie.NodeID(r.String())
	case kindStanding:
		m.readStanding(&r)
	case kindBase:
		m.readBase(&r, f)
	default:
		r.Fail("unknown %v", m.kind)
	}
	return r.Done()
}

// readChunk reads a piece of a snapshot.
func (m *message) readChunk(r *wire.Reader) {
	m.index, m.at, m.epoch = readNumber(r), readNumber(r), readNumber(r)
	m.readMembers(r)
	m.snap = readSnapshot(r)
	m.hint, m.body = readNumber(r), r.Bytes()
	if sum := r.Uint64(); r.Err() == nil && sum != xxhash.Sum64(m.body) {
		r.Fail("chunk does not have its checksum")
	}
	if m.hint+uint64(len(m.body)) > uint64(m.snap.Size) {
		r.Fail("chunk ends beyond the snapshot")
	}
	if m.at > m.term || len(m.members.Voters()) == 0 {
		r.Fail("snapshot of term %d with %d voters", m.at, len(m.members.Voters()))
	}
}

// wrong is the error of a message or record that no correct node sends or saves.
func (m *message) wrong(what string) error {
	return fmt.Errorf("raft: %v of term %d %s", m.kind, m.term, what)
}

func (m *message) decodeAppend(r *wire.Reader) error {
	m.index, m.at, m.commit = readNumber(r), readNumber(r), readNumber(r)
	m.round, m.epoch = r.Uvarint(), readNumber(r)
	manner := r.Byte()
	m.quiet, m.free = manner&mannerQuiet != 0, manner&mannerFree != 0
	if manner > mannerQuiet|mannerFree || m.free && !m.modern {
		r.Fail("byte %d of %v", manner, m.kind)
	}
	m.count = r.Count(2)
	if m.at > m.term {
		r.Fail("entry %d is of term %d, after the leader's %d", m.index, m.at, m.term)
	}
	m.body = r.Rest()
	return r.Err()
}

// readEntries decodes the entries of an append into into, which has room for m.count. Commands are parts of the
// payload. Entry terms never decrease (§5.3), nor exceed the leader's.
func (m *message) readEntries(into []consensus.Entry) error {
	r := wire.NewReader(m.body)
	before := m.at
	for i := range into {
		head := r.Uvarint()
		command := r.Bytes()
		older := head >> 1
		if older > m.term-before {
			r.Fail("entry %d is of an older term than the one before", m.index+1+uint64(i))
			break
		}
		before = m.term - older
		e := consensus.Entry{Term: before, Internal: head&1 == 1, Command: command}
		if e.Internal && len(command) > 0 {
			if _, err := decodeMembership(command); err != nil {
				return fmt.Errorf("entry %d: %w", m.index+1+uint64(i), err)
			}
		}
		into[i] = e
	}
	return r.Done()
}

// Describe returns a line about a message or record, for traces.
func (c *Core) Describe(payload []byte) string { return describe(payload) }

func describe(payload []byte) string {
	if greeting.Is(payload) {
		return greeting.Describe(payload)
	}
	payload, _ = greeting.Unwrap(payload)
	var m message
	if err := m.decode(payload); err != nil {
		return err.Error()
	}
	head := fmt.Sprintf("%v term=%d", m.kind, m.term)
	switch m.kind {
	case kindAppend:
		return fmt.Sprintf("%s prev=%d/%d entries=%d commit=%d", head, m.index, m.at, m.count, m.commit)
	case kindAppendReply:
		if m.refused {
			return fmt.Sprintf("%s refused=%d hint=%d/%d", head, m.index, m.hint, m.at)
		}
		return fmt.Sprintf("%s match=%d", head, m.index)
	case kindVote:
		return fmt.Sprintf("%s pre=%t last=%d/%d", head, m.pre, m.index, m.at)
	case kindVoteReply:
		return fmt.Sprintf("%s pre=%t granted=%t", head, m.pre, !m.refused)
	case kindSnapshot:
		return fmt.Sprintf("%s last=%d/%d offset=%d bytes=%d of %d", head, m.index, m.at, m.hint, len(m.body), m.snap.Size)
	case kindSnapshotReply:
		return fmt.Sprintf("%s last=%d offset=%d", head, m.index, m.hint)
	case kindReadReply:
		return fmt.Sprintf("%s index=%d", head, m.index)
	case kindState:
		return fmt.Sprintf("%s vote=%s", head, m.vote)
	case kindBase:
		return fmt.Sprintf("%s last=%d/%d snapshot=%q %v", head, m.index, m.at, m.snap.Name, m.members)
	case kindClaim, kindWhole, kindStanding:
		return fmt.Sprintf("%s index=%d", head, m.index)
	case kindTimeoutNow, kindRead, kindIntroduce, kindGreeting:
	}
	return head
}
