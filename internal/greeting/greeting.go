// Package greeting lets the nodes of a group exchange their identities: the group, the data folder, the version of the
// library, and the settings. Its [Gate] decides from them whether the messages of a peer count. It is for the authors of protocols.
//
// A name is not an identity. The following identities are random and drawn once:
//   - the group: its first leader draws it, and every node stores it with the data;
//   - the folder of a node: drawn when the folder is empty. A wiped disk gets another one;
//   - the incarnation: drawn at each start. The folder lists the newest ones, so that peers recognise an older copy.
//
// Nodes exchange greetings after each start, and again when something in them has changed. A peer that does not answer is
// greeted again, at intervals that double from Config.Retry to 64 times that. [Peers] does this part alone, and decides nothing.
//
// # How a Core uses the Gate
//
// A protocol without a leader, whose earlier releases did not greet, needs none of these steps. Its Node runs the Core
// behind a [Guard], by package gated. The known folders then stand for the identity of the group. A Byzantine
// protocol takes a [Jury].
//
// The Example of this package is a whole protocol.
//
//  1. At the first Tick, call [Folder.Start], and save the Folder. Then call [Gate.Say] and [Gate.Restore].
//  2. In Step, give the payloads for which [Is] reports true to [Gate.Step], and emit each Report that has News.
//  3. Pass every other payload through [Unwrap] and [Gate.Judge]. Drop it unless the verdict is Open.
//  4. In Ready, call [Gate.Settle] and [Gate.Ready], save the Memory of [Gate.Changed], and end with [Gate.Seal].
//
// # The way back
//
// Each protocol has its own proof that a node with a lost disk is up to date again. The Gate carries only the result:
//
//  1. The node reads the verdict in Report.Ours. It saves that it is lost, begins an incarnation, and calls Say.
//  2. Its peers judge its messages as Recovering. The protocol takes only the messages that its proof needs.
//  3. After the proof the node calls [Gate.Prove], and is Open again.
//
// A node that never does so stays Stale.
//
// # Earlier releases
//
// Nodes of release 1 send no greetings. They drop a greeting as a message of a newer format, log the error, and continue.
// Until [Peers.All] reports true, a protocol must write only records, and send only messages, that those nodes can
// read. They cannot read the record of the Folder. Until the protocol may write it, the node calls Say with a [Passing]
// Folder. Then it calls Start, saves the Folder, and calls Say again.
//
// Nodes of release 2 greet, but their messages name no incarnation. The Gate judges these messages by the sender's last greeting.
package greeting

import (
	"fmt"
	"math/rand/v2"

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
	Version  uint64 // the library's version, see Version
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
	if _, err := r.Format(format, "greeting"); err != nil {
		return l, err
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
