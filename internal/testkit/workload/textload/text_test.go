package textload

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEditReadsTheFormOfEditingTraces(t *testing.T) {
	var e Edit
	require.NoError(t, json.Unmarshal([]byte(`[3, 1, "x"]`), &e))
	require.Equal(t, Edit{Pos: 3, Del: 1, Ins: "x"}, e)
}
