// Package groupname keeps apart the messages of groups that an operator has named. It needs no handshakes and no stored state.
//
// The receiver's Config decides which messages it accepts:
//
//	receiver                        its own name   no name   another name
//	Group                           yes            no        no
//	Group and UnsafeAcceptUnnamed   yes            yes       no
//	no Group                        -              yes       yes
//
// Each row works beside the next, so a running group gets its name in two rolling deploys. A name prevents accidents. It does not
// stop an attacker, who can copy it from any message.
package groupname

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/valid"
)

// Prefix stands before each payload of a group whose nodes have no disk. No identity could stay there, so the operator names the
// group. A Prefix is the byte prefixMark and a hash of that name. The zero value is the Prefix of a group without a name.
type Prefix []byte

const (
	prefixMark  = 0xea // the first byte: no message of a protocol begins so
	prefixBytes = 9
)

const howToName = "to name a running group, first deploy Group with UnsafeAcceptUnnamed on all nodes"

var errOtherGroup = errors.New("the sender belongs to another group: correct the address that leads here, or the Group in the Config")

// ErrUnnamed is returned by [Filter.Cut] when a node with a name gets a message without one.
var ErrUnnamed = errors.New("the sender has no Group: correct the address that leads here, or give the sender this node's Group; " + howToName)

// ErrUnnamedJournal is the error of a strict node whose journal has data, but no name. It may be the journal of another group.
var ErrUnnamedJournal = errors.New("the journal was written without a Group: if it is this node's own, start once with UnsafeAcceptUnnamed")

// Require records a fault if a Config has neither a name nor the opt-out. Packages that admit unknown nodes call it.
func Require(v *valid.Faults, group string, acceptUnnamed bool) {
	v.Require(group != "" || acceptUnnamed, "Group is required, because a wrong or reused address would merge two unnamed groups; %s", howToName)
}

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

// Add puts the Prefix before the messages of a batch.
func (p Prefix) Add(r coterie.Ready) coterie.Ready {
	if p != nil {
		for i := range r.Send {
			r.Send[i].Payload = slices.Concat(p, r.Send[i].Payload)
		}
	}
	return r
}

// Filter is the Prefix that a node sends, and the rule for the payloads that it receives. The zero value has no name.
type Filter struct {
	Prefix
	acceptUnnamed bool
}

// NewFilter returns the Filter for Config.Group and Config.UnsafeAcceptUnnamed.
func NewFilter(group string, acceptUnnamed bool) Filter {
	return Filter{Prefix: PrefixOf(group), acceptUnnamed: acceptUnnamed}
}

// Strict reports whether the node rejects unnamed peers. Each payload that Cut accepts then has the node's name.
func (f Filter) Strict() bool { return f.Prefix != nil && !f.acceptUnnamed }

// Cut returns a payload without its Prefix. It also returns an error if the node must reject the payload.
func (f Filter) Cut(payload []byte) (message []byte, err error) {
	_, message = CutIdentity(payload)
	theirs := payload[:len(payload)-len(message)]
	switch {
	case len(theirs) == 0 && f.Strict():
		return message, ErrUnnamed
	case len(theirs) > 0 && f.Prefix != nil && !slices.Equal(f.Prefix, theirs):
		return message, errOtherGroup
	}
	return message, nil
}
