package bully

import (
	"testing"

	"github.com/coterie-go/coterie/consensus/election/internal/reigntest"
)

func TestEveryRunOfEightSteps(t *testing.T) { reigntest.Explore(t, 8, newCore) }

func TestEveryRunWithALostMessageElects(t *testing.T) { reigntest.ExploreLoss(t, newCore) }
