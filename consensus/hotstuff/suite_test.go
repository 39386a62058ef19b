package hotstuff

import (
	"testing"
	"testing/synctest"

	"github.com/coterie-go/coterie/consensus/internal/ledger"
	"github.com/coterie-go/coterie/consensus/internal/ledgertest"
)

func protocol(cfg ledger.Config) *ledger.Replica {
	core, err := NewCore(Config(cfg))
	if err != nil {
		panic(err)
	}
	return core.replica.Replica
}

func TestSwarm(t *testing.T)     { ledgertest.Swarm(t, protocol) }
func TestScenarios(t *testing.T) { ledgertest.Suite(t, protocol) }
func TestFormats(t *testing.T)   { ledgertest.Formats(t, protocol) }
func FuzzInput(f *testing.F)     { ledgertest.Fuzz(f, protocol) }

func TestNodes(t *testing.T) {
	start := func(cfg ledger.Config) (*Node, error) { return Start(Config(cfg)) }
	synctest.Test(t, ledgertest.API[*Node]{Start: start, Serve: Serve, Dial: Dial}.Test)
}
