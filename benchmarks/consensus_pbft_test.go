package benchmarks

import (
	"github.com/coterie-go/coterie/consensus/hotstuff"
	"github.com/coterie-go/coterie/consensus/tendermint"
	"github.com/coterie-go/coterie/internal/workload/stores"
)

// consensusByzantine are the protocols that tolerate Byzantine replicas.
var consensusByzantine = []consensusProtocol{
	{"pbft", stores.Signed(stores.PBFT), 4},
	{"hotstuff", stores.Signed(hotstuff.Start), 4},
	{"tendermint", stores.Signed(func(c hotstuff.Config) (*tendermint.Node, error) { return tendermint.Start(tendermint.Config(c)) }), 4},
}
