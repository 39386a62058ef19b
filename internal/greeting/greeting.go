// Package greeting lets the nodes of a group exchange their identities: the group, the data folder, the version of the
// library, and the settings. It is for the authors of protocols: a [coterie.Core] embeds a [Peers] and gives it the
// messages for which [Is] reports true.
//
// A name is not an identity. The following identities are random and drawn once:
//   - the group: its first leader draws it, and every node stores it with the data;
//   - the folder of a node: drawn when the folder is empty. A wiped disk gets another one;
//   - the incarnation: drawn at each start. The folder lists the newest ones, so that peers recognise an older copy.
//
// Nodes exchange greetings after each start, and again when something in them has changed. A peer that does not answer is
// greeted again, at intervals that double from Config.Retry to 64 times that. Greetings never decide by themselves what a
// protocol does: [Peers.Refusal], [Peers.Disk], [Peers.All] and [Peers.Least] answer its questions.
//
// # How a Core uses it
//
// The Example of this package is a whole protocol. In short:
//
//	func (c *Core) Replay(record []byte) error { // of the kind that holds the Folder
//		r := wire.NewReader(record[2:])
//		c.folder = greeting.ReadFolder(&r)
//		return r.Done()
//	}
//
//	func (c *Core) boot() { // the first Tick
//		c.folder.Start(&c.rand) // a new incarnation, and an identity for an empty folder
//		c.out.Save(c.folder.Append([]byte{format, kindFolder}))
//		c.peers = greeting.New(greeting.Config{ID: c.cfg.ID, Peers: c.cfg.Peers})
//		c.peers.Say(c.folder, greeting.Equal("Alpha", c.cfg.Alpha), greeting.Least("MaxBytes", c.cfg.MaxBytes))
//	}
//
//	func (c *Core) Step(now time.Time, from coterie.NodeID, payload []byte) error {
//		if greeting.Is(payload) {
//			report, err := c.peers.Step(from, payload, &c.out)
//			if report.News {
//				c.out.Emit(report) // the application calls report.Log
//			}
//			return err
//		}
//		if c.peers.Refusal(from) != nil {
//			return nil // of another group, or with settings that do not fit: the report has said so
//		}
//		...
//	}
//
//	func (c *Core) Ready() coterie.Ready {
//		c.peers.Ready(c.now, &c.out) // greets, and asks for the next Tick
//		return c.out.Take()
//	}
//
// A message can arrive before the first greeting of its sender. A protocol may have to reject every message of another
// group, even the first one. Then it puts the Group into its messages. Or, once All has reported true, it drops
// messages of peers that Find does not know.
//
// # Nodes of release 1
//
// Those nodes send no greetings. They drop a greeting as a message of a newer format, log the error, and continue.
// Until [Peers.All] reports true, a protocol must write only records, and send only messages, that those nodes can
// read. They cannot read the record of the Folder. Until the protocol may write it, the node calls Say with a [Passing]
// Folder. Then it calls Start, saves the Folder, and calls Say again.
package greeting

import (
	"fmt"
	"math/rand/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Version is the version number that this library announces. Increase it when a protocol begins to write data that
// older nodes cannot read. Release 1 announces no version, which counts as 0.
const Version = 1

// ID is the identity of a group, a folder or an incarnation. 0 is none.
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
	mark       = 0xe7 // the first byte: no message of a protocol begins so, and nodes of release 1 take it for a newer format
	format     = 1
	maxPayload = 16 << 10 // bytes; a longer greeting is malformed
)

// Is reports whether a payload is a greeting.
func Is(payload []byte) bool { return len(payload) > 0 && payload[0] == mark }

// Greeting is the information that a node announces about itself.
type Greeting struct {
	Folder
	Version  uint64 // of the library, see Version
	Settings []Setting
	serial   uint64 // counts the changes within an incarnation
}

// letter is a greeting on its way to one peer.
type letter struct {
	Greeting
	heard uint64 // checksum of the newest greeting that the sender has of the receiver; 0 for none
	disk  Disk   // the sender's judgement of the receiver's folder
	ask   bool   // the sender does not know yet that the receiver has heard this
}

func (g *Greeting) append(b []byte) []byte {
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

// decode reads a greeting. It skips fields that a newer version has added after the known ones.
func decode(payload []byte) (letter, error) {
	var l letter
	r := wire.NewReader(payload)
	if len(payload) > maxPayload {
		r.Fail("%d bytes", len(payload))
	}
	if r.Byte() != mark {
		r.Fail("no greeting")
	}
	if f := r.Byte(); f > format && r.Err() == nil {
		return l, &coterie.FormatError{What: "greeting", Got: f, Max: format}
	}
	l.heard, l.disk, l.ask = r.Uint64(), Disk(r.Byte()), r.Bool()
	l.Folder = ReadFolder(&r)
	l.Version, l.serial = r.Uvarint(), r.Uvarint()
	for range r.Count(3) {
		l.Settings = append(l.Settings, readSetting(&r))
	}
	if len(l.Incarnations) == 0 {
		r.Fail("no incarnation")
	}
	if err := r.Err(); err != nil {
		return letter{}, fmt.Errorf("greeting: %w", err)
	}
	return l, nil
}

// Describe returns a one-line description of a greeting, for the Describe method of a Core.
func Describe(payload []byte) string {
	l, err := decode(payload)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("Greeting version=%d group=%v disk=%v start=%d", l.Version, l.Group, l.Disk, l.Starts)
}
