package signed

import (
	"cmp"
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/internal/keyring"
	"github.com/coterie-go/coterie/internal/replica"
)

// Methods implements replica.Wrapper. The commands of the table are the commands of the application with a header.
func (t *clients) Methods() replica.Methods {
	m := replica.Find(t.app)
	m.CheckCommand, m.CheckSettle, m.Byzantine = checkOf(m), nil, true
	m.CheckpointBytes = int64(t.checkpointBytes)
	m.Settle, m.Upgrade = local(m.Settle), local(m.Upgrade)
	m.ClockAhead = nil // the wall clock of one replica proves nothing
	return m
}

// local adds the header to the commands of a method, which may be nil.
func local(method func() []byte) func() []byte {
	if method == nil {
		return nil
	}
	return func() []byte {
		if command := method(); command != nil {
			return Local(command)
		}
		return nil
	}
}

// checkOf returns the check of a command with its header, or nil if the application checks nothing.
func checkOf(m replica.Methods) func(command []byte) error {
	if m.CheckCommand == nil && m.CheckSettle == nil {
		return nil
	}
	return func(command []byte) (err error) {
		body := executed(command)
		if len(body) > 0 && m.CheckCommand != nil {
			err = m.CheckCommand(body)
		}
		if len(body) > 0 && m.CheckSettle != nil && err == nil {
			err = m.CheckSettle(body)
		}
		return err
	}
}

// executed returns the part of a command that can reach Apply of the application.
func executed(command []byte) []byte {
	switch {
	case len(command) == 0:
	case command[0] == opLocal:
		return command[1:]
	case command[0] == OpExecute && len(command) >= clientHeader+ed25519.SignatureSize:
		return slices.Clip(command[clientHeader : len(command)-ed25519.SignatureSize])
	}
	return nil
}

// Checker asks an application about commands before a replica votes for them. It is safe for concurrent use.
type Checker struct {
	methods replica.Methods
	group   *keyring.Group
}

// NewChecker returns the Checker of an application, which may be nil.
func NewChecker(g *keyring.Group, app coterie.StateMachine) Checker {
	return Checker{replica.Methods{CheckCommand: checkOf(replica.Find(app))}, g}
}

// Check returns an error if the application rejects one of the commands, or if one begins an epoch that is not aligned or
// fixes limits without a quorum. The commands are in the driver's envelope. Do not check commands that a quorum has ordered:
// they may be older than the check, or than the settings.
func (c *Checker) Check(commands ...[]byte) error {
	for _, command := range commands {
		if err := cmp.Or(checkEpoch(command), checkSessions(c.group, command)); err != nil {
			return err
		}
		if c.methods.CheckCommand == nil {
			continue
		}
		if err := c.methods.Check(command[len(command)-consensus.CommandBytes(command):]); err != nil {
			return err
		}
	}
	return nil
}

// EnvelopeBytes is the size of the driver's shortest envelope around a command: kind | stamp (8).
const EnvelopeBytes = 1 + 8

// The driver's envelope that begins an epoch is: kind | stamp (8) | epoch (8).
const (
	epochKind = 6
	epochAt   = EnvelopeBytes
)

// checkEpoch rejects an epoch that could give an entry the Unique of another entry.
func checkEpoch(command []byte) error {
	if len(command) != epochAt+8 || command[0] != epochKind {
		return nil
	}
	if epoch := binary.BigEndian.Uint64(command[epochAt:]); epoch != replica.AlignedEpoch(epoch) {
		return fmt.Errorf("command refused: the epoch %#x is not aligned", epoch)
	}
	return nil
}
