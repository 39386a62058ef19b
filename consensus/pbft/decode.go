package pbft

import (
	"fmt"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/wire"
)

// message is a decoded payload, or a record. Only the fields of its kind are set.
type message struct {
	kind         kind
	vote         vote
	batch        *batch // the batch that follows a pre-prepare, in a message or a record
	request      *request
	change       *viewChange
	newView      *newView
	status       status
	decided      []decided
	proof        certificate
	attestations []attestation
	state        state
	snap         consensus.Snapshot // the snapshot of a base
	seq          uint64             // the sequence number of a chunk's snapshot, or the view or incarnation in a record
	offset       int64
	active       bool
	data         []byte
}

// decode takes a payload or record apart, or returns an error.
func (m *message) decode(payload []byte) error {
	*m = message{}
	if len(payload) < 2 {
		return fmt.Errorf("pbft: %w", wire.ErrMalformed)
	}
	r := wire.NewReader(payload)
	if _, err := r.Format(format, "pbft message"); err != nil {
		return err
	}
	if r.Err() != nil {
		return fmt.Errorf("pbft: format 0: %w", wire.ErrMalformed)
	}
	body := payload[1:]
	m.kind = kind(r.Byte())
	var err error
	switch m.kind {
	case kindRequest:
		m.request, err = readRequest(body)
		return err
	case kindViewChange:
		m.change, err = readViewChange(body)
		return err
	case kindNewView:
		m.newView, err = readNewView(body)
		return err
	case kindPrePrepare, kindPrepare, kindCommit, kindCheckpoint:
		r = wire.NewReader(body)
		m.vote = readVote(&r)
		if m.kind == kindPrePrepare {
			err = m.readBatch(&r, r.Rest())
		}
	case kindAttestation:
		r = wire.NewReader(body)
		m.attestations = []attestation{readAttestation(&r)}
	default:
		err = m.decodeUnsigned(&r)
	}
	if err != nil {
		return err
	}
	if err := r.Done(); err != nil {
		return fmt.Errorf("pbft: %v: %w", m.kind, err)
	}
	return nil
}

// readBatch takes the batch behind a pre-prepare, which must name that batch.
func (m *message) readBatch(r *wire.Reader, raw []byte) error {
	if r.Err() != nil {
		return nil // Reader.Done reports the error
	}
	b, err := readBatch(raw)
	if err != nil {
		return err
	}
	if b.digest != m.vote.digest {
		return fmt.Errorf("pbft: the batch of %d differs from the signed batch: %w", m.vote.seq, wire.ErrMalformed)
	}
	m.batch = b
	return nil
}

func (m *message) decodeUnsigned(r *wire.Reader) error {
	switch m.kind {
	case kindStatus:
		m.status = readStatus(r)
	case kindDecided:
		for range r.Count(2 + minVote) {
			raw, proof := r.Bytes(), readCertificate(r)
			if r.Err() != nil {
				break
			}
			b, err := readBatch(raw)
			if err != nil {
				return err
			}
			if len(proof) == 0 || proof[0].digest != b.digest {
				return fmt.Errorf("pbft: a batch without proof: %w", wire.ErrMalformed)
			}
			m.decided = append(m.decided, decided{b, proof})
		}
	case kindStable, kindPrepared, kindCommitted:
		if m.proof = readCertificate(r); len(m.proof) == 0 {
			r.Fail("an empty certificate")
		}
	case kindOffer:
		m.state = readState(r)
		for range r.Count(minAttestation) {
			m.attestations = append(m.attestations, readAttestation(r))
		}
	case kindAskChunk:
		m.seq, m.offset = r.Uvarint(), r.Int64(1<<50)
	case kindChunk:
		m.seq, m.offset, m.data = r.Uvarint(), r.Int64(1<<50), r.Rest()
	case kindBase:
		m.state = readState(r)
		m.snap = consensus.Snapshot{Name: r.String(), Size: r.Int64(1 << 50), Checksum: r.Uint64()}
	case kindView:
		m.seq, m.active = r.Uvarint(), r.Bool()
	case kindIncarnation:
		m.seq = r.Uvarint()
	case kindAccepted:
		m.vote = readVote(r)
		if r.Bool() {
			return m.readBatch(r, r.Rest())
		}
	default:
		r.Fail("a message of %v", m.kind)
	}
	return nil
}
