package replica

import (
	"errors"
	"fmt"
	"slices"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// OldPeers remembers the nodes that a Gate has rejected as too old, so that the callers' errors can name them.
// The Gate itself keeps that reason only for members, and a node that joins knows no member yet.
//
// The zero value is ready to use. It is not safe for concurrent use.
type OldPeers struct{ rejected []*greeting.TooOldError }

// maxOldPeers bounds the list, because any node can send a handshake. The oldest entry gives way.
const maxOldPeers = 16

// Note takes the Report of a handshake. An upgrade would not let a node of another group in, so such a Report changes nothing.
func (o *OldPeers) Note(r *greeting.Report) {
	if r.Foreign {
		return
	}
	old, isOld := errors.AsType[*greeting.TooOldError](r.Err)
	i := slices.IndexFunc(o.rejected, func(e *greeting.TooOldError) bool { return e.Peer == r.Peer })
	switch {
	case isOld && i >= 0:
		o.rejected[i] = old
	case isOld:
		o.rejected = append(o.rejected, old)
		o.rejected = o.rejected[max(len(o.rejected)-maxOldPeers, 0):]
	case i >= 0:
		o.rejected = slices.Delete(o.rejected, i, i+1)
	}
}

// Err returns the errors of the old members in one line, or nil. While this node is no member itself, any old node may be its leader.
func (o *OldPeers) Err(self coterie.NodeID, isMember func(coterie.NodeID) bool) (err error) {
	for _, old := range o.rejected {
		switch {
		case isMember(self) && !isMember(old.Peer):
		case err == nil:
			err = old
		default:
			err = fmt.Errorf("%w; %w", err, old)
		}
	}
	return err
}
