package greeting

import (
	"fmt"
	"math/rand/v2"

	"github.com/coterie-go/coterie/internal/wire"
)

// ID is the identity of a group, a directory or an incarnation. 0 is none.
type ID uint64

// Draw returns a random ID, never 0.
func Draw(source rand.Source) ID { return ID(max(source.Uint64(), 1)) }

// String returns 16 hexadecimal digits, or "none".
func (id ID) String() string {
	if id == 0 {
		return "none"
	}
	return fmt.Sprintf("%016x", uint64(id))
}

const (
	mark       = 0xe7 // the first byte: no message of a protocol begins so
	format     = 1
	maxPayload = 16 << 10 // bytes; a longer handshake is malformed
)

// Is reports whether a payload is a handshake.
func Is(payload []byte) bool { return len(payload) > 0 && payload[0] == mark }

// Handshake is the information that a node announces about itself.
type Handshake struct {
	Directory
	Version  uint64 // see the constant Version
	Settings []Setting
	serial   uint64 // counts the changes within an incarnation
}

// Setting returns the setting of that name.
func (g *Handshake) Setting(name string) (Setting, bool) { return find(g.Settings, name) }

// follows reports whether g is a later handshake than old, if both are from one directory.
// A late handshake that passed for newer could take an empty node back to a previous group, see Gate.renamed.
func (g *Handshake) follows(old *Handshake) bool {
	return g.Starts > old.Starts || (g.Incarnation() == old.Incarnation() && g.serial > old.serial)
}

// letter is a handshake on its way to one peer.
type letter struct {
	Handshake
	heard uint64 // checksum of the newest handshake that the sender has of the receiver; 0 for none
	disk  Disk   // the sender's judgement of the receiver's directory
	ask   bool   // the sender does not know yet that the receiver has heard this
}

func (g *Handshake) append(b []byte) []byte {
	b = g.Append(b)
	b = wire.AppendUvarint(b, g.Version)
	b = wire.AppendUvarint(b, g.serial)
	b = wire.AppendUvarint(b, uint64(len(g.Settings)))
	for i := range g.Settings {
		b = g.Settings[i].append(b)
	}
	return b
}

func (l *letter) encode() []byte {
	b := wire.AppendUint64([]byte{mark, format}, l.heard)
	return l.append(wire.AppendBool(append(b, byte(l.disk)), l.ask))
}

// decode reads a handshake. It skips fields that a newer version has added after the known ones.
func decode(payload []byte) (letter, error) {
	var l letter
	r := wire.NewReader(payload)
	if len(payload) > maxPayload {
		r.Fail("%d bytes", len(payload))
	}
	if r.Byte() != mark {
		r.Fail("no handshake")
	}
	// A handshake of a newer format could decode as another directory or verdict, and let a lost disk count.
	if _, err := r.Format(format, "greeting"); err != nil {
		return l, err
	}
	l.heard = r.Uint64()
	l.disk = Disk(r.Byte())
	l.ask = r.Bool()
	l.Directory = ReadDirectory(&r)
	l.Version = r.Uvarint()
	l.serial = r.Uvarint()
	for range r.Count(3) {
		l.Settings = append(l.Settings, readSetting(&r))
	}
	if len(l.Incarnations) == 0 {
		r.Fail("no incarnation")
	}
	// A handshake that is cut short lacks settings, which would not be compared. Its sender could vote with other quorums or a lost disk.
	if err := r.Err(); err != nil {
		return letter{}, fmt.Errorf("handshake: %w", err)
	}
	return l, nil
}

// Describe returns a one-line description of a handshake, for the Describe method of a Core.
func Describe(payload []byte) string {
	l, err := decode(payload)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("Greeting version=%d group=%v disk=%v start=%d", l.Version, l.Group, l.Disk, l.Starts)
}

// Salted returns a source for identities. With the salt 0 it repeats with its seed, as a simulation needs. A Start takes the salt
// from package seed, so that a fixed seed repeats only the timeouts.
func Salted(source rand.Source, salt uint64) rand.Source { return salted{source, salt} }

type salted struct {
	source rand.Source
	salt   uint64
}

func (s salted) Uint64() uint64 { return s.source.Uint64() + s.salt }
