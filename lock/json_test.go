package lock

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// A Fence that came back empty would admit old tokens.
func TestFenceRejectsJSON(t *testing.T) {
	require.ErrorIs(t, json.Unmarshal([]byte("{}"), new(Fence)), errors.ErrUnsupported)
}
