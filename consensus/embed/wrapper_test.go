package embed

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/consensus"
	"github.com/coterie-go/coterie/consensus/kv"
)

type (
	meteredMachine     struct{ coterie.StateMachine }
	unwrappableMachine struct{ coterie.StateMachine }
	// onlyWaitable has no other optional methods.
	onlyWaitable struct{ counter }
)

func (w unwrappableMachine) Unwrap() coterie.StateMachine { return w.StateMachine }
func (*onlyWaitable) Ask([]byte) consensus.Question       { return nil }
func (*onlyWaitable) News() *consensus.News               { return new(consensus.News) }

func TestStateMachineThatHidesAMethodIsRejected(t *testing.T) {
	for method, inner := range map[string]coterie.StateMachine{"CheckCommand": must(kv.New(kv.Config{})), "Ask": new(onlyWaitable)} {
		_, err := Start(Config{StateMachine: meteredMachine{inner}})
		require.ErrorContains(t, err, "Config.StateMachine: embed.meteredMachine hides the method "+method)
	}
}

func TestQueriesWaitAtAWrappedStateMachine(t *testing.T) {
	m := must(newMachine(Config{StateMachine: unwrappableMachine{new(onlyWaitable)}}))
	require.NotNil(t, newRouter(nil, m, nil).waiters[kindCustom])
}
