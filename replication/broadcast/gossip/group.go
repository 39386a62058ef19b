package gossip

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
)

// A node with a Config.Group puts a label before each payload: the byte labelMark, and a hash of the name. The nodes have no
// disk on which an identity could stay, so the name comes from the Config.
const (
	labelMark  = 0xea // no format of a message
	labelBytes = 9
)

var errOtherGroup = errors.New("it belongs to another group: correct the address that leads here, or its Config.Group")

// labelOf returns nil for a group without a name.
func labelOf(group string) []byte {
	if group == "" {
		return nil
	}
	return binary.BigEndian.AppendUint64([]byte{labelMark}, xxhash.Sum64String(group))
}

// unlabel returns a payload without its label. A node without a label takes every payload, and every node takes its payloads.
func (c *Core) unlabel(payload []byte) (message []byte, err error) {
	if len(payload) < labelBytes || payload[0] != labelMark {
		return payload, nil
	}
	if c.label != nil && !slices.Equal(c.label, payload[:labelBytes]) {
		err = errOtherGroup
	}
	return payload[labelBytes:], err
}

func (c *Core) addLabels(sends []coterie.Envelope) {
	if c.label == nil {
		return
	}
	for i := range sends {
		sends[i].Payload = slices.Concat(c.label, sends[i].Payload)
	}
}
