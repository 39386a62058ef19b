package session

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// A Session that came back empty would lose its guarantees.
func TestSessionRejectsJSON(t *testing.T) {
	require.ErrorIs(t, json.Unmarshal([]byte("{}"), new(Session)), errors.ErrUnsupported)
}
