package fleet

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

func TestReadsShareNoSpareCapacity(t *testing.T) {
	value, err := (&item{value: habittest.Roomy("v")}).result()
	require.NoError(t, err)
	habittest.Append(t, value)
}
