package replica

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/compaction"
	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

// roomy notes its command, and returns its own state.
type roomy struct {
	coterie.StateMachine
	command, state []byte
}

func (r *roomy) Apply(e coterie.Entry) []byte {
	r.command = e.Command
	return r.state
}

func (r *roomy) Query([]byte) ([]byte, error) { return r.state, nil }

func TestCommandsAndResultsHaveNoSpareCapacity(t *testing.T) {
	app := &roomy{state: habittest.Roomy("state")}
	m := NewMachine("test", app, compaction.Spacing{})
	habittest.Append(t, m.Apply(1, habittest.Roomy("command")))
	habittest.Append(t, app.command)
	result, err := m.Query(nil)
	require.NoError(t, err)
	habittest.Append(t, result)
}
