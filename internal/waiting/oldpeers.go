package waiting

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// OldPeers remembers the nodes that a greeting.Gate has rejected as too old, so that the callers' errors can name them.
// The Gate itself keeps that reason only for members, and a node that joins knows no member yet.
//
// The zero value is ready to use. It is safe for concurrent use.
type OldPeers struct {
	mu       sync.Mutex
	rejected []*greeting.TooOldError
}

// maxOldPeers bounds the list, because any node can send a handshake. The oldest entry gives way.
const maxOldPeers = 16

// Note takes the Report of a handshake. An upgrade would not let a node of another group in, so such a Report changes nothing.
func (o *OldPeers) Note(r *greeting.Report) {
	if r.Foreign {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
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

// Retain forgets the nodes that are not members.
func (o *OldPeers) Retain(isMember func(coterie.NodeID) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.rejected = slices.DeleteFunc(o.rejected, func(e *greeting.TooOldError) bool { return !isMember(e.Peer) })
}

// Err returns the errors of the old members in one line, or nil. While this node is not a member itself, any old node may be its leader.
func (o *OldPeers) Err(self coterie.NodeID, isMember func(coterie.NodeID) bool) error {
	return o.appendTo(nil, func(id coterie.NodeID) bool { return isMember(id) || !isMember(self) })
}

// Explain adds the errors of all old nodes to the error of a call that has waited in vain. Without such a node it returns err itself.
func (o *OldPeers) Explain(err error) error {
	if err == nil {
		return nil
	}
	return o.appendTo(err, func(coterie.NodeID) bool { return true })
}

func (o *OldPeers) appendTo(err error, matters func(coterie.NodeID) bool) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, old := range o.rejected {
		switch {
		case !matters(old.Peer):
		case err == nil:
			err = old
		default:
			err = fmt.Errorf("%w; %w", err, old)
		}
	}
	return err
}
