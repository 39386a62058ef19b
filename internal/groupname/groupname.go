// Package groupname keeps apart the messages of groups that an operator has named. It needs no handshakes and no stored state.
package groupname

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// Prefix stands before each payload of a group whose nodes have no disk. No identity could stay there, so the operator names the
// group. A Prefix is the byte prefixMark and a hash of that name. The zero value is the Prefix of a group without a name.
type Prefix []byte

const (
	prefixMark  = 0xea // the first byte: no message of a protocol begins so
	prefixBytes = 9
)

var errOtherGroup = errors.New("the sender belongs to another group: correct the address that leads here, or the Group in the Config")

// PrefixOf returns the Prefix for a Config.Group.
func PrefixOf(group string) Prefix {
	if group == "" {
		return nil
	}
	return binary.BigEndian.AppendUint64([]byte{prefixMark}, xxhash.Sum64String(group))
}

// PrefixOfIdentity returns the Prefix for a group that has generated its identity. 0 is none.
func PrefixOfIdentity(id uint64) Prefix {
	if id == 0 {
		return nil
	}
	return binary.BigEndian.AppendUint64([]byte{prefixMark}, id)
}

// CutIdentity returns the identity in the Prefix of a payload, or 0, and the rest of the payload.
func CutIdentity(payload []byte) (id uint64, message []byte) {
	if len(payload) < prefixBytes || payload[0] != prefixMark {
		return 0, payload
	}
	return binary.BigEndian.Uint64(payload[1:]), payload[prefixBytes:]
}

// Cut returns a payload without its Prefix, and an error if that Prefix differs. A node without a name mixes with all groups,
// so that a running group can get its name node by node.
func (p Prefix) Cut(payload []byte) (message []byte, err error) {
	if len(payload) < prefixBytes || payload[0] != prefixMark {
		return payload, nil
	}
	if p != nil && !slices.Equal(p, payload[:prefixBytes]) {
		err = errOtherGroup
	}
	return payload[prefixBytes:], err
}

// Add puts the Prefix before the messages of a batch.
func (p Prefix) Add(r coterie.Ready) coterie.Ready {
	if p != nil {
		for i := range r.Send {
			r.Send[i].Payload = slices.Concat(p, r.Send[i].Payload)
		}
	}
	return r
}
