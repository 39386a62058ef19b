package ring

import (
	"testing"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus/election/internal/reigntest"
	"github.com/coterie-go/coterie/internal/testkit/testsize"
)

func TestEveryRunOfEightSteps(t *testing.T) {
	testsize.OneGoroutine(t)
	reigntest.Explore(t, 8, func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
		return NewCore(Config{ID: id, Peers: peers})
	})
}

func TestEveryRunWithALostMessageElects(t *testing.T) {
	reigntest.ExploreLoss(t, func(id coterie.NodeID, peers []coterie.NodeID) (*Core, error) {
		return NewCore(Config{ID: id, Peers: peers})
	})
}
