package replica

import (
	"slices"
	"sync/atomic"

	"github.com/coterie-go/coterie"
)

// Laggards is embedded by a state machine whose errors name the members that hold back its new rules. The list differs between
// replicas, so Apply must not use it. The type has no exported method, because the state machine would inherit it.
type Laggards struct {
	ids atomic.Pointer[[]coterie.NodeID]
}

func (l *Laggards) laggardList() *Laggards { return l }

// laggardsIn returns nil unless the machine embeds Laggards.
func laggardsIn(machine any) *Laggards {
	if m, ok := machine.(interface{ laggardList() *Laggards }); ok {
		return m.laggardList()
	}
	return nil
}

// Lagging returns the members that have not announced the rules, as far as this replica knows.
func Lagging(l *Laggards) []coterie.NodeID {
	if ids := l.ids.Load(); ids != nil {
		return *ids
	}
	return nil
}

// Report tells the state machine which members lack the ability. Call it when the members or their handshakes change. The function
// without is greeting.Peers.Without, and exempt may be nil.
func (u *Upgrade) Report(without func(setting string) []coterie.NodeID, exempt func(coterie.NodeID) bool) {
	if u.laggards == nil {
		return
	}
	ids := without(u.setting())
	if exempt != nil {
		ids = slices.DeleteFunc(ids, exempt)
	}
	u.laggards.ids.Store(&ids)
}
