package signed

import (
	"bytes"
	"crypto/ed25519"
	"fmt"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// Each entry that opens a session names limits for the table of sessions, so one faulty replica could set them. A further kind of
// entry fixes the limits, and holds the signatures of a quorum that has them. A faulty replica can at most bring back the limits
// that a quorum had earlier.
//
// A vote only for one's own limits would need no signatures. But a replica's requests wait behind a rejected one, and a restart
// with other limits can come between the proposal and the vote.

// The driver's envelope that fixes the limits is: kind | stamp (8) | time to live | sessions | bytes | proof. The proof is a
// list of: replica (1) | signature, by rising replica.
const (
	limitsKind = 8
	limitsAt   = 1 + 8
)

func sessionLimits(cfg consensus.Config) []byte {
	ttl, sessions, bytes := replica.SessionLimits(cfg.SessionTTL, cfg.MaxSessions, cfg.MaxSessionBytes)
	b := wire.AppendUvarint(nil, uint64(ttl))
	b = wire.AppendUvarint(b, uint64(sessions))
	return wire.AppendUvarint(b, uint64(bytes))
}

// sessionsText is the signed text of limits. No other signed text begins with this byte.
func sessionsText(limits []byte) []byte { return append([]byte{0xfe}, limits...) }

// checkSessions rejects a command that fixes limits without a quorum.
func checkSessions(g *keyring.Group, command []byte) error {
	if len(command) <= limitsAt || command[0] != limitsKind {
		return nil
	}
	r := wire.NewReader(command[limitsAt:])
	_, _, _ = r.Uvarint(), r.Uvarint(), r.Uvarint()
	text, last := sessionsText(command[limitsAt:len(command)-r.Len()]), -1
	for range g.Quorum {
		signer, signature := int(r.Byte()), r.Fixed(ed25519.SignatureSize)
		if r.Err() != nil || signer <= last || g.Verify(signer, text, signature) != nil {
			return fmt.Errorf("command refused: the limits of sessions need the signatures of %d replicas", g.Quorum)
		}
		last = signer
	}
	return r.Done()
}

// sameSessions reports whether a replica has announced the limits of this one.
func (t *Terms) sameSessions(i int) bool {
	return t.own.sessions != nil && bytes.Equal(t.peers[i].said.sessions, t.own.sessions)
}

// Due returns a command of at most so many bytes that the replica must propose before its next one, or nil. An idle group thus
// stays idle.
func (t *Terms) Due(maxBytes int) []byte {
	if !t.sessionsDue {
		return nil
	}
	t.sessionsDue = false
	command := append(wire.AppendUint64([]byte{limitsKind}, 0), t.own.sessions...)
	for i, missing := 0, t.group.Quorum; missing > 0; i++ {
		if t.sameSessions(i) {
			command, missing = append(append(command, byte(i)), t.peers[i].said.sessionsSignature...), missing-1
		}
	}
	if len(command) > maxBytes {
		return nil
	}
	return command
}
