package consensustest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

type (
	metered     struct{ coterie.StateMachine }
	unwrappable struct{ coterie.StateMachine }
)

func (w unwrappable) Unwrap() coterie.StateMachine { return w.StateMachine }

func TestCheckFindsADurableMachineBehindUnwrap(t *testing.T) {
	inner := onDisk(0)("")
	cfg := inner
	cfg.New = func() coterie.StateMachine { return unwrappable{inner.New()} }
	cfg.Crash = func(m coterie.StateMachine) coterie.StateMachine {
		return unwrappable{inner.Crash(m.(unwrappable).StateMachine)}
	}
	Check(t, cfg)

	cfg.New = func() coterie.StateMachine { return metered{inner.New()} }
	require.Contains(t, failure(t, cfg), "hides the method EndBatch")
}
