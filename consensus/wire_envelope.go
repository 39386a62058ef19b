package consensus

import (
	"errors"
	"time"

	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// kind is the first byte of a command in the log, and its format byte. An unknown kind comes from a newer version. It
// stops the replica, which could otherwise apply the command differently from its peers.
type kind byte

const (
	kindPlain   kind = iota + replica.KindPlain // a command of no session
	kindSession                                 // a command of a session
	kindOpen                                    // opens a session, named by the unique number of this entry, or by its index
	kindEnd                                     // ends a session
	kindTick                                    // moves the log's clock on
	kindEpoch                                   // begins an epoch
	kindRestore                                 // a chunk of a backup
	kindLimits                                  // fixes the limits of the sessions, so that no kindOpen changes them; for Byzantine groups

	kindGap kind = replica.KindGap // raises the counters of the state machine after a recovery
)

const maxKind = byte(kindGap)

// envelope is the frame that the driver puts around a command. Its stamp is the proposing leader's wall clock.
type envelope struct {
	kind   kind
	stamp  int64  // Unix nanoseconds
	tag    Tag    // in a kindSession; a kindEnd has only the Session
	limits limits // the bounds in a kindOpen or a kindLimits
	epoch  uint64 // in a kindEpoch: a random number
	gap    uint64 // in a kindGap
	body   []byte // in a kindPlain, kindSession or kindRestore
}

// Tag identifies one command of a session, so that the replicas can deduplicate its retries.
type Tag struct {
	Session uint64 // the id from OpenSession
	Seq     uint64 // numbers the session's commands, from 1; every retry of a command has the same number
	Low     uint64 // no command below it will be proposed again, so their results may be discarded; 1 to Seq
}

// limits bound the table of sessions. They travel in the log, so that replicas whose configs differ agree.
type limits struct {
	ttl   int64 // nanoseconds of the log's clock
	count int
	bytes int
}

// The encoding is kind | stamp (8 bytes) | kindSession: session, seq, seq-low; kindOpen: limits; kindEnd: session;
// kindLimits: limits, proof; kindEpoch: epoch (8 bytes); kindGap: gap | body.
// The stamp has a fixed place, so that a batch is stamped when it leaves.

const stampAt = 1

// append encodes the envelope. Its cases must match decode; see there for the failure.
func (e *envelope) append(b []byte) []byte {
	b = append(b, byte(e.kind))
	b = wire.AppendUint64(b, uint64(e.stamp))
	switch e.kind {
	case kindSession:
		b = wire.AppendUvarint(b, e.tag.Session)
		b = wire.AppendUvarint(b, e.tag.Seq)
		b = wire.AppendUvarint(b, e.tag.Seq-e.tag.Low)
	case kindOpen, kindLimits:
		b = appendLimits(b, e.limits)
	case kindEnd:
		b = wire.AppendUvarint(b, e.tag.Session)
	case kindEpoch:
		b = wire.AppendUint64(b, e.epoch)
	case kindGap:
		b = wire.AppendUvarint(b, e.gap)
	case kindPlain, kindTick, kindRestore:
	}
	return append(b, e.body...)
}

// maxHeader is the most bytes an envelope has around its body.
const maxHeader = 64

func appendLimits(b []byte, l limits) []byte {
	b = wire.AppendUvarint(b, uint64(l.ttl))
	b = wire.AppendUvarint(b, uint64(l.count))
	return wire.AppendUvarint(b, uint64(l.bytes))
}

func readLimits(r *wire.Reader) limits {
	// With a negative time to live, each entry would end all sessions, and no retry could learn its result.
	l := limits{ttl: int64(r.Uvarint()), count: r.Int(wire.MaxCount), bytes: r.Int(replica.MaxSessionBytes)}
	if l.ttl < 0 {
		r.Fail("negative time to live")
	}
	return l
}

// setStamp stamps an encoded envelope.
func setStamp(b []byte, stamp int64) {
	_ = wire.AppendUint64(b[:stampAt], uint64(stamp))
}

// logTime is a stamp as a time.
func logTime(stamp int64) time.Time { return time.Unix(0, stamp).UTC() }

// CheckCommand returns an error if a command is malformed, or comes from a newer version of this library (a
// [*coterie.FormatError]). A command from a newer version stops the replicas that would apply it. A Byzantine fault-tolerant
// protocol must reject such commands before it votes. A protocol that trusts its nodes need not call CheckCommand. The commands
// of [Driver.Restore] are rejected too.
func CheckCommand(command []byte) error {
	e, err := decode(command)
	// One faulty replica could otherwise replace the state of all replicas, or raise their counters until they overflow.
	if e.kind == kindRestore || e.kind == kindGap {
		return errors.New("consensus: a Byzantine group cannot be restored from one node")
	}
	return err
}

// CommandBytes returns the size of the caller's payload in a command that a driver has proposed. The rest is the driver's
// header, at most 64 bytes.
func CommandBytes(command []byte) int {
	e, err := decode(command)
	if err != nil {
		return len(command)
	}
	return len(e.body)
}

// decode takes an envelope apart; its body is part of b. A *coterie.FormatError means that a newer version wrote the
// command. Any other error is the same in every version.
//
// The fields of each kind must never change. A replay would otherwise misread or skip acknowledged commands.
func decode(b []byte) (envelope, error) {
	r := wire.NewReader(b)
	format, err := r.Format(maxKind, "command")
	// See machine.applyCommand: a replica that guessed at a newer kind, or skipped it, would differ from the upgraded replicas.
	if err != nil {
		return envelope{}, err
	}
	e := envelope{kind: kind(format)}
	e.stamp = int64(r.Uint64())
	if e.stamp < 0 {
		r.Fail("negative stamp")
	}
	switch e.kind {
	case kindPlain, kindRestore:
		e.body = r.Rest()
	case kindSession:
		e.tag.Session = r.Uvarint()
		e.tag.Seq = r.Uvarint()
		behind := r.Uvarint()
		// Low would be 0, or would wrap around. The session would then drop the results that its retries still need.
		if behind >= e.tag.Seq {
			r.Fail("sequence number %d with %d below it", e.tag.Seq, behind)
		}
		e.tag.Low = e.tag.Seq - behind
		e.body = r.Rest()
	case kindOpen:
		e.limits = readLimits(&r)
	case kindLimits:
		e.limits = readLimits(&r)
		r.Rest() // the protocol has checked the proof
	case kindEnd:
		e.tag.Session = r.Uvarint()
	case kindEpoch:
		e.epoch = r.Uint64()
		// The epoch 0 means none. Sessions would be named by their indexes again, which can repeat; see preamble.needsEpoch.
		if e.epoch == 0 {
			r.Fail("epoch 0")
		}
	case kindGap:
		e.gap = r.Uvarint()
	case kindTick:
	}
	// A truncated envelope would be applied with zeros in its missing fields. Such limits would end all sessions.
	if err := r.Done(); err != nil {
		return envelope{}, err
	}
	return e, nil
}
