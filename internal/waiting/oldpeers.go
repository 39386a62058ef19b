package waiting

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
)

// OldPeers lists the members that a node rejects as too old, so that a call that has waited in vain can name them.
// The zero value is ready to use. Every method is safe for concurrent use.
type OldPeers struct {
	mu      sync.Mutex
	reasons map[coterie.NodeID]*greeting.TooOldError
}

// Note takes the Report on a member. Leave out the Reports on other nodes, because their number has no bound.
func (o *OldPeers) Note(r greeting.Report) {
	o.mu.Lock()
	defer o.mu.Unlock()
	reason, tooOld := errors.AsType[*greeting.TooOldError](r.Err)
	if !tooOld {
		delete(o.reasons, r.Peer)
		return
	}
	if o.reasons == nil {
		o.reasons = map[coterie.NodeID]*greeting.TooOldError{}
	}
	o.reasons[r.Peer] = reason
}

// Retain forgets the nodes that are no longer members.
func (o *OldPeers) Retain(isMember func(coterie.NodeID) bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.reasons, func(id coterie.NodeID, _ *greeting.TooOldError) bool { return !isMember(id) })
}

// Explain adds the rejection of one member to the error of a context. Without such a member it returns err itself.
func (o *OldPeers) Explain(err error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil || len(o.reasons) == 0 {
		return err
	}
	first := slices.Min(slices.Collect(maps.Keys(o.reasons)))
	return fmt.Errorf("%w: %w", err, o.reasons[first])
}
