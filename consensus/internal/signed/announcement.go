package signed

import (
	"cmp"
	"crypto/ed25519"
	"fmt"

	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// announcement is the message of Terms: format byte | the fields in this order | signature. It travels as a chunk of the
// snapshot 0.
//
// The first announcement of an incarnation counts only if it repeats a challenge of the receiver, and later ones have rising
// serials. So no replica can forge an announcement, or use an old one again.
type announcement struct {
	to                  int
	incarnation, serial uint64
	challenge, echo     uint64 // the sender's challenge, and the receiver's
	rules               uint64 // the number of the state machine's rules; see consensus.Upgrader
	limits              []byte // the digest of the command that sets them; empty if there is no such command
	sessions            []byte // the limits of the sessions; may be empty
	sessionsSignature   []byte // signs these limits alone, for a proof; empty if they are empty
	settings            replica.Settings
	letter              []byte // the newest letter of the sender's gate; may be empty
}

const (
	announcementFormat = 1
	maxAnnouncement    = 64 << 10
)

// announcedText is the signed text of an announcement. No other signed text begins with this byte.
func announcedText(unsigned []byte) []byte { return append([]byte{0xff}, unsigned...) }

func (a *announcement) sign(g *keyring.Group, key ed25519.PrivateKey) []byte {
	b := []byte{announcementFormat, byte(a.to)}
	for _, n := range []uint64{a.incarnation, a.serial, a.challenge, a.echo, a.rules} {
		b = wire.AppendUint64(b, n)
	}
	b = wire.AppendBytes(wire.AppendBytes(wire.AppendBytes(b, a.limits), a.sessions), a.sessionsSignature)
	b = wire.AppendBytes(a.settings.Append(b), a.letter)
	return append(b, g.Sign(key, announcedText(b))...)
}

func readAnnouncement(data []byte) (announcement, error) {
	if len(data) <= ed25519.SignatureSize || len(data) > maxAnnouncement {
		return announcement{}, fmt.Errorf("announcement: %w: %d bytes", wire.ErrMalformed, len(data))
	}
	r := wire.NewReader(data[:len(data)-ed25519.SignatureSize])
	_, err := r.Format(announcementFormat, "announcement")
	a := announcement{
		int(r.Byte()), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(), r.Uint64(),
		r.Bytes(), r.Bytes(), r.Bytes(), replica.ReadSettings(&r), r.Bytes(),
	}
	if err := cmp.Or(err, r.Done()); err != nil {
		return a, fmt.Errorf("announcement: %w", err)
	}
	return a, nil
}

// CheckAnnouncement returns an error unless data is an announcement with the signature of the replica from.
func CheckAnnouncement(g *keyring.Group, from int, data []byte) error {
	a, err := readAnnouncement(data)
	if err == nil && len(a.sessions) > 0 {
		err = g.Verify(from, sessionsText(a.sessions), a.sessionsSignature)
	}
	if err != nil {
		return err
	}
	signed := len(data) - ed25519.SignatureSize
	return g.Verify(from, announcedText(data[:signed]), data[signed:])
}
