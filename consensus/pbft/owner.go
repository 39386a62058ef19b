package pbft

import (
	"encoding/binary"
	"errors"

	"github.com/coterie-go/coterie/internal/wire"
)

// The journal names its replica and its group. The names stand in a record of an incarnation, which the real incarnation
// follows and replaces.
//
// The number is: ownerFlag | 34 bits of the group's digest | the replica's index | 16 zero bits. A stored journal may have
// incarnations that count on from such a number. The zero bits tell those numbers from an owner.
const (
	ownerFlag     = 1 << 58
	ownerZeroBits = 16
)

var (
	errOtherReplica = errors.New("pbft: the journal belongs to another replica; check Config.Dir and ID")
	errOtherGroup   = errors.New("pbft: the journal belongs to another group; check Config.Dir, Voters, Keys and Group")
)

func (c *Core) owner() uint64 {
	group := binary.BigEndian.Uint64(c.group.keys.Domain[:]) >> 30
	return ownerFlag | (group<<8|uint64(c.me))<<ownerZeroBits //nolint:gosec // an index is below 256
}

// ownerRecord must be followed by the record of the incarnation.
func (c *Core) ownerRecord() []byte {
	return wire.AppendUvarint([]byte{format, byte(kindIncarnation)}, c.owner())
}

// replayIncarnation takes the number of an incarnation or of an owner. It rejects another owner.
func (c *Core) replayIncarnation(n uint64) error {
	switch differs := (n ^ c.owner()) >> ownerZeroBits; {
	case n&ownerFlag == 0 || n%(1<<ownerZeroBits) != 0:
		c.incarnation = n
	case differs>>8 != 0:
		return errOtherGroup
	case differs != 0:
		return errOtherReplica
	}
	return nil
}
