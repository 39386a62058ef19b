package greeting

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// Label stands before each payload of a group whose nodes have no disk. No identity could stay there, so the operator names the
// group. A Label is the byte labelMark and a hash of that name. The zero value is the Label of a group without a name.
type Label []byte

const (
	labelMark  = 0xea // the first byte: no message of a protocol begins so
	labelBytes = 9
)

var errOtherGroup = errors.New("the sender belongs to another group: correct the address that leads here, or the Group in the Config")

// LabelOf returns the Label for a Config.Group.
func LabelOf(group string) Label {
	if group == "" {
		return nil
	}
	return binary.BigEndian.AppendUint64([]byte{labelMark}, xxhash.Sum64String(group))
}

// Cut returns a payload without its Label, and an error if that Label differs. A node without a name mixes with all groups,
// so that a running group can get its name node by node.
func (l Label) Cut(payload []byte) (message []byte, err error) {
	if len(payload) < labelBytes || payload[0] != labelMark {
		return payload, nil
	}
	if l != nil && !slices.Equal(l, payload[:labelBytes]) {
		err = errOtherGroup
	}
	return payload[labelBytes:], err
}

// Add puts the Label before the messages of a batch.
func (l Label) Add(r coterie.Ready) coterie.Ready {
	if l != nil {
		for i := range r.Send {
			r.Send[i].Payload = slices.Concat(l, r.Send[i].Payload)
		}
	}
	return r
}
