package shared

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie/internal/testkit/habittest"
)

func TestCloneBytesCopiesOnlySlicesOfBytes(t *testing.T) {
	text, numbers := json.RawMessage("1"), []int{1}
	require.Equal(t, text, CloneBytes(text))
	require.NotSame(t, &text[0], &CloneBytes(text)[0])
	require.Same(t, &numbers[0], &CloneBytes(numbers)[0])
	require.Nil(t, CloneBytes([]byte(nil)))
	require.NotNil(t, CloneBytes([]byte{}))
	require.Zero(t, testing.AllocsPerRun(10, func() { numbers = CloneBytes(numbers) }))
}

func TestCopiedBytesHaveNoSpareCapacity(t *testing.T) {
	habittest.Append(t, CloneBytes(json.RawMessage("1")))
	require.Nil(t, CloneBytes([]byte(nil)))
}
