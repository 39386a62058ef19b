package paxos

import (
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
)

// The next three methods, and runField, return the fields that stand at one place of the encoding. Both encode and decode use them.

// reportFields returns the fields in which the messages of a recovery differ from a Promise.
func (m *message) reportFields() (firstFlag, secondFlag *bool, slot *uint64) {
	switch m.kind {
	case kindSurvey:
		return &m.snapshotReady, &m.enlists, &m.through
	case kindSurveyReply:
		return &m.busy, &m.canVote, &m.chosen
	default:
		return &m.poll, &m.willing, &m.chosen
	}
}

// learnField returns the last number of a Learn.
func (m *message) learnField() *uint64 {
	if m.through == 0 {
		return &m.extraAnswers
	}
	return &m.offset
}

// snapshotField returns the slot of a Snapshot or a Base.
func (m *message) snapshotField() *uint64 {
	if m.onlyAddress() {
		return &m.chosen
	}
	return &m.through
}

func header(b []byte, k kind, group greeting.ID, ballot Ballot) []byte {
	// Release 1 cannot read formatNamed, so an earlier use would bar a downgrade. Later, the identity keeps
	// clusters apart; see takesCluster.
	if group == 0 {
		return appendBallot(append(b, format, byte(k)), ballot)
	}
	return appendBallot(wire.AppendUint64(append(b, formatNamed, byte(k)), uint64(group)), ballot)
}

func (m *message) encode(b []byte) []byte {
	begin := len(b)
	b = header(b, m.kind, m.group, m.ballot)
	switch m.kind {
	case kindPrepare:
		b = wire.AppendBool(b, m.poll)
		b = wire.AppendUvarint(b, m.first)
		b = wire.AppendUvarint(b, m.chosen)
	case kindPromise, kindSurvey, kindSurveyReply:
		firstFlag, secondFlag, slot := m.reportFields()
		b = wire.AppendBool(b, *firstFlag)
		b = wire.AppendBool(b, *secondFlag)
		for _, v := range [...]uint64{m.first, *slot, m.start, m.next, uint64(m.count)} {
			b = wire.AppendUvarint(b, v)
		}
		b = append(b, m.body...)
	case kindAccept, kindChosen:
		b = m.appendRunHeader(b)
		b = append(b, m.body...)
	case kindAccepted:
		b = wire.AppendUvarint(b, m.chosen)
		b = wire.AppendUvarint(b, m.round)
		b = wire.AppendUvarint(b, uint64(len(m.spans)))
		for _, s := range m.spans {
			b = wire.AppendUvarint(wire.AppendUvarint(b, s.first), s.last-s.first)
		}
	case kindRefused, kindState:
		b = wire.AppendUvarint(b, m.chosen)
	case kindLearn:
		for _, v := range [...]uint64{m.first, m.through, *m.learnField()} {
			b = wire.AppendUvarint(b, v)
		}
	case kindSnapshot:
		b = wire.AppendUvarint(b, *m.snapshotField())
		b = appendConfs(b, m.confs)
		b = appendSnapshot(b, m.snap)
		b = wire.AppendUvarint(b, m.offset)
		b = wire.AppendBytes(b, m.body)
		b = wire.AppendUint64(b, xxhash.Sum64(m.body))
	case kindRead, kindReadReply:
		b = wire.AppendBool(b, m.leading)
		for _, v := range [...]uint64{m.epoch, m.question, m.chosen} {
			b = wire.AppendUvarint(b, v)
		}
	case kindDiskRestored: // it has the layout of a ReadReply, with two unused places
		b = wire.AppendBool(b, false)
		for _, v := range [...]uint64{uint64(m.incarnation), 0, m.chosen} {
			b = wire.AppendUvarint(b, v)
		}
	case kindBase:
		b = wire.AppendUvarint(b, m.start)
		b = wire.AppendUvarint(b, *m.snapshotField())
		b = appendConfs(b, m.confs)
		b = appendSnapshot(b, m.snap)
	case kindFolder:
		b = m.folder.append(b)
		// Release 2 cannot read formatGated, so an earlier use would bar a downgrade.
		if m.folder.memory.Settled {
			b[begin] = formatGated
		}
	}
	return b
}

// appendRunHeader appends the fields that precede the values of a run of slots.
func (m *message) appendRunHeader(b []byte) []byte {
	for _, v := range [...]uint64{m.first, m.chosen, *m.runField(), uint64(m.count)} {
		b = wire.AppendUvarint(b, v)
	}
	return b
}

func appendConfs(b []byte, confs []savedConf) []byte {
	b = wire.AppendUvarint(b, uint64(len(confs)))
	for _, c := range confs {
		b = appendMembers(wire.AppendUvarint(b, c.from), c.members)
	}
	return b
}

func readConfs(r *wire.Reader) []savedConf {
	confs := make([]savedConf, r.Count(2))
	for i := range confs {
		confs[i] = savedConf{readNumber(r), readMembers(r)}
	}
	return confs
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

func newestFormat(payload []byte) byte {
	if len(payload) > 1 && kind(payload[1]) == kindFolder {
		return formatGated
	}
	return formatNamed
}

// decode reads a message or record, all but the values in body, which readValues takes.
func (m *message) decode(payload []byte, like Ballot) error {
	spans := m.spans[:0]
	*m = message{entries: m.entries[:0], metas: m.metas[:0], spans: spans}
	r := wire.NewReader(payload)
	// A payload of a newer format could decode as another promise or value, and the replicas could diverge.
	f, _ := r.Format(newestFormat(payload), "paxos message") // r keeps the error
	if err := r.Err(); err != nil {
		return err
	}
	m.kind = kind(r.Byte())
	if f == formatNamed {
		m.group = greeting.ID(r.Uint64())
		if m.group == 0 {
			r.Fail("no identity")
		}
	}
	m.ballot = readBallot(&r, like)
	switch m.kind {
	case kindPrepare:
		m.poll = r.Bool()
		m.first = readNumber(&r)
		m.chosen = readNumber(&r)
	case kindPromise, kindSurvey, kindSurveyReply:
		m.readReport(&r)
	case kindAccept, kindChosen:
		m.readRun(&r)
	case kindAccepted:
		m.chosen = readNumber(&r)
		m.round = r.Uvarint()
		m.readSpans(&r)
	case kindRefused, kindState:
		m.chosen = readNumber(&r)
	case kindLearn:
		m.first = readNumber(&r)
		m.through = readNumber(&r)
		*m.learnField() = readNumber(&r)
	case kindSnapshot:
		m.readPiece(&r)
	case kindRead, kindReadReply:
		m.leading = r.Bool()
		m.epoch = r.Uvarint()
		m.question = r.Uvarint()
		m.chosen = readNumber(&r)
	case kindDiskRestored:
		r.Bool() // unused
		m.incarnation = greeting.ID(r.Uvarint())
		r.Uvarint() // unused
		m.chosen = readNumber(&r)
	case kindBase:
		m.readBase(&r)
	case kindFolder:
		m.folder = readFolder(&r, f == formatGated)
	default:
		r.Fail("unknown %v", m.kind)
	}
	// A payload that is cut short would read as zeros. A part of a promise could then pass for the last part, and hide chosen values.
	return r.Done()
}

func (m *message) readReport(r *wire.Reader) {
	firstFlag, secondFlag, slot := m.reportFields()
	*firstFlag = r.Bool()
	*secondFlag = r.Bool()
	m.first = readNumber(r)
	*slot = readNumber(r)
	m.start = readNumber(r)
	m.next = readNumber(r)
	m.count = r.Count(1)
	m.body = r.Rest()
}

func (m *message) readRun(r *wire.Reader) {
	m.first = readNumber(r)
	m.chosen = readNumber(r)
	*m.runField() = r.Uvarint()
	m.count = r.Count(2)
	m.body = r.Rest()
	if m.first == 0 {
		r.Fail("slot 0")
	}
}

func (m *message) readPiece(r *wire.Reader) {
	slot := readNumber(r)
	m.confs = readConfs(r)
	m.snap = readSnapshot(r)
	m.offset = readNumber(r)
	m.body = r.Bytes()
	*m.snapshotField() = slot // the field depends on the body
	sum := r.Uint64()
	// A damaged piece, or a piece beyond the end, would corrupt the file that is to replace the log.
	if r.Err() == nil && sum != xxhash.Sum64(m.body) {
		r.Fail("snapshot chunk has a wrong checksum")
	}
	if m.snap.Size < 0 || m.offset+uint64(len(m.body)) > uint64(m.snap.Size) {
		r.Fail("chunk ends beyond the snapshot")
	}
}

func (m *message) readBase(r *wire.Reader) {
	m.start = readNumber(r)
	m.through = readNumber(r)
	m.confs = readConfs(r)
	m.snap = readSnapshot(r)
	// The chosen slots in between would be missing from both the snapshot and the log.
	if m.start > m.through {
		r.Fail("log starts at %d, after the base %d", m.start, m.through)
	}
}

// readSpans reads runs of slots, in any order, for that is how slots are accepted.
func (m *message) readSpans(r *wire.Reader) {
	for range r.Count(2) {
		s := span{first: readNumber(r)}
		s.last = s.first + readNumber(r)
		m.spans = append(m.spans, s)
	}
}
