package text

import (
	"github.com/coterie-go/coterie/crdt/internal/crdtview"
)

//nolint:gochecknoinits // the alternative is an exported method that only package gossip could use
func init() { crdtview.TextVersion = lendVersion }

func lendVersion(state any) any {
	t, ok := state.(*Text)
	if !ok {
		return nil
	}
	if t.ahead != 0 {
		t.version.Set(t.replicas[t.ahead].id, uint64(t.replicas[t.ahead].upto))
	}
	return &t.version
}
