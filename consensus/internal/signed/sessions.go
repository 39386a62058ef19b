package signed

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/internal/replica"
	"github.com/coterie-go/coterie/internal/wire"
)

// Each entry that opens a session names limits for the table of sessions, so one faulty replica could set them. A further kind of
// entry fixes the limits. A replica votes for such an entry only if it has the same limits.

// The driver's envelope that fixes the limits is: kind | stamp (8) | time to live | sessions | bytes.
const (
	limitsKind = 8
	limitsAt   = 1 + 8
)

// sessionLimits returns the command that fixes the limits of a driver.
func sessionLimits(cfg consensus.Config) []byte {
	b := wire.AppendUint64([]byte{limitsKind}, 0)
	b = wire.AppendUvarint(b, uint64(cmp.Or(cfg.SessionTTL, replica.DefaultSessionTTL)))
	b = wire.AppendUvarint(b, uint64(cmp.Or(cfg.MaxSessions, replica.DefaultMaxSessions)))
	return wire.AppendUvarint(b, uint64(cmp.Or(cfg.MaxSessionBytes, replica.DefaultMaxSessionBytes)))
}

func (c *Checker) checkSessions(command []byte) error {
	if c.sessions != nil && len(command) > limitsAt && command[0] == limitsKind && !bytes.Equal(command[limitsAt:], c.sessions[limitsAt:]) {
		return errors.New("command refused: its limits differ from SessionTTL, MaxSessions or MaxSessionBytes in Config.Driver")
	}
	return nil
}

// Due returns a command that the replica must propose before its next one, or nil. An idle group thus stays idle.
func (t *Terms) Due() []byte {
	if !t.sessionsDue {
		return nil
	}
	t.sessionsDue = false
	return t.own.sessions
}
